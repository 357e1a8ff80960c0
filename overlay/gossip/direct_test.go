package gossip

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
)

// packetLog is a transport that notes which of the messages "first", "second" and "third" were sent when, by receiver.
type packetLog struct {
	*memberlist.MockTransport
	start time.Time

	mu   sync.Mutex
	sent map[string][]string
}

func (l *packetLog) WriteToAddress(packet []byte, to memberlist.Address) (time.Time, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, message := range []string{"first", "second", "third"} {
		// A ping has gossip appended, whereas a direct message has only a checksum and its type.
		if header, found := bytes.CutSuffix(packet, []byte(message)); found && len(header) <= 6 {
			l.sent[to.Addr] = append(l.sent[to.Addr], fmt.Sprint(message, " ", time.Since(l.start)))
		}
	}
	return time.Now(), nil
}

// TestPublish checks who gets a published message directly, and when. memberlist itself knows no
// members here, so it gossips nothing.
func TestPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &packetLog{MockTransport: new(memberlist.MockNetwork).NewTransport("node-1"), start: time.Now(), sent: map[string][]string{}}
		n := NewNetwork(Config{
			Node: "node-1", Log: slog.New(slog.DiscardHandler),
			Transport: func(netip.AddrPort) (memberlist.Transport, error) { return log, nil },
		}, nil, time.Second, NewInbox())
		n.Update(&Local{})

		i, status := n.open(Binding{Address: netip.MustParseAddrPort("192.0.2.1:7946")})
		if status.Waiting != "" {
			t.Fatalf("%+v", status)
		}

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go i.run(ctx, nil)

		d := &delegate{i}
		node := func(i byte) *memberlist.Node {
			return &memberlist.Node{Name: fmt.Sprint("node-", i), Addr: []byte{192, 0, 2, i}, Port: 7946}
		}
		for i := byte(2); i <= 6; i++ {
			d.NotifyJoin(node(i))
		}

		n.Publish([]byte("first"))
		time.Sleep(500 * time.Millisecond)
		d.NotifyLeave(node(6))
		time.Sleep(500 * time.Millisecond)
		n.Publish([]byte("second"))
		time.Sleep(8 * time.Second)
		d.NotifyLeave(node(5)) // now the cluster is small
		time.Sleep(time.Second)
		n.Publish([]byte("third"))
		time.Sleep(time.Minute)

		log.mu.Lock()
		defer log.mu.Unlock()

		all := []string{"first 0s", "first 250ms", "second 1s", "second 1.25s", "second 2.25s", "second 6.25s", "third 10s"}
		want := map[string][]string{
			"192.0.2.2:7946": all, "192.0.2.3:7946": all, "192.0.2.4:7946": all, "192.0.2.5:7946": all[:6], "192.0.2.6:7946": all[:2],
		}
		if !maps.EqualFunc(log.sent, want, slices.Equal) {
			t.Errorf("sent %q, want %q", log.sent, want)
		}
		if queued := n.queue.NumQueued(); queued != 3 {
			t.Errorf("%d messages wait for gossip, want 3", queued)
		}
	})
}

func TestPublishDoesNotBlockWhileGossipIsDown(t *testing.T) {
	synctest.Test(t, func(*testing.T) {
		n := NewNetwork(Config{Node: "node-1"}, nil, time.Second, NewInbox())
		for range maxDirect + 1 {
			n.Publish([]byte("message"))
		}
	})
}

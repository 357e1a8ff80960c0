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

// packetLog is a transport that notes which of the messages "first" and "second" were sent when, by receiver.
type packetLog struct {
	*memberlist.MockTransport
	start time.Time

	mu   sync.Mutex
	sent map[string][]string
}

func (l *packetLog) WriteToAddress(packet []byte, to memberlist.Address) (time.Time, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, message := range []string{"first", "second"} {
		if bytes.HasSuffix(packet, []byte(message)) {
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
		failing := &memberlist.Node{Name: "node-3", Addr: []byte{192, 0, 2, 3}, Port: 7946}
		d.NotifyJoin(&memberlist.Node{Name: "node-2", Addr: []byte{192, 0, 2, 2}, Port: 7946})
		d.NotifyJoin(failing)

		n.Publish([]byte("first"))
		time.Sleep(time.Second)
		d.NotifyLeave(failing)
		n.Publish([]byte("second"))
		time.Sleep(time.Minute)

		log.mu.Lock()
		defer log.mu.Unlock()

		want := map[string][]string{
			"192.0.2.2:7946": {"first 0s", "first 250ms", "second 1s", "second 1.25s", "second 2.25s", "second 6.25s"},
			"192.0.2.3:7946": {"first 0s", "first 250ms"},
		}
		if !maps.EqualFunc(log.sent, want, slices.Equal) {
			t.Errorf("sent %q, want %q", log.sent, want)
		}
		if queued := n.queue.NumQueued(); queued != 2 {
			t.Errorf("%d messages wait for gossip, want 2", queued)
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

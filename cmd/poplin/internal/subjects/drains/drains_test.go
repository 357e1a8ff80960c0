package drains

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

func TestClientsAreFound(t *testing.T) {
	server := netip.MustParseAddr("127.66.0.2")
	listener, err := net.Listen("tcp", server.String()+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	check := func(at netip.Addr, want bool) {
		t.Helper()
		if table, err := sockets.Read(schema.TCP); err != nil || hasClient(table, []netip.Addr{at}) != want {
			t.Errorf("a client at %s: want %v; error %v", at, want, err)
		}
	}
	check(server, false)

	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: server.Next().AsSlice()}}
	conn, err := dialer.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	check(server, true)
	check(server.Next(), false)
}

var shop = schema.Name{Namespace: "default", Name: "api"}

// testNode returns the node a with one pod, and the peer b. The peer's answers are those of peer, and it has none if that is nil.
func testNode(pod record.Pod, peer func(json.RawMessage) json.RawMessage) Node {
	pod.Namespace, pod.Name = shop.Namespace, shop.Name
	own := view.View{Self: view.Self{Name: "a", Pods: []record.Pod{pod}}}

	n := Node{
		Name: "a", Log: slog.New(slog.DiscardHandler), ProxyView: func() view.View { return own },
		Enter: func(string, func() error) error { return nil },
		Members: func() peerlist.Snapshot {
			return peerlist.Snapshot{Peers: []peerlist.Peer{{Peer: record.Peer{Name: "b", State: record.Alive}}}}
		},
		Ask: func(_ context.Context, _ []string, q json.RawMessage) map[string]json.RawMessage {
			if peer == nil {
				return nil
			}
			return map[string]json.RawMessage{"b": peer(q)}
		},
	}

	n.Applied.Inputs.Members.Joined = true
	n.Applied.Result.View = own
	n.Applied.Result.Services = []*services.Service{{
		Document:  &schema.Service{Meta: schema.Meta{Name: shop}, Selector: map[string]string{"app": "api"}},
		Frontends: []services.Frontend{{Endpoints: []services.Endpoint{{Target: netip.MustParseAddrPort("10.244.2.2:80")}}}},
	}}
	return n
}

// peerWith returns the answers of a peer whose kernel and proxies know the pod of a in some state.
func peerWith(inKernel, inProxy record.Pod) func(json.RawMessage) json.RawMessage {
	viewWith := func(pod record.Pod) view.View {
		pod.Namespace, pod.Name = shop.Namespace, shop.Name
		return view.View{Peers: []record.Peer{{Name: "a", Pods: []record.Pod{pod}}}}
	}

	n := Node{Name: "b", ProxyView: func() view.View { return viewWith(inProxy) }}
	n.Applied.Result.View = viewWith(inKernel)
	return n.Answer
}

func TestPatienceIsOnlyForSilentDaemons(t *testing.T) {
	const patience = 5 * time.Second
	ready, draining := record.Pod{Ready: true}, record.Pod{Draining: true}

	for name, test := range map[string]struct {
		peer    func(json.RawMessage) json.RawMessage
		isStale bool
		takes   time.Duration
	}{
		"the peer has turned away": {peerWith(draining, draining), false, Interval},
		"the peer lags":            {peerWith(ready, ready), false, Limit},
		"the peer is silent":       {nil, false, patience + Interval},
		"the rounds stall":         {peerWith(draining, draining), true, patience},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := testNode(record.Pod{Ready: true, Draining: true}, test.peer)
			d := Begin(patience)
			pods := map[*Drain]Pod{d: {Name: shop, Labels: map[string]string{"app": "api"}, Netns: "default_api"}}

			for n.Advance(t.Context(), pods, test.isStale); !d.IsDone(); n.Advance(t.Context(), pods, test.isStale) {
				<-time.After(Interval)
			}
			if took := time.Since(d.began); took != test.takes {
				t.Errorf("%s: the drain took %v, want %v", name, took, test.takes)
			}
		})
	}
}

func TestUnaware(t *testing.T) {
	ready, draining := record.Pod{Ready: true}, record.Pod{Draining: true}

	for name, test := range map[string]struct {
		own  record.Pod
		peer func(json.RawMessage) json.RawMessage
		want []string
	}{
		"all use it":            {ready, peerWith(ready, ready), nil},
		"it is still drained":   {record.Pod{Ready: true, Draining: true}, peerWith(draining, draining), []string{"a", "b"}},
		"the peer's proxy lags": {ready, peerWith(ready, record.Pod{}), []string{"b"}},
		"the peer is silent":    {ready, nil, []string{"b"}},
	} {
		if got := testNode(test.own, test.peer).Unaware(t.Context(), shop); !slices.Equal(got, test.want) {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

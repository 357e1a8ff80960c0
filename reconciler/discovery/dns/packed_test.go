package dns

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// changingWorld is all that replies depend on. Its two servers share it.
type changingWorld struct {
	random     *rand.Rand
	zone       *discovery.Zone
	servers    [2]*udpServer
	namespaces map[netip.Addr]string // of containers; "?" is not known yet
	hasOwnWeb  netip.Addr
	never      chan struct{}
}

func (w *changingWorld) Identify(client netip.Addr, _ bool) (string, <-chan struct{}) {
	if w.namespaces[client] == "?" {
		return "", w.never
	}
	return w.namespaces[client], nil
}

func (w *changingWorld) IsLocalName(client netip.Addr, name string) bool {
	return client == w.hasOwnWeb && name == "web."
}

func oneOf[T any](w *changingWorld, all ...T) T { return all[w.random.IntN(len(all))] }

func (w *changingWorld) address() netip.Addr {
	return netip.AddrFrom4([4]byte{10, 244, 1, oneOf[byte](w, 1, 2, 3)})
}

func newChangingWorld() *changingWorld {
	w := &changingWorld{
		random: rand.New(rand.NewPCG(1, 2)), zone: discovery.NewZone(), namespaces: map[netip.Addr]string{}, never: make(chan struct{}),
	}

	for i := range w.servers {
		s := New(w.zone, nil, slog.New(slog.DiscardHandler))
		s.SetIdentifier(w)
		s.senders.waiting = map[bool]int{false: maxWaiting, true: maxWaiting} // so no query waits, and both servers see the same time
		w.servers[i] = &udpServer{Server: s, packed: packedReplies{}}
	}
	return w
}

func (w *changingWorld) changeZone() {
	service := func(name string, s schema.Service) *services.Service {
		s.Name = schema.Name{Namespace: "default", Name: name}
		return &services.Service{Document: &s}
	}
	db := service("db", schema.Service{Type: schema.ClusterIP, Headless: true})
	db.Headless = []services.HeadlessEndpoint{{Address: w.address(), Weight: 1}, {Address: w.address(), Weight: 1}}

	cluster := new(schema.Cluster)
	cluster.DNS.Domain = "cluster.local"
	cluster.DNS.Addresses = []netip.Addr{netip.MustParseAddr("10.96.0.10")}

	w.zone.Update(discovery.Input{Cluster: cluster, Services: []*services.Service{
		service("alias", schema.Service{Type: schema.ExternalName, ExternalName: "example.com"}), db,
		service("web", schema.Service{Type: schema.ClusterIP, ClusterIPs: []netip.Addr{w.address()}}),
	}})
}

func (w *changingWorld) change() {
	record, _ := dns.NewRR("example.com. 30 A " + w.address().String())
	ttl := oneOf(w, 1500*time.Millisecond, 30*time.Second)
	allowed := netip.MustParsePrefix(oneOf(w, "10.244.0.0/16", "10.244.1.2/31"))
	rate := oneOf(w, 0, 0, 100)

	both := func(change func(*Server)) func() {
		return func() {
			change(w.servers[0].Server)
			change(w.servers[1].Server)
		}
	}

	oneOf(w,
		w.changeZone,
		func() { time.Sleep(700 * time.Millisecond) },
		func() { w.namespaces[w.address()] = oneOf(w, "", "default", "default", "other", "?") },
		func() { w.hasOwnWeb = w.address() },
		both(func(s *Server) { s.Configure(Settings{Allowed: []netip.Prefix{allowed}, Rate: rate}) }),
		both(func(s *Server) { s.cache.expire(time.Now()) }),
		both(func(s *Server) {
			s.cache.put(question{name: "example.com.", qtype: dns.TypeA}, newEntry(&dns.Msg{Answer: []dns.RR{record}}, time.Now(), ttl))
		}),
	)()
}

// TestPackedRepliesEqualFreshOnes compares the replies and counters with those of a server that repeats nothing.
func TestPackedRepliesEqualFreshOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newChangingWorld()
		fast, plain := w.servers[0], w.servers[1]
		repeated := 0

		for i := range 20_000 {
			if i%40 == 0 {
				w.change()
			}

			name := oneOf(w, "web.", "web.default.", "WEB.default.svc.cluster.local.", "db.", "alias.", "no.cluster.local.", "example.com.")
			query, _ := new(dns.Msg).SetQuestion(name, oneOf(w, dns.TypeA, dns.TypeA, dns.TypeAAAA)).Pack()
			client := w.address()
			want := plain.answer(query, request{client: client, basis: new(basis)})

			r := request{client: client, basis: new(basis)}
			got := fast.repeat(query, r)
			if got != nil {
				repeated++
			} else if got = fast.answer(query, r); got != nil {
				fast.packed.add(query, got, r.basis)
			}

			if !bytes.Equal(got, want) {
				t.Fatalf("query %d, for %s by %s:\n got %q\nwant %q", i, name, client, got, want)
			}
		}

		if diff := cmp.Diff(plain.stats, fast.stats); diff != "" {
			t.Error(diff)
		}
		if s := fast.stats; repeated < 5000 || min(s.Cached, s.Stale, s.Limited, s.Refused) == 0 {
			t.Errorf("some cases did not occur: %d repeated replies, %+v", repeated, s)
		}
	})
}

func TestPackedRepliesAreLimited(t *testing.T) {
	packed := packedReplies{}
	if packed.add(make([]byte, headerSize), make([]byte, maxPackedSize), &basis{isRepeatable: true}); len(packed) > 0 {
		t.Error("a large reply is kept")
	}

	for i := range 2 * maxPackedReplies {
		packed.add(fmt.Append(nil, "query", i), []byte("reply"), &basis{isRepeatable: true})
	}
	if len(packed) != maxPackedReplies {
		t.Errorf("%d replies are kept", len(packed))
	}
}

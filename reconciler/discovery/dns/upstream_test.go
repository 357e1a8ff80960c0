package dns_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	wire "github.com/miekg/dns"
)

// code replies with a response code, which may be cached for five minutes.
func code(rcode int) func(string, *wire.Msg) *wire.Msg {
	return func(_ string, m *wire.Msg) *wire.Msg {
		soa, _ := wire.NewRR(". 300 IN SOA a. b. 1 2 3 4 300")
		r := new(wire.Msg).SetRcode(m, rcode)
		r.Ns = []wire.RR{soa}

		return r
	}
}

func takesSeconds(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}

	t.Parallel()
}

// TestDeadName checks that an upstream stays the first one if it fails only for one name.
func TestDeadName(t *testing.T) {
	takesSeconds(t)
	first := newUpstream(t, func(network string, m *wire.Msg) *wire.Msg {
		if m.Question[0].Name == "dead.example." {
			return nil
		}
		return address(60)(network, m)
	})
	server, at := startServer(t, zoneOf(), settingsWith(first, newUpstream(t, code(wire.RcodeNameError))))

	var group sync.WaitGroup
	for _, qtype := range []uint16{wire.TypeA, wire.TypeAAAA} {
		group.Go(func() { ask(t, "udp", at, "dead.example.", qtype) })
	}
	group.Wait()
	eventually(t, "the failures are counted", func() bool { return server.Stats().Upstreams[0].Failures == 2 })

	if r := ask(t, "udp", at, "internal.example.", wire.TypeA); len(r.Answer) != 1 || len(server.Stats().Problems) > 0 {
		t.Errorf("%v\n%v", r, server.Stats().Problems)
	}
}

// TestAnswerOfSecondUpstream checks that its NXDOMAIN does not outlast a failure of the first.
func TestAnswerOfSecondUpstream(t *testing.T) {
	takesSeconds(t)
	first := newUpstream(t, code(wire.RcodeServerFailure))
	_, at := startServer(t, zoneOf(), settingsWith(first, newUpstream(t, code(wire.RcodeNameError))))
	if r := ask(t, "udp", at, "internal.example.", wire.TypeA); r.Rcode != wire.RcodeNameError {
		t.Fatal(r)
	}

	first.answer.Store(new(address(60)))
	eventually(t, "the name resolves", func() bool { return len(ask(t, "udp", at, "internal.example.", wire.TypeA).Answer) == 1 })
}

// TestUpstreamWithErrors checks that an upstream that replies only with errors is a problem.
// It keeps its place, because it may be the only one that knows some names.
func TestUpstreamWithErrors(t *testing.T) {
	takesSeconds(t)
	for _, rcode := range []int{wire.RcodeRefused, wire.RcodeServerFailure} {
		first := newUpstream(t, func(network string, m *wire.Msg) *wire.Msg {
			if m.Question[0].Name == "internal.example." {
				return address(60)(network, m)
			}
			return code(rcode)(network, m)
		})
		server, at := startServer(t, zoneOf(), settingsWith(first, newUpstream(t, code(wire.RcodeNameError))))

		ask(t, "udp", at, "a.example.", wire.TypeA)
		ask(t, "udp", at, "b.example.", wire.TypeA)
		eventually(t, "the upstream is down", func() bool { return server.Stats().Upstreams[0].State == "down" })
		if s := server.Stats(); s.Upstreams[0].Failures != 2 || !strings.Contains(fmt.Sprint(s.Problems), wire.RcodeToString[rcode]) {
			t.Errorf("%+v", s)
		}

		if r := ask(t, "udp", at, "internal.example.", wire.TypeA); len(r.Answer) != 1 || len(server.Stats().Problems) > 0 {
			t.Errorf("%v\n%v", r, server.Stats().Problems)
		}
	}
}

// TestLateAnswer has an upstream that answers only when the server has repeated the query,
// or has received NXDOMAIN from the next upstream.
func TestLateAnswer(t *testing.T) {
	t.Parallel()
	for _, upstreams := range []int{1, 2} {
		t.Run(fmt.Sprint(upstreams), func(t *testing.T) {
			takesSeconds(t)
			var asked atomic.Bool
			gate := make(chan struct{})
			slow := newUpstream(t, func(network string, m *wire.Msg) *wire.Msg {
				if m.Question[0].Qtype != wire.TypeA || asked.Swap(true) {
					return nil
				}
				<-gate
				return address(60)(network, m)
			})
			list := []*upstream{slow, newUpstream(t, code(wire.RcodeNameError))}
			server, at := startServer(t, zoneOf(), settingsWith(list[:upstreams]...))

			var group sync.WaitGroup
			defer group.Wait()
			defer close(gate)
			group.Go(func() {
				if r := ask(t, "udp", at, "slow.example.", wire.TypeA); len(r.Answer) != 1 {
					t.Error(r)
				}
			})

			eventually(t, "the second attempt", func() bool {
				s := server.Stats()
				return slow.queries.Load() == 2 || len(s.Upstreams) == 2 && s.Upstreams[1].Queries == 1
			})
		})
	}
}

// TestSlowQueryOverTCP checks that queries do not wait for earlier ones on their connection.
func TestSlowQueryOverTCP(t *testing.T) {
	up := newUpstream(t, func(network string, m *wire.Msg) *wire.Msg {
		if m.Question[0].Name == "slow.example." {
			return nil
		}
		return address(60)(network, m)
	})
	_, at := startServer(t, zoneOf(web(), external("alias", "slow.example")), settingsWith(up))

	conn := wire.Conn{Conn: dial(t, "tcp", at)}
	for _, name := range []string{"slow.example.", "alias.default.svc.cluster.local.", "web.default.svc.cluster.local.", "fast.example."} {
		if _, err := conn.Write(packQuery(t, name, 0)); err != nil {
			t.Fatal(err)
		}
	}

	for range 2 {
		if r := readAnswer(t, conn.Conn); r.Rcode != wire.RcodeSuccess {
			t.Error(r)
		}
	}
}

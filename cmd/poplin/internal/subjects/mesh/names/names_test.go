package names

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/compat"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

const name = "home.example.net"

func open(dir string) *Resolver {
	return Open(durable.OpenSpool(dir, ""), slog.New(slog.DiscardHandler))
}

// world is a DNS server and a peer.
type world struct {
	answers  atomic.Value // [2]string: for A and AAAA an address, "none" or "fails"
	isSilent atomic.Bool
	received int64
}

func (w *world) lookup(_ context.Context, network, _ string) ([]netip.Addr, error) {
	answer := w.answers.Load().([2]string)[map[string]int{"ip6": 1}[network]]
	if answer == "none" || answer == "fails" {
		return nil, &net.DNSError{IsNotFound: answer == "none"}
	}
	return goldentest.Addresses(answer), nil
}

func (w *world) isReached(string) bool { return !w.isSilent.Load() }

// sessions has packets of the peer, also while it does not answer.
func (w *world) sessions(string) (map[string]wireguard.Session, error) {
	w.received++
	return map[string]wireguard.Session{"key": {Received: w.received}}, nil
}

func TestResolverFollowsAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w world
		dir := t.TempDir()
		r := open(dir)
		r.lookup = w.lookup
		go func() { _ = r.Run(t.Context(), Peers{w.isReached, w.sessions}, func() {}) }()

		in := round.Inputs{Revision: &revision.Revision{Config: &schema.Config{}}}
		in.Node = "self"
		in.Revision.Config.Nodes = []*schema.Node{{AdvertiseName: name, PublicKey: "key"}}

		for _, step := range []struct {
			a, aaaa  string
			isSilent bool
			want     string
			problems int
		}{
			{"none", "none", false, "[]", 1},
			{"192.0.2.1", "2001:db8::1", false, "[192.0.2.1 2001:db8::1]", 0},
			{"192.0.2.2", "fails", false, "[192.0.2.1 2001:db8::1]", 0}, // no reason to ask
			{"192.0.2.2", "fails", true, "[192.0.2.2 2001:db8::1]", 0},
			{"192.0.2.2", "none", true, "[192.0.2.2]", 0},
			{"fails", "fails", true, "[192.0.2.2]", 1},
			{"127.0.0.1", "::", true, "[192.0.2.2]", 1},
		} {
			w.answers.Store([2]string{step.a, step.aaaa})
			w.isSilent.Store(step.isSilent)
			r.Prepare(in, round.Result{})

			<-time.After(10 * time.Second) // of the test's clock
			synctest.Wait()

			got := fmt.Sprint(r.Addresses()[name])
			saved := fmt.Sprint(open(dir).Addresses()[name])
			if problems := r.Problems(round.Snapshot{}); got != step.want || saved != got || len(problems) != step.problems {
				t.Fatalf("%+v: got %s, saved %s, %v", step, got, saved, problems)
			}
		}
	})
}

func TestCompatibleStateVersion7(t *testing.T) {
	r := open(filepath.Dir(compat.Fixtures(t, string(durable.NodeNames))[0]))
	if got := fmt.Sprint(r.Addresses()[name]); got != "[198.51.100.1 2001:db8::1]" {
		t.Errorf("got %s", got)
	}
}

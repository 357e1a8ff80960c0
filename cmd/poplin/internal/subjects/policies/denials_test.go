package policies

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// denialBench has a watcher and a model of the kernel's sets. It runs on the clock of synctest.
type denialBench struct {
	t       *testing.T
	watcher *Denials

	flows        map[nft.DeniedFlow]flowCounter
	total        uint64
	reads, lists int
	err          error
}

func runDenialBench(t *testing.T, test func(b *denialBench)) {
	synctest.Test(t, func(t *testing.T) {
		b := &denialBench{t: t, flows: map[nft.DeniedFlow]flowCounter{}}
		b.watcher = NewDenials(b, slog.New(slog.DiscardHandler))
		go func() { _ = b.watcher.Run(t.Context()) }()
		test(b)
	})
}

func (b *denialBench) DenialTotals(context.Context) (map[nft.DenialCounter]uint64, error) {
	b.reads++
	return map[nft.DenialCounter]uint64{{}: b.total}, b.err
}

func (b *denialBench) Denied(context.Context) (nft.Denied, error) {
	b.lists++
	out := nft.Denied{Flows: map[nft.DeniedFlow]nft.DeniedCount{}, Full: len(b.flows) >= ruleset.DeniedSize}
	for flow, c := range b.flows {
		out.Flows[flow] = nft.DeniedCount{Packets: c.packets, Age: time.Since(c.last)}
	}
	return out, nil
}

var deniedClient = netip.MustParseAddr("10.244.1.2")

// change runs a function while the watcher does not read.
func (b *denialBench) change(f func()) {
	b.watcher.reading.Lock()
	defer b.watcher.reading.Unlock()
	f()
}

func (b *denialBench) deny(ports ...uint16) {
	b.change(func() {
		maps.DeleteFunc(b.flows, func(_ nft.DeniedFlow, c flowCounter) bool { return time.Since(c.last) > ruleset.DeniedTimeout })
		for _, port := range ports {
			flow := nft.DeniedFlow{Source: deniedClient, Destination: netip.AddrPortFrom(deniedClient.Next(), port), Protocol: schema.TCP}
			b.flows[flow] = flowCounter{b.flows[flow].packets + 1, time.Now()}
			b.total++
		}
	})
	b.pass(time.Millisecond)
}

func (b *denialBench) recreateTable() { b.change(func() { clear(b.flows); b.total = 0 }) }

func (b *denialBench) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// round starts a round in which a pod has the client's address, unless its name is "".
func (b *denialBench) round(mode schema.PolicyMode, pod string) {
	var in round.Inputs
	in.Revision = &revision.Revision{Config: &schema.Config{Cluster: &schema.Cluster{NetworkPolicy: mode}}}

	var result round.Result
	if pod != "" {
		result.View.Self.Pods = []record.Pod{{Namespace: "shop", Name: pod, Addresses: []netip.Addr{deniedClient}}}
	}
	b.watcher.Prepare(in, result)
	b.pass(time.Millisecond)
}

func (b *denialBench) list() api.Policies {
	p := api.Policies{Mode: b.watcher.currentMode()}
	b.watcher.List(b.t.Context(), &p)
	return p
}

func (b *denialBench) want(audited, dropped uint64, lines ...string) {
	b.t.Helper()

	var got []string
	for _, d := range b.list().Denials {
		got = append(got, fmt.Sprint(d.From.Pod, " ", d.Port, " ", d.Action, " ", d.Packets))
	}

	s := api.Status{Policies: &api.PolicySummary{}}
	b.watcher.Describe(&s, round.Snapshot{})
	if !slices.Equal(got, lines) || s.Policies.Audited.Ingress != audited || s.Policies.Dropped.Ingress != dropped {
		b.t.Errorf("%q %+v, want %q, %d audited and %d dropped", got, *s.Policies, lines, audited, dropped)
	}
}

func TestDenialsCostNothingWhileOff(t *testing.T) {
	runDenialBench(t, func(b *denialBench) {
		b.round(schema.PolicyOff, "web")
		b.pass(time.Hour)
		b.want(0, 0)
		if b.reads != 0 {
			b.t.Errorf("%d reads while off", b.reads)
		}

		b.round(schema.PolicyAudit, "web")
		b.pass(time.Minute)
		b.round(schema.PolicyOff, "web")
		b.pass(time.Minute)
		reads := b.reads
		if b.pass(time.Hour); reads < 10 || b.reads != reads || b.lists != 1 {
			b.t.Errorf("%d reads, then %d; %d lists without a denial", reads, b.reads, b.lists)
		}
	})
}

func TestDenialsKeepTheirNamesAndModes(t *testing.T) {
	runDenialBench(t, func(b *denialBench) {
		b.round(schema.PolicyAudit, "first")
		b.deny(80)
		b.round(schema.PolicyAudit, "") // all of this happens between two reads
		b.deny(81)
		b.round(schema.PolicyAudit, "second")
		b.round(schema.PolicyEnforce, "second")
		b.deny(80, 80)
		b.want(2, 2, "shop/second 80 dropped 2", "shop/second 81 audited 1", "shop/first 80 audited 1")
	})
}

func TestDenialsOutliveTheKernels(t *testing.T) {
	runDenialBench(t, func(b *denialBench) {
		b.deny(80) // in the time of the previous daemon
		b.round(schema.PolicyEnforce, "web")
		b.want(0, 0, "shop/web 80 unknown 1")

		b.pass(2 * time.Hour)
		b.deny(80) // the element has expired, and has the same count again
		b.want(0, 1, "shop/web 80 dropped 1", "shop/web 80 unknown 1")

		b.recreateTable()
		b.deny(81)
		b.pass(23 * time.Hour)
		b.want(0, 2, "shop/web 81 dropped 1", "shop/web 80 dropped 1")

		b.pass(2 * time.Hour)
		b.want(0, 2)
	})
}

func TestInheritedDenialsHaveNoAction(t *testing.T) {
	runDenialBench(t, func(b *denialBench) {
		b.deny(80, 80) // in the time of the previous daemon
		b.round(schema.PolicyEnforce, "web")
		b.deny(80) // before the first read
		b.want(0, 1, "shop/web 80 dropped 1", "shop/web 80 unknown 2")
	})
}

func TestDenialsSayWhatIsMissing(t *testing.T) {
	runDenialBench(t, func(b *denialBench) {
		b.round(schema.PolicyEnforce, "web")
		for scan := range uint16(3) {
			b.recreateTable()
			b.list()

			ports := make([]uint16, ruleset.DeniedSize)
			for i := range ports {
				ports[i] = scan*ruleset.DeniedSize + uint16(i)
			}
			b.deny(ports...)
			b.list()
		}
		b.change(func() { b.err = errors.New("no buffer space") })

		p := b.list()
		reasons := strings.Join(p.Incomplete, "; ")
		for _, want := range []string{"set of denials was full", "only the latest 10000", "no buffer space"} {
			if !strings.Contains(reasons, want) || len(p.Denials) != maxDenials || p.Denials[0].Port < 2*ruleset.DeniedSize {
				b.t.Errorf("%d denials; %q lacks %q", len(p.Denials), reasons, want)
			}
		}
	})
}

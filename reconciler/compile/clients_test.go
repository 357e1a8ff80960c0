package compile

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

func stateWithClient(t *testing.T) reconciler.State {
	all := loadScenarios(t)
	i := slices.IndexFunc(all, func(s scenario) bool { return s.name == "clients" })
	return New().Compile(all[i].input(t, false)).State
}

func TestClientReachesOnlyPodsAndDNS(t *testing.T) {
	state := stateWithClient(t)
	route := func(a netip.Addr) ruleset.Hop {
		return ruleset.Hop{Local: slices.Contains([]string{"10.244.1.1", "10.96.0.10", "192.0.2.1", "fd00:244:0:1::1"}, a.String())}
	}

	for to, passes := range map[string]bool{
		"10.244.1.2:80": true, "10.244.2.2:80": true, "10.96.0.10:53": true, "[fd00:244:0:2::2]:80": true,
		"10.96.0.10:22": false, "10.244.1.1:22": false, "192.0.2.1:53": false, "[fd00:244:0:1::1]:22": false,
		"10.244.2.0:22": false, "10.244.2.1:22": false, "10.244.2.255:22": false, "[fd00:244:0:2::]:22": false,
		"10.244.3.2:80": false, "192.0.2.2:22": false, "198.51.100.1:443": false, "[2001:db8::1]:443": false,
	} {
		packet := ruleset.Packet{Link: WireGuardDevice, Source: netip.MustParseAddr("10.244.1.9"), Destination: netip.MustParseAddrPort(to)}
		if packet.Destination.Addr().Is6() {
			packet.Source = netip.MustParseAddr("fd00:244:0:1::9")
		}

		for _, packet.Protocol = range []schema.Protocol{schema.TCP, schema.UDP} {
			trace, err := ruleset.New(state, schema.FamilyOf(packet.Source)).Trace(packet, route)
			if err != nil {
				t.Fatal(err)
			}
			if got := trace.Paths[0].Outcome; (got == ruleset.Forwarded || got == ruleset.Delivered) != passes {
				t.Errorf("%s to %s: %v", packet.Protocol, to, got)
			}
		}
	}
}

// withoutGuard is a target that cannot add the chain that restricts clients.
type withoutGuard struct{ reconciler.Target }

func (w withoutGuard) Apply(ctx context.Context, plan reconciler.Plan, desired reconciler.State) error {
	for _, op := range plan {
		if c, ok := op.After.(object.Chain); ok && c.Method == object.MethodGuardClients {
			return &reconciler.OpError{Op: op, Err: errors.New("refused")}
		}
	}
	return w.Target.Apply(ctx, plan, desired)
}

func TestNoClientWithoutItsGuard(t *testing.T) {
	var kinds []reconciler.Kind
	for kind := reconciler.KindNamespace; kind <= reconciler.KindElement; kind++ {
		kinds = append(kinds, kind)
	}

	engine := reconciler.NewEngine(withoutGuard{reconciler.NewMemory(kinds...)})
	round := engine.Converge(t.Context(), func(reconciler.Observation) (reconciler.Desired, error) {
		return reconciler.Desired{State: stateWithClient(t), Complete: true}, nil
	})

	isClient := func(op reconciler.Op) bool { return op.Object().Kind() == reconciler.KindWireGuardPeer }
	if !round.Finished(reconciler.KindRoute) || slices.ContainsFunc(round.Done, isClient) {
		t.Errorf("%v, pending: %v", round.Err, round.Pending)
	}
}

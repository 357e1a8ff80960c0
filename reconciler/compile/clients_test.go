package compile

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

func clientScenario(t *testing.T) scenario {
	all := loadScenarios(t)
	return all[slices.IndexFunc(all, func(s scenario) bool { return s.name == "clients" })]
}

func stateWithClient(t *testing.T) reconciler.State {
	return New().Compile(clientScenario(t).input(t, false)).State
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

// refusing is a target that fails the operations on some objects.
type refusing struct {
	reconciler.Target
	refuses func(reconciler.Object) bool
}

func (r refusing) Apply(ctx context.Context, plan reconciler.Plan, desired reconciler.State) error {
	for _, op := range plan {
		if r.refuses(op.Object()) {
			return &reconciler.OpError{Op: op, Err: errors.New("refused")}
		}
	}
	return r.Target.Apply(ctx, plan, desired)
}

// assertNoClient goes from one state to the next, and checks that no client is added while some objects fail.
func assertNoClient(t *testing.T, before, after reconciler.State, refuses func(reconciler.Object) bool) {
	t.Helper()

	var kinds []reconciler.Kind
	for kind := reconciler.KindNamespace; kind <= reconciler.KindElement; kind++ {
		kinds = append(kinds, kind)
	}
	host := reconciler.NewMemory(kinds...)

	converge := func(target reconciler.Target, state reconciler.State) reconciler.Round {
		return reconciler.NewEngine(target).Converge(t.Context(), func(reconciler.Observation) (reconciler.Desired, error) {
			return reconciler.Desired{State: state, Complete: true}, nil
		})
	}
	converge(host, before)
	round := converge(&refusing{host, refuses}, after)

	addsClient := func(op reconciler.Op) bool { return op.After != nil && op.After.Kind() == reconciler.KindWireGuardPeer }
	if !round.Finished(reconciler.KindRoute) || slices.ContainsFunc(round.Done, addsClient) {
		t.Errorf("%v, pending: %v", round.Err, round.Pending)
	}
}

func TestNoClientWithoutItsGuard(t *testing.T) {
	assertNoClient(t, reconciler.State{}, stateWithClient(t), func(o reconciler.Object) bool {
		c, ok := o.(object.Chain)
		return ok && c.Method == object.MethodGuardClients
	})
}

func TestNoClientWithoutItsPolicies(t *testing.T) {
	isPolicy := func(o reconciler.Object) bool {
		e, ok := o.(object.Element)
		return ok && e.Set.IsPolicy()
	}

	// An isolated client gets the address of an open one.
	s := clientScenario(t)
	s.files["cluster.yaml"] = strings.Replace(s.files["cluster.yaml"], "spec: {", "spec: {networkPolicy: enforce, ", 1)
	s.files["pods.yaml"] = strings.Replace(s.files["pods.yaml"], "name: ada", "name: ada\n  labels: {client: ada}", 1)
	s.files["policy.yaml"] = `{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: ada},
  spec: {podSelector: {matchLabels: {client: ada}}, policyTypes: [Egress]}}`

	before, after := New().Compile(s.input(t, true)).State, New().Compile(s.input(t, false)).State
	assertNoClient(t, reconciler.State{}, after, isPolicy)
	assertNoClient(t, before, after, isPolicy)
}

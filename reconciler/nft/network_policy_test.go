package nft

import (
	"encoding/json"
	"math"
	"math/bits"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// everyPolicyElement returns the chains of policies, and an element of each kind.
func everyPolicyElement(f schema.Family, pod, subnet string) []reconciler.Object {
	a, prefix := address(pod), netip.MustParsePrefix(subnet)
	const identity, ports, all, blocks = 0x1a2b3c4d, 0x11223344, 0x55667788, 0x01020304

	out := []reconciler.Object{
		object.Chain{Family: f, Method: object.MethodPolicyForward},
		object.Chain{Family: f, Method: object.MethodPolicyInput},
	}
	for _, e := range []object.Element{
		{Set: object.SetIdentities, Address: a, Number: identity},
		{Set: object.SetEnforced, Prefix: prefix},
		{Set: object.SetPolicyBlocks, Slot: blocks, Prefix: prefix, Number: ports},
		{Set: object.SetPolicyPorts, Slot: ports, Protocol: schema.TCP, Port: 80, LastPort: 80},
		{Set: object.SetPolicyPorts, Slot: ports, Protocol: schema.UDP, Port: 8000, LastPort: 8099},
		{Set: object.SetPolicyPorts, Slot: all, LastPort: math.MaxUint16},
		{Set: object.IngressSets.Subnets, Prefix: prefix},
		{Set: object.EgressSets.Open, Address: a},
		{Set: object.IngressSets.AnyPeer, Address: a, Number: ports},
		{Set: object.IngressSets.AnyPod, Address: a, Number: ports},
		{Set: object.IngressSets.Pods, Address: a, Slot: identity, Number: all},
		{Set: object.IngressSets.Blocks, Address: a, Number: blocks},
		{Set: object.IngressSets.Denials, Address: f.Wildcard()},
	} {
		e.Family = f
		out = append(out, e)
	}
	return out
}

func TestListPolicies(t *testing.T) {
	hosttest.Need(t, "nft")
	n, h := newNetns(t), host(nil)
	h.Objects = append(h.Objects, everyPolicyElement(schema.IPv4, "10.244.1.2", "10.244.1.0/24")...)
	h.Objects = append(h.Objects, everyPolicyElement(schema.IPv6, "fd24::2", "fd24::/64")...)
	applyState(t, target(t, n), state(h))
	expect(t, n, target(t, n), state(h))

	for _, nft := range nfts() {
		if !json.Valid([]byte(n.run(nft + " -j list ruleset"))) {
			t.Errorf("%s prints no JSON", nft)
		}

		text := strings.Join(strings.Fields(n.run(nft+" list ruleset")), " ")
		for _, o := range h.Objects {
			if e, ok := o.(object.Element); ok {
				if e.Set == object.IngressSets.Pods { // see the package comment of ruleset
					e.Slot = bits.ReverseBytes32(e.Slot)
				}
				_, element, _ := strings.Cut(strings.TrimSuffix(e.String(), " }"), "{ ")
				if !strings.Contains(text, element) {
					t.Errorf("%s does not list %s", nft, e)
				}
			}
		}
	}
}

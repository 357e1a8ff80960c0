package hostfacts

import (
	"slices"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

func TestProbes(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}
	before, _ := netlink.LinkList()

	isTunnel := func(f hostfit.Feature) bool {
		return f.Module == hostfit.ModuleTUN || f.Module == hostfit.ModuleWireGuard
	}
	if missing := slices.DeleteFunc(probeKernel(), isTunnel); len(missing) > 0 {
		t.Errorf("the other tests use these, but they count as missing: %v", missing)
	}
	if after, _ := netlink.LinkList(); len(after) != len(before) {
		t.Errorf("the probes have left links: %v", after)
	}

	if !lacksLinkType("nonesuch") {
		t.Error("an unknown type of link is not missing")
	}
	if !lacksSubsystem(255) {
		t.Error("an unknown subsystem is not missing")
	}

	unknown := expression{"nonesuch", hostfit.Feature{Module: "nft_nonesuch"}}
	for _, f := range []schema.Family{schema.IPv4, schema.IPv6, bothFamilies} {
		got := probeRules(f, slices.Insert(expressions(f), 2, unknown))
		if !slices.Equal(got, []hostfit.Feature{unknown.Feature}) {
			t.Errorf("%s: missing expressions: %v", f, got)
		}
	}
}

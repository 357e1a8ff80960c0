package linux_test

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/object"
)

// TestNetfilterOfDockerBridge checks that Docker's bridge passes packets to netfilter whatever the
// sysctls say, also after Docker has recreated it.
func TestNetfilterOfDockerBridge(t *testing.T) {
	if !onFreshHost(t) {
		return
	}

	n := newNode(t)
	n.run(t)
	features, err := n.ReadHostFeatures(t.Context())
	must(t, err)
	n.settle(t, object.Hairpin{Bridge: "docker0"})

	for range 2 {
		ip(t, "link add docker0 type bridge")
		if features.BridgeNetfilter {
			n.awaitChange(t, "new bridge", driftFrom(object.Hairpin{Bridge: "docker0"}))
		}
		n.settle(t, object.Hairpin{Bridge: "docker0"})

		out := ip(t, "-d link show docker0")
		if strings.Contains(out, " nf_call_iptables 1 nf_call_ip6tables 1 ") != features.BridgeNetfilter {
			t.Errorf("br_netfilter is loaded: %t, and the bridge is %s", features.BridgeNetfilter, out)
		}
		ip(t, "link delete docker0")
	}
}

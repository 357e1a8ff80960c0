package admission

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

func TestOnlyARevocationMayLeaveNodesWithoutARelay(t *testing.T) {
	const relay, public, private = "addresses: [203.0.113.1], relay: true,", "addresses: [203.0.113.2],", " "

	mesh := func(vps, home string) *schema.Config {
		const head = "\n--- {apiVersion: poplin/v1alpha1, kind: "
		text := head + "Cluster, metadata: {name: c}, " +
			"spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], overlay: {backend: wireguard, mesh: true}}}"

		for n, spec := range map[string]string{"1": vps, "2": home} {
			if spec != "" {
				text += head + "Node, metadata: {name: n" + n + "}, spec: {" + spec +
					" publicKey: " + n + "B3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE=}}"
				text += head + "Subnet, metadata: {name: n" + n + "}, spec: {node: n" + n + ", cidrs: [10.244." + n + ".0/24]}}"
			}
		}
		return goldentest.Config(t, text)
	}

	for name, c := range map[string]struct {
		before, after *schema.Config
		isHeld        bool
	}{
		"the relay is removed":       {mesh(relay, private), mesh("", private), false},
		"a later commit":             {mesh("", private), mesh(public, private), false},
		"the relay loses its field":  {mesh(relay, private), mesh(public, private), true},
		"a node loses its address":   {mesh("", public), mesh("", private), true},
		"a new node has no address":  {mesh(public, ""), mesh(public, private), true},
		"the new node finds a relay": {mesh(relay, ""), mesh(relay, private), false},
	} {
		if reason := reasonFor(c.before, c.after); strings.Contains(reason, "relay") != c.isHeld {
			t.Errorf("%s: %q", name, reason)
		}
	}
}

package rollout

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

const firewalled = `
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], rollout: {}, subnetRetention: 2h, loadBalancerCIDRs: [192.168.1.240/29],
    dns: {allowFrom: [10.1.0.0/24], lan: {zone: lb.home.arpa, addresses: [192.168.1.241], allowFrom: [10.2.0.0/24]}},
    firewall: {mode: enforce, restrict: [22, 30080], allow: [
      {ports: [25]}, {ports: [5432, 8000-8010], from: [10.3.0.0/24, nodes]}, {protocols: [vrrp], links: [eth1]}, {links: [wg0]}]}}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: b}, spec: {addresses: [192.0.2.2], firewall: {allow: [{ports: [81]}]}}}
`

func TestHarmlessChangesNeedNoProbation(t *testing.T) {
	const ownEntry = ", firewall: {allow: [{ports: [81]}]}"
	audit := []string{"mode: enforce", "mode: audit"}
	oneEnforces := []string{"mode: enforce", "mode: audit", "[192.0.2.1]", "[192.0.2.1], firewall: {mode: enforce}"}

	for name, c := range map[string]struct {
		base, edit []string // replacements
		// back says whether the reverse of the edit needs probation.
		want, back bool
	}{
		"an address":          {edit: []string{"nodes]", "nodes, 10.4.0.1]"}, back: true},
		"a wider range":       {edit: []string{"10.3.0.0/24", "10.2.0.0/15"}, back: true},
		"a port":              {edit: []string{"[25]", "[465, 25]"}, back: true},
		"more of a range":     {edit: []string{"8010", "8020"}, back: true},
		"a protocol":          {edit: []string{"[vrrp]", "[vrrp, ospf]"}, back: true},
		"a link":              {edit: []string{"[wg0]", "[wg0, wg1]"}, back: true},
		"nodes":               {base: []string{", nodes]", "]"}, edit: []string{"10.3.0.0/24", "10.3.0.0/24, nodes"}, back: true},
		"an entry":            {edit: []string{"{ports: [25]}", "{ports: [26]}, {ports: [25]}"}, back: true},
		"an entry of a Node":  {edit: []string{"[192.0.2.1]", "[192.0.2.1], firewall: {allow: [{ports: [82]}]}"}, back: true},
		"several at once":     {edit: []string{"[25]", "[25, 26]", "[wg0]", "[wg0, wg1]", "[81]", "[81, 82]"}, back: true},
		"another order":       {edit: []string{"{ports: [25]}", "{links: [wg0]}", "{links: [wg0]}", "{ports: [25]}"}},
		"less restricted":     {edit: []string{"22, 30080", "22"}, back: true},
		"enforce to audit":    {edit: audit, back: true},
		"lists of an audit":   {base: audit, edit: []string{"[25]", "[26]", "30080", "30081"}},
		"clients of DNS":      {edit: []string{"10.1.0.0/24", "10.1.0.0/24, 10.5.0.0/24"}, back: true},
		"clients of LAN DNS":  {edit: []string{"10.2.0.0/24", "10.2.0.0/16"}, back: true},
		"a longer retention":  {edit: []string{"2h", "3h"}, back: true},
		"another address":     {edit: []string{"10.3.0.0", "10.4.0.0"}, want: true, back: true},
		"another family":      {edit: []string{"10.3.0.0/24", `"::/0"`}, want: true, back: true},
		"another protocol":    {edit: []string{"[25]", "[25/udp]"}, want: true, back: true},
		"ospf for vrrp":       {edit: []string{"[vrrp]", "[ospf]"}, want: true, back: true},
		"all senders":         {edit: []string{", from: [10.3.0.0/24, nodes]", ""}, want: true, back: true},
		"all links":           {edit: []string{", links: [eth1]", ""}, want: true, back: true},
		"only some ports":     {edit: []string{"{links: [wg0]", "{ports: [1], links: [wg0]"}, want: true, back: true},
		"to another Node":     {edit: []string{ownEntry, "", "192.0.2.1]", "192.0.2.1]" + ownEntry}, want: true, back: true},
		"off":                 {edit: []string{"mode: enforce", `mode: "off"`}, want: true, back: true},
		"audit of some nodes": {base: oneEnforces, edit: []string{"[25]", "[26]"}, want: true, back: true},
		"with another change": {edit: []string{"[25]", "[25, 26]", "10.96.", "10.97."}, want: true, back: true},
		"with a renamed Node": {edit: []string{"[25]", "[25, 26]", "name: b", "name: bb"}, want: true, back: true},
		"clientCIDRs":         {edit: []string{"rollout", "clientCIDRs: [10.6.0.0/24], rollout"}, want: true, back: true},
	} {
		t.Run(name, func(t *testing.T) {
			base := strings.NewReplacer(c.base...).Replace(firewalled)
			before, after := goldentest.Config(t, base), goldentest.Config(t, strings.NewReplacer(c.edit...).Replace(base))
			if SameNetwork(before, after) {
				t.Fatal("the edit changes nothing")
			}

			if got, back := Needed(before, after, "a"), Needed(after, before, "a"); got != c.want || back != c.back {
				t.Errorf("needs probation: %t, and its reverse: %t", got, back)
			}
		})
	}
}

func TestHarmlessChangeKeepsTheConfirmation(t *testing.T) {
	for _, c := range []struct {
		before   record.Phase
		extended string
		want     record.Phase
	}{
		{record.PhaseConfirmed, "old", record.PhaseConfirmed},
		{record.PhaseConfirmed, "", record.PhaseAdopted},
		{record.PhaseAdopted, "old", record.PhaseAdopted},
		{record.PhaseFailed, "old", record.PhaseAdopted},
	} {
		s := State{Verdict: record.Verdict{Network: "old", Phase: c.before}}
		if got := Step(s, Input{Confirmed: "new", Extended: c.extended}); got.Network != "new" || got.Phase != c.want {
			t.Errorf("after %s, extended from %q: %+v, want %s", c.before, c.extended, got.Verdict, c.want)
		}
	}
}

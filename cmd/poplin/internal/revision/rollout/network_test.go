package rollout

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

const documents = `
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], rollout: {}}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: b}, spec: {addresses: [192.0.2.2]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: b}, spec: {node: b, cidrs: [10.244.2.0/24]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: b}, spec: {nodeName: b}}
`

func without(text, part string) string {
	var out []string
	for line := range strings.Lines(text) {
		if !strings.Contains(line, part) {
			out = append(out, line)
		}
	}
	return strings.Join(out, "")
}

func edit(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(documents) }

// Nodes of different releases compare digests.
func TestDigestIsStable(t *testing.T) {
	if got, want := Digest(goldentest.Config(t, documents)), "39098ef8b41243fa"; got != want {
		t.Errorf("digest %s, want %s", got, want)
	}
}

func TestNeeded(t *testing.T) {
	const force = "metadata: {name: c, annotations: {poplin/force: x}}"
	const key = "[192.0.2.2], publicKey: 5Jm0Zl3q3C0k4m0o4xkq8m4o5rT3m3m3m3m3m3m3m3k="
	wireguard := edit("rollout", "overlay: {backend: wireguard}, rollout")
	otherRange := edit("10.96.", "10.97.")
	forced := edit("10.96.", "10.97.", "metadata: {name: c}", force)

	for name, c := range map[string]struct {
		before, after string
		want          bool
	}{
		"range":              {after: otherRange, want: true},
		"address":            {after: edit("192.0.2.2", "192.0.2.3"), want: true},
		"subnet":             {after: edit("10.244.2.0", "10.244.3.0"), want: true},
		"node added":         {before: without(documents, "{name: b}"), after: documents, want: true},
		"first roster":       {before: without(documents, "kind: Node"), after: documents, want: true},
		"with spec.rollout":  {before: edit(", rollout: {}", ""), after: otherRange, want: true},
		"removes rollout":    {after: edit("10.96.", "10.97.", ", rollout: {}", ""), want: true},
		"the same force":     {before: edit("metadata: {name: c}", force), after: forced, want: true},
		"force removed":      {before: edit("metadata: {name: c}", force), after: otherRange, want: true},
		"removal and range":  {after: without(otherRange, "{name: b}"), want: true},
		"key unpinned":       {before: strings.Replace(wireguard, "[192.0.2.2]", key, 1), after: wireguard, want: true},
		"key pinned":         {before: wireguard, after: strings.Replace(wireguard, "[192.0.2.2]", key, 1)},
		"node removed":       {after: without(documents, "{name: b}")},
		"this node removed":  {after: without(otherRange, "{name: a}")},
		"this node added":    {before: without(documents, "{name: a}"), after: documents},
		"force":              {after: forced},
		"only force removed": {before: edit("metadata: {name: c}", force), after: documents},
		"no spec.rollout":    {before: edit(", rollout: {}", ""), after: edit("10.96.", "10.97.", ", rollout: {}", "")},
		"drain":              {after: edit("[192.0.2.2]", "[192.0.2.2], drain: true")},
		"labels":             {after: edit("{name: a}", "{name: a, labels: {zone: x}}")},
		"guards":             {after: edit("rollout: {}", `rollout: {protect: ["git:22"]}, removalLimit: 7`)},
		"a default, spelled": {after: edit("rollout", "overlay: {backend: vxlan}, rollout")},
		"ingress":            {after: edit("rollout", "ingress: {classes: [{name: poplin}]}, rollout")},
		"moved":              {after: "\n\n" + documents},
		"workload":           {after: without(documents, "kind: Pod")},
	} {
		t.Run(name, func(t *testing.T) {
			if c.before == "" {
				c.before = documents
			}
			before, after := goldentest.Config(t, c.before), goldentest.Config(t, c.after)
			if got := Needed(before, after, "a") && !Forced(before, after); got != c.want {
				t.Errorf("needs probation: %t", got)
			}
		})
	}
}

func TestRevocationsNeverEmptyTheRoster(t *testing.T) {
	confirmed := goldentest.Config(t, documents)
	revoked := Revoked(confirmed, goldentest.Config(t, edit("{name: a}", "{name: x}", "{name: b}", "{name: yy}", ": b", ": yy")))

	for node, want := range map[string]int{"a": 1, "b": 1, "x": 2} {
		if got := revoked.For(confirmed, node).ApplyTo(nil, confirmed); len(got.Nodes) != want {
			t.Errorf("%s keeps %d nodes, want %d", node, len(got.Nodes), want)
		}
	}

	if got := revoked.For(confirmed, "a").ApplyTo(nil, confirmed); len(got.Subnets)+len(got.Pods)+len(got.PodsOn("b")) > 0 {
		t.Errorf("the subnet or the pod of a removed node stays: %+v", got)
	}
	if len(confirmed.Nodes) != 2 || len(confirmed.Subnets) != 1 || len(confirmed.PodsOn("b")) != 1 {
		t.Errorf("the confirmed revision was changed: %+v", confirmed)
	}
}

func TestOnlyAnotherKeyExcludes(t *testing.T) {
	pin := Revocation{PublicKey: "new"}
	if pin.Excludes("new") || pin.Excludes("") || (Revocation{}).Excludes("old") {
		t.Error("a node whose key stays valid is excluded")
	}
	if !pin.Excludes("old") || !(Revocation{Removed: true}).Excludes("") {
		t.Error("a revoked node takes part")
	}
}

// TestCompatibleRevokedClient reads a revocation as rollout.json stores it. If its key changed, an upgrade would let the client in again.
func TestCompatibleRevokedClient(t *testing.T) {
	var saved Revocations
	if err := json.Unmarshal([]byte(`{"staff/ada":{"removed":true}}`), &saved); err != nil {
		t.Fatal(err)
	}

	client := func(namespace string) *schema.Pod {
		return &schema.Pod{Meta: schema.Meta{Name: schema.Name{Namespace: namespace, Name: "ada"}}, NodeName: "node-1", ClientKey: "key"}
	}
	revoked, other := client("staff"), client("guests")

	if got := saved.ApplyTo(nil, &schema.Config{Pods: []*schema.Pod{revoked, other}}).Pods; len(got) != 1 || got[0] != other {
		t.Errorf("the clients are %v, want only %v", got, other)
	}
}

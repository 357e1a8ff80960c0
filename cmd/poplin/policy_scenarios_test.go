package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// policyScenario is an entry of testdata/policy_scenarios.yaml.
type policyScenario struct {
	Name     string        `json:"name"`
	Policies []modelPolicy `json:"policies"`
	// Labels replaces the labels of pods and namespaces, by name.
	Labels map[string]map[string]string `json:"labels"`
	// Allows and Denies have connections as FROM TO PORT/PROTOCOL.
	Allows []string `json:"allows"`
	Denies []string `json:"denies"`
}

func readPolicyScenarios(t testing.TB) []policyScenario {
	text, err := os.ReadFile("testdata/policy_scenarios.yaml")
	if err != nil {
		t.Fatal(err)
	}

	var tree any
	if err := yaml.Unmarshal(text, &tree); err != nil {
		t.Fatal(err)
	}
	if text, err = json.Marshal(tree); err != nil {
		t.Fatal(err)
	}

	var out []policyScenario
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&out); err != nil {
		t.Fatal(err)
	}

	return out
}

func (s policyScenario) world() *modelWorld {
	w := newModelWorld()
	w.policies = s.Policies

	for name, labels := range s.Labels {
		if pod := w.endNamed(name).pod; pod != nil {
			pod.labels = labels
		} else {
			w.namespaces[name] = labels
		}
	}

	return w
}

// endNamed returns the IPv4 end for the name of a pod, dns or outside. For other names it returns zero.
func (w *modelWorld) endNamed(name string) modelEnd {
	if i := slices.IndexFunc(w.pods, func(p *modelPod) bool { return p.String() == name }); i >= 0 {
		return w.pods[i].end(0)
	}

	return map[string]modelEnd{"dns": {address: resolverAddresses[0]}, "outside": {address: outsideAddresses[0]}}[name]
}

// end returns the pod as an end of a connection. The family is an index into its addresses.
func (p *modelPod) end(family int) modelEnd { return modelEnd{p.addresses[family], p, p.node} }

// TestPolicyModel compares the model with the verdicts that the scenarios state.
func TestPolicyModel(t *testing.T) {
	for _, s := range readPolicyScenarios(t) {
		w := s.world()

		for i, text := range slices.Concat(s.Allows, s.Denies) {
			var c modelConnection
			var from, to string
			_, err := fmt.Sscanf(text, "%s %s %d/%s", &from, &to, &c.port, &c.protocol)
			c.from, c.to = w.endNamed(from), w.endNamed(to)
			if err != nil || !c.from.address.IsValid() || !c.to.address.IsValid() {
				t.Fatalf("%s: cannot read %q: %v", s.Name, text, err)
			}

			if want := i < len(s.Allows); w.allows(c) != want {
				t.Errorf("%s: %s: allowed is not %t", s.Name, text, want)
			}
		}
	}
}

// worldGenerator creates random worlds. It has few labels, ports and ranges, so that they often match.
type worldGenerator struct {
	*rand.Rand
	pods []*modelPod
}

// randomWorld returns the world of a seed. All have the same pods, addresses and port numbers.
func randomWorld(seed uint64) *modelWorld {
	w := newModelWorld()
	g := worldGenerator{rand.New(rand.NewPCG(seed, 28)), w.pods}

	for _, p := range w.pods {
		p.labels = g.labels("app", "tier")

		names := []string{"http", "admin", "game", "dns", "", ""}
		for i, k := range g.Perm(len(names))[:len(p.ports)] {
			p.ports[i].Name = names[k]
		}
	}

	clear(w.namespaces)
	for _, name := range []string{"red", "green", "blue", "kube-system"} {
		if g.IntN(4) > 0 {
			w.namespaces[name] = g.labels("team", "app")
		}
	}

	for range 1 + g.IntN(8) {
		w.policies = append(w.policies, g.policy())
	}

	return w
}

func pick[T any](g worldGenerator, choices ...T) T { return choices[g.IntN(len(choices))] }

// some returns up to most values. No values are nil or an empty list.
func some[T any](g worldGenerator, most int, one func() T) []T {
	out := pick(g, nil, []T{})
	for range g.IntN(most + 1) {
		out = append(out, one())
	}

	return out
}

func (g worldGenerator) labels(keys ...string) map[string]string {
	out := map[string]string{}
	for _, key := range keys {
		if g.IntN(4) > 0 {
			out[key] = g.value(key)
		}
	}

	return out
}

func (g worldGenerator) value(key string) string {
	switch key {
	case "kubernetes.io/metadata.name":
		return pick(g, "red", "green", "blue", "kube-system")
	case "k8s-app":
		return "kube-dns"
	}

	return pick(g, "a", "a", "b", "b", "")
}

func (g worldGenerator) policy() modelPolicy {
	return modelPolicy{Namespace: pick(g, "red", "red", "green", "blue"), Spec: modelSpec{
		PodSelector: pick(g, nil, g.selector("app", "tier"), g.selector("app", "tier")),
		PolicyTypes: pick(g, nil, []string{}, []string{"Ingress"}, []string{"Egress"}, []string{"Egress", "Ingress"}),
		Ingress:     some(g, 3, func() modelRule { return modelRule{From: some(g, 3, g.peer), Ports: some(g, 3, g.port)} }),
		Egress:      some(g, 3, func() modelRule { return modelRule{To: some(g, 3, g.peer), Ports: some(g, 3, g.port)} }),
	}}
}

func (g worldGenerator) selector(keys ...string) *modelSelector {
	s := &modelSelector{}
	if key := pick(g, keys...); g.IntN(3) == 0 {
		s.MatchLabels = map[string]string{key: g.value(key)}
	}

	s.MatchExpressions = some(g, pick(g, 1, 1, 2), func() modelExpression {
		e := modelExpression{Key: pick(g, keys...), Operator: pick(g, "In", "NotIn", "Exists", "DoesNotExist")}
		if strings.HasSuffix(e.Operator, "In") {
			e.Values = []string{g.value(e.Key), g.value(e.Key)}[:1+g.IntN(2)]
		}
		return e
	})

	return s
}

func (g worldGenerator) peer() modelPeer {
	pods := g.selector("app", "app", "tier", "tier", "k8s-app")
	namespaces := g.selector("team", "app", "kubernetes.io/metadata.name")

	return pick(g,
		modelPeer{PodSelector: pods}, modelPeer{NamespaceSelector: namespaces},
		modelPeer{PodSelector: pods, NamespaceSelector: namespaces}, modelPeer{IPBlock: g.block()})
}

// block returns a range around an address of the world, with exceptions around others.
func (g worldGenerator) block() *modelBlock {
	family := g.IntN(2)
	around := func() netip.Prefix {
		a := pick(g,
			pick(g, g.pods...).addresses, pick(g, g.pods...).addresses,
			nodeAddresses(1+g.IntN(modelNodes)), pick(g, outsideAddresses, resolverAddresses))[family]

		bits := pick(g, 0, 8, 16, 22, 24, 29, 31, 32)
		if a.Is6() {
			bits = pick(g, 0, 8, 48, 62, 64, 125, 127, 128)
		}
		return netip.PrefixFrom(a, bits).Masked()
	}

	b := &modelBlock{CIDR: around()}
	for range g.IntN(8) {
		if except := around(); except.Bits() > b.CIDR.Bits() && b.CIDR.Contains(except.Addr()) {
			b.Except = append(b.Except, except)
		}
	}

	return b
}

func (g worldGenerator) port() modelPort {
	p := modelPort{Protocol: pick(g, "", "TCP", "UDP", "UDP", "SCTP")}

	switch number := pick(g, 1, 53, 79, 80, 80, 81, 81, 256); g.IntN(7) {
	case 0, 1:
		p.Port = float64(number)
	case 2, 3:
		p.Port, p.EndPort = float64(number), max(number, pick(g, 53, 80, 81, 255, 65535))
	case 4, 5:
		p.Port = pick(g, "http", "admin", "game", "dns", "dns-tcp")
	}

	return p
}

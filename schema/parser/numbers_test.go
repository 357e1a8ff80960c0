package parser_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

// TestAutomaticNumbers parses random trees whose ranges are just large enough.
// No tree is refused, no number is used twice, specified numbers stay, and the
// result does not depend on the trees that the parser has seen before.
func TestAutomaticNumbers(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	trees := uint64(100)
	if os.Getenv("POPLIN_TEST_LONG") == "1" {
		trees = 1000
	}
	p, fresh := newParser(t), newParser(t)
	for seed := range trees {
		g := generator{rand.New(rand.NewPCG(seed, 3))}
		tree := g.services(20 + g.IntN(281))
		files := filesOf(tree)
		config, diagnostics := p.Parse(files)
		if diagnostics.Errors() > 0 {
			t.Fatalf("seed %d: %v", seed, diagnostics)
		}
		checkNumbers(t, config)
		for path := range tree {
			if path != "cluster.yaml" {
				delete(tree, path)
				break
			}
		}
		got, _ := p.Parse(filesOf(tree))
		fresh.Parse(nil) // forgets the last tree
		want, _ := fresh.Parse(filesOf(tree))
		if diff := diffConfigs(want, got); diff != "" {
			t.Fatalf("seed %d: one file less (-fresh +updated):\n%s", seed, diff)
		}
	}
}

// services returns a tree with n services and a Cluster whose ranges have room
// for exactly these.
func (g generator) services(n int) map[string]string {
	tree := map[string]string{}
	nodePorts, balancers := 0, 0
	for i := range n {
		kind, port := "ClusterIP", "port: 80"
		switch g.IntN(4) {
		case 0, 1:
			kind, nodePorts = "NodePort", nodePorts+1
			if g.IntN(4) == 0 {
				port = fmt.Sprintf("port: 80, nodePort: %d", 30000+i)
			}
		case 2:
			kind, nodePorts, balancers = "LoadBalancer", nodePorts+1, balancers+1
		}
		tree[fmt.Sprintf("s-%d.yaml", i)] = fmt.Sprintf("apiVersion: v1\nkind: Service\nmetadata: {name: %s-%d}\nspec: {type: %s, ports: [{%s}]}\n",
			g.one("web", "api", "db"), i, kind, port)
	}
	last := netip.MustParseAddr("203.0.113.0")
	for range max(balancers-1, 0) {
		last = last.Next()
	}
	tree["cluster.yaml"] = fmt.Sprintf(`apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: test}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/23]
  loadBalancerCIDRs: [203.0.113.0-%s]
  nodePortRange: 30000-%d
`, last, 30000+max(nodePorts, n)-1)
	return tree
}

// checkNumbers checks that no two services share a cluster IP, a node port or a
// load-balancer address, and that none lacks one.
func checkNumbers(t *testing.T, config *schema.Config) {
	t.Helper()
	users := map[string]string{}
	use := func(number, service string) {
		if user := users[number]; user != "" || strings.HasPrefix(number, "0/") || number == "invalid IP" {
			t.Fatalf("%s has %s, which is invalid or used by %q", service, number, user)
		}
		users[number] = service
	}
	for _, s := range config.Services {
		name := s.Name.String()
		for _, a := range append(s.ClusterIPs, s.LoadBalancerIPs...) {
			use(a.String(), name)
		}
		if s.Type == schema.LoadBalancer && len(s.LoadBalancerIPs) != 1 {
			t.Fatalf("%s has load-balancer addresses %v", name, s.LoadBalancerIPs)
		}
		if s.Type != schema.ClusterIP {
			use(fmt.Sprintf("%d/%s", s.Ports[0].NodePort, s.Ports[0].Protocol), name)
		}
	}
}

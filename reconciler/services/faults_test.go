package services

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/view"
)

// TestBrokenPaths resolves a load balancer on node-1. Its pods are on the nodes that a case names.
func TestBrokenPaths(t *testing.T) {
	pool := netip.MustParseAddr("192.0.2.240")
	on, off := map[netip.Addr]bool{pool: true}, map[netip.Addr]bool{pool: false}
	all := []netip.Prefix{netip.PrefixFrom(pool, 28)}

	for name, c := range map[string]struct {
		pods                   []int
		state                  record.Liveness
		broken, peerBroken     []string
		drainPeer              bool
		pools, peerPools       map[netip.Addr]bool
		unserved, peerUnserved []netip.Prefix
		endpoints              int
		announcer              string
	}{
		"another endpoint is ready": {pods: []int{1, 2}, state: record.Alive, broken: []string{"node-2"}, endpoints: 1, announcer: "any"},
		"the only endpoint":         {pods: []int{2}, state: record.Alive, broken: []string{"node-2"}, endpoints: 1, announcer: "node-2"},
		"the peer says so":          {pods: []int{1}, state: record.Alive, peerBroken: []string{"node-1"}, endpoints: 1, announcer: "node-1"},
		"no other announcer": {
			pods: []int{2}, state: record.Alive, broken: []string{"node-2"}, drainPeer: true, endpoints: 1, announcer: "node-1",
		},
		"one has the link":          {state: record.Alive, pools: off, peerPools: on, announcer: "node-2"},
		"routed pool":               {state: record.Alive, pools: off, peerPools: off, announcer: "any"},
		"unserved here":             {state: record.Alive, unserved: all, announcer: "node-2"},
		"unserved there":            {state: record.Alive, peerUnserved: all, announcer: "node-1"},
		"unserved anywhere":         {state: record.Alive, unserved: all, peerUnserved: all, announcer: "any"},
		"unserved on the only link": {state: record.Alive, pools: off, peerPools: on, peerUnserved: all, announcer: "node-2"},
		"cut off":                   {pods: []int{2}, state: record.Failed},
		"the last of two":           {pods: []int{1, 2}, state: record.Failed, endpoints: 1, announcer: "node-1"},
	} {
		text := strings.Replace(goldentest.ClusterText, "spec: {", "spec: {loadBalancerCIDRs: [192.0.2.240/28], ", 1) + fmt.Sprintf(`
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-1}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-2}, spec: {addresses: [192.0.2.2], drain: %t}}`, c.drainPeer)
		for i := range 8 { // so that each node would win an address
			text += fmt.Sprintf(`
--- {apiVersion: v1, kind: Service, metadata: {name: s%d}, spec: {type: LoadBalancer, selector: {app: a}, ports: [{port: 80}]}}`, i)
		}

		var pods [3][]record.Pod
		for _, n := range c.pods {
			text += fmt.Sprintf("\n--- {apiVersion: v1, kind: Pod, metadata: {name: p%d, labels: {app: a}}, spec: {nodeName: node-%[1]d}}", n)
			addresses := goldentest.Addresses(fmt.Sprintf("10.244.%d.2", n))
			pods[n] = []record.Pod{{Namespace: "default", Name: fmt.Sprint("p", n), Addresses: addresses, Ready: true}}
		}
		v := view.View{
			Self: view.Self{
				Name: "node-1", Subnets: []netip.Prefix{netip.MustParsePrefix("10.244.1.0/24")}, Pods: pods[1],
				Pools: c.pools, Conditions: view.Conditions{Broken: c.broken, Unserved: c.unserved},
			},
			Peers: []record.Peer{{
				Name: "node-2", State: c.state, Subnets: []netip.Prefix{netip.MustParsePrefix("10.244.2.0/24")}, Pods: pods[2],
				Info: record.Info{Broken: c.peerBroken, Pools: c.peerPools, Unserved: c.peerUnserved},
			}},
		}

		r := NewResolver(goldentest.Config(t, text))
		if got := r.Resolve(v, nil)[0].Frontends[0].Endpoints; len(got) != c.endpoints {
			t.Errorf("%s: endpoints %v", name, got)
		}
		for _, a := range r.Outside(v, nil).LoadBalancerAddresses {
			if a.Node != c.announcer && (c.announcer != "any" || a.Node == "") {
				t.Errorf("%s: %q announces %s", name, a.Node, a.Address)
			}
		}
	}
}

func TestDrainedPodIsTheLastChoiceOfAHeadlessService(t *testing.T) {
	config := goldentest.Config(t, goldentest.ClusterText+`
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-1}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {clusterIP: None, selector: {app: a}}}
--- {apiVersion: v1, kind: Pod, metadata: {name: p1, labels: {app: a}}, spec: {nodeName: node-1}}
--- {apiVersion: v1, kind: Pod, metadata: {name: p2, labels: {app: a}}, spec: {nodeName: node-1}}`)

	for hasSubstitute, want := range map[bool]string{false: "10.244.1.2", true: "10.244.1.3"} {
		v := clusterView("node-1", nil, nil)
		v.Self.Pods = []record.Pod{
			{Namespace: "default", Name: "p1", Addresses: goldentest.Addresses("10.244.1.2"), Draining: true},
			{Namespace: "default", Name: "p2", Addresses: goldentest.Addresses("10.244.1.3"), Ready: hasSubstitute},
		}

		if got := NewResolver(config).Resolve(v, nil)[0].Headless; len(got) != 1 || got[0].Address.String() != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}

func TestDrainedNodeIsTheLastChoiceOfAHeadlessService(t *testing.T) {
	config := goldentest.Config(t, goldentest.ClusterText+`
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-1}, spec: {addresses: [192.0.2.1], drain: true}}
--- {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {clusterIP: None, selector: {app: a}}}
--- {apiVersion: v1, kind: Pod, metadata: {name: p1, labels: {app: a}}, spec: {nodeName: node-1}}`)

	for isReady, want := range map[bool]int{false: 0, true: 1} {
		v := clusterView("node-1", nil, nil)
		v.Self.Pods = []record.Pod{{Namespace: "default", Name: "p1", Addresses: goldentest.Addresses("10.244.1.2"), Ready: isReady}}

		if got := NewResolver(config).Resolve(v, nil)[0].Headless; len(got) != want {
			t.Errorf("ready: %t: got %v, want %d addresses", isReady, got, want)
		}
	}
}

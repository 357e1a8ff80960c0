//go:build linux

package round

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// guardedDB returns documents in which the pod db of node-1 accepts the pods that a selector matches.
func guardedDB(mode, selector string) string {
	return `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], runtimePods: [podman], networkPolicy: "` + mode + `"}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: one}
spec: {cidrs: [10.244.1.0/29], node: node-1}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: two}
spec: {cidrs: [10.244.2.0/24], node: node-2}
---
apiVersion: v1
kind: Pod
metadata: {name: db, labels: {app: db}, annotations: {poplin/ip: 10.244.1.2}}
spec: {nodeName: node-1}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress: [{from: [{podSelector: ` + selector + `}], ports: [{port: 5432}]}]
`
}

const selectWeb = "{matchLabels: {app: web}}"

// remoteContainer returns a container of node-2 that publishes only the digests of its labels.
func remoteContainer(host int, labels map[string]string) record.Pod {
	return record.Pod{
		Namespace: "default", Name: fmt.Sprintf("c%03d-node-2", host), Engine: schema.Podman,
		Addresses: goldentest.Addresses(fmt.Sprint("10.244.2.", host)), Digests: record.DigestLabels(labels),
	}
}

func remoteApp(host int, app string) record.Pod {
	return remoteContainer(host, map[string]string{"app": app})
}

// withRemotePods returns the inputs of node-1 while node-2 follows another revision and has some pods.
func withRemotePods(t *testing.T, documents string, pods ...record.Pod) Inputs {
	info := record.Info{Backend: record.Backend{Kind: "vxlan"}, Digest: "other", Underlay: goldentest.Addresses("192.0.2.2")}
	peer := peerlist.Peer{Peer: record.Peer{Name: "node-2", State: record.Alive, Info: info, Pods: pods}}
	return testInputs(t, documents, peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{peer}})
}

func computeWithContainers(in Inputs) Result {
	in.Revision = new(RuntimePods).AddTo(in.Revision, in)
	return Compute(in, compile.New())
}

// reachesDB reports whether the rules of a state let an address of node-2 connect to db.
func reachesDB(t *testing.T, s reconciler.State, host int) bool {
	t.Helper()
	if err := s.Check(); err != nil {
		t.Fatal(err)
	}

	packet := ruleset.Packet{
		Protocol: schema.TCP, Source: netip.AddrFrom4([4]byte{10, 244, 2, byte(host)}),
		Destination: netip.MustParseAddrPort("10.244.1.2:5432"),
	}
	trace, err := ruleset.New(s, schema.IPv4).Trace(packet, func(netip.Addr) ruleset.Hop { return ruleset.Hop{Link: "other"} })
	if err != nil {
		t.Fatal(err)
	}
	return trace.Paths[0].Outcome == ruleset.Forwarded
}

func TestNoCostWithoutPolicies(t *testing.T) {
	withoutPolicy, _, _ := strings.Cut(guardedDB("enforce", selectWeb), "---\napiVersion: networking")
	for _, documents := range []string{guardedDB("off", selectWeb), withoutPolicy} {
		for _, o := range computeWithContainers(withRemotePods(t, documents, remoteApp(5, "web"))).State.Objects() {
			chain, _ := o.(object.Chain)
			if element, _ := o.(object.Element); chain.Method.IsPolicy() || element.Set.IsPolicy() {
				t.Errorf("the state has %s", o)
			}
		}
	}
}

func TestRemotePodChangesOneElement(t *testing.T) {
	documents := guardedDB("enforce", selectWeb)
	before := computeWithContainers(withRemotePods(t, documents, remoteApp(5, "web")))
	after := computeWithContainers(withRemotePods(t, documents, remoteApp(5, "web"), remoteApp(6, "web")))

	plan := reconciler.Diff(before.State, after.State)
	if len(plan) != 1 || reachesDB(t, before.State, 6) || !reachesDB(t, after.State, 6) {
		t.Errorf("plan: %v", plan)
	}
}

// TestUnpublishedLabels checks selectors with keys that the revision of the container's node does not have.
func TestUnpublishedLabels(t *testing.T) {
	many := map[string]string{"a.b.c.d.tier": "test"}
	for i := range 50 {
		many[fmt.Sprint("key", i)] = "x"
	}
	withoutDigests := remoteContainer(10, nil)
	withoutDigests.Digests = ""

	pods := []record.Pod{
		remoteContainer(5, nil),
		remoteContainer(6, map[string]string{"a.b.c.d.tier": "test"}),
		remoteContainer(7, map[string]string{"a.b.c.d.tier": "unnamed"}),
		remoteContainer(8, map[string]string{"a.b.c.d.tier": strings.Repeat("x", 100)}),
		remoteContainer(9, many),
		withoutDigests,
		remoteContainer(11, many),
	}
	pods[1].Labels = map[string]string{"a.b.c.d.tier": policy.OtherValue} // its revision names other values
	pods[6].Labels = pods[1].Labels                                       // and it has no digest for the key

	for requirement, want := range map[string][]int{
		"In, values: [test]": {6}, "NotIn, values: [test]": {5, 7, 8}, "Exists": {6, 7, 8, 11}, "DoesNotExist": {5},
	} {
		documents := guardedDB("enforce", "{matchExpressions: [{key: a.b.c.d.tier, operator: "+requirement+"}]}")
		state := computeWithContainers(withRemotePods(t, documents, pods...)).State
		for host := 5; host <= 11; host++ {
			if got := reachesDB(t, state, host); got != slices.Contains(want, host) {
				t.Errorf("%s: container %d connects: %t", requirement, host, got)
			}
		}
	}

	in := withRemotePods(t, guardedDB("enforce", "{matchExpressions: [{key: zone, operator: DoesNotExist}]}"), pods...)
	in.Revision.Digest = in.Members.Peers[0].Digest
	if !reachesDB(t, computeWithContainers(in).State, 9) {
		t.Error("a node with the same revision publishes all keys, but its container does not match")
	}
}

func TestSilentNodeKeepsIdentities(t *testing.T) {
	in := withRemotePods(t, guardedDB("enforce", selectWeb), remoteApp(5, "web"))
	in.Members.Peers[0].State = record.Failed
	if !reachesDB(t, computeWithContainers(in).State, 5) {
		t.Error("the pod of a silent node has lost its rights")
	}
}

// TestIdentitiesUntilGossip restarts a daemon whose saved records are older than the elements in the kernel.
func TestIdentitiesUntilGossip(t *testing.T) {
	documents := guardedDB("enforce", selectWeb)
	kernel := computeWithContainers(withRemotePods(t, documents, remoteApp(5, "web"), remoteApp(6, "other"))).State

	for name, saved := range map[string][]record.Pod{"none": nil, "outdated": {remoteApp(6, "web")}} {
		in := withRemotePods(t, documents, saved...)
		in.Members.Joined, in.Observed = false, kernel

		state := computeWithContainers(in).State
		if !reachesDB(t, state, 5) || reachesDB(t, state, 6) {
			t.Errorf("saved pods %s: plan %v", name, reconciler.Diff(kernel, state))
		}
	}
}

// TestRevocationIsNotWithheld isolates a pod while the node may delete nothing else.
func TestRevocationIsNotWithheld(t *testing.T) {
	documents := guardedDB("enforce", selectWeb)
	before := computeWithContainers(withRemotePods(t, strings.Replace(documents, "labels: {app: db}", "labels: {}", 1)))

	plan, _ := reconciler.Withhold(reconciler.Diff(before.State, computeWithContainers(withRemotePods(t, documents)).State), false)
	if !strings.Contains(fmt.Sprint(plan), "- element ip poplin ingress-open { 10.244.1.2 }") {
		t.Errorf("the pod stays open: %v", plan)
	}
}

// TestPoliciesWithoutSubnet checks that a node that waits for a subnet does not open the pods that still run.
func TestPoliciesWithoutSubnet(t *testing.T) {
	documents := guardedDB("enforce", selectWeb)
	in := withRemotePods(t, strings.NewReplacer("node: node-1", "node: node-3", "poplin/ip: 10.244.1.2", "").Replace(documents))
	in.Observed = computeWithContainers(withRemotePods(t, documents, remoteApp(5, "web"))).State

	result := computeWithContainers(in)
	plan, _ := reconciler.Withhold(reconciler.Diff(in.Observed, result.State), result.Complete)
	if slices.ContainsFunc(plan, func(op reconciler.Op) bool { return op.Verb == reconciler.Delete }) {
		t.Errorf("plan: %v", plan)
	}
}

func TestAmbiguousAddressHasNoRights(t *testing.T) {
	twin := remoteApp(5, "other")
	twin.Name = "twin-node-2"
	in := withRemotePods(t, guardedDB("enforce", selectWeb), remoteApp(5, "web"), remoteApp(6, "web"), remoteApp(200, "web"), twin)
	in.Members.Owners = []ledger.Owner{{Prefix: netip.MustParsePrefix("10.244.2.128/25"), Node: "node-3"}}

	state := computeWithContainers(in).State
	if reachesDB(t, state, 5) || reachesDB(t, state, 200) || !reachesDB(t, state, 6) {
		t.Errorf("of two pods: %t, of two nodes: %t, of one: %t", reachesDB(t, state, 5), reachesDB(t, state, 200), reachesDB(t, state, 6))
	}
}

// TestPolicyCache compares the state after each of many changes with that of a new compiler.
func TestPolicyCache(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(list ...string) string { return list[random.IntN(len(list))] }

	var runtime RuntimePods
	compiler := compile.New()
	in := withRemotePods(t, guardedDB("enforce", selectWeb))

	for step := range 300 {
		switch in.Members.Peers = slices.Clone(in.Members.Peers); random.IntN(5) {
		case 0:
			documents := guardedDB(pick("off", "audit", "enforce", "enforce"), pick(selectWeb, "{}", "{matchLabels: {app: job}}"))
			in.Revision = withRemotePods(t, documents).Revision
		case 1:
			in.Containers = []Container{{Pod: record.Pod{
				Namespace: "default", Name: pick("a", "b") + "-node-1", Engine: schema.Podman,
				Labels: map[string]string{"app": pick("db", "web")},
			}}}
		case 2:
			in.Members.Joined = random.IntN(3) > 0
		default:
			in.Members.Peers[0].Pods = []record.Pod{remoteApp(5+random.IntN(2), pick("web", "job")), remoteApp(9, pick("web", "job"))}
		}

		round := in
		round.Revision = runtime.AddTo(in.Revision, in)
		cached := Compute(round, compiler)
		if plan := reconciler.Diff(cached.State, Compute(round, compile.New()).State); len(plan) > 0 || cached.State.Check() != nil {
			t.Fatalf("step %d: %v; %v", step, plan, cached.State.Check())
		}
		in.Observed, in.PodAddresses = cached.State, cached.PodAddresses
	}
}

// TestLongestUnusedAddress replaces a pod again and again, in a subnet with four addresses for it.
func TestLongestUnusedAddress(t *testing.T) {
	for mode, want := range map[string]string{"enforce": "3 4 5 6 3 4", "off": "3 3 3 3 3 3"} {
		var last Result
		var got []string
		for i := range 6 {
			in := withRemotePods(t, guardedDB(mode, selectWeb)+
				fmt.Sprintf("---\n{apiVersion: v1, kind: Pod, metadata: {name: p%d}, spec: {nodeName: node-1}}", i))
			in.PodAddresses, in.Released = last.PodAddresses, last.Released

			last = computeWithContainers(in)
			address := last.PodAddresses[schema.Name{Namespace: "default", Name: fmt.Sprint("p", i)}][0]
			got = append(got, fmt.Sprint(address.As4()[3]))
		}

		if strings.Join(got, " ") != want {
			t.Errorf("%s: addresses %v, want %s", mode, got, want)
		}
	}
}

// TestTooManyGrants lets each of many pods accept many ranges on a port of its own.
func TestTooManyGrants(t *testing.T) {
	small := strings.Replace(guardedDB("enforce", selectWeb), "10.244.1.0/29", "10.244.1.0/24", 1)
	large := strings.Replace(small, "app: web", "app: job", 1)

	var blocks []string
	for i := range 2000 {
		blocks = append(blocks, fmt.Sprintf("{ipBlock: {cidr: 172.16.%d.%d/32}}", i/100, i%100*2))
	}
	large += fmt.Sprintf(`---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: all}, spec: {podSelector: {},
  ingress: [{from: [%s], ports: [{port: http}]}]}}
`, strings.Join(blocks, ", "))
	for i := range 60 {
		large += fmt.Sprintf(`---
{apiVersion: v1, kind: Pod, metadata: {name: p%d}, spec: {nodeName: node-1,
  containers: [{name: c, ports: [{name: http, containerPort: %d}]}]}}
`, i, 1000+i)
	}

	pods := []record.Pod{remoteApp(5, "web"), remoteApp(6, "job")}
	in := withRemotePods(t, large, pods...)
	next := in.Revision.Config
	if policy.CheckSize(next, "node-1") == nil || policy.CheckSize(next, "node-2") != nil ||
		policy.CheckSize(goldentest.Config(t, small), "node-1") != nil {
		t.Error("the revision must be held back on node-1, and only that")
	}

	// A node that follows it anyway keeps no earlier grant, and audit stays a way back.
	in.Observed = computeWithContainers(withRemotePods(t, small, pods...)).State
	result := computeWithContainers(in)
	if reachesDB(t, result.State, 5) || reachesDB(t, result.State, 6) {
		t.Error("the pod is open")
	}

	audited := withRemotePods(t, strings.Replace(large, "enforce", "audit", 1), pods...)
	if !reachesDB(t, computeWithContainers(audited).State, 5) {
		t.Error("the mode audit drops")
	}
	if !slices.ContainsFunc(result.Problems, func(p record.Problem) bool { return p.Code == "policies-too-large" && p.Critical }) {
		t.Errorf("problems: %v", result.Problems)
	}
}

// TestResolverAtGateway checks the rule for kube-dns at both addresses that a pod may have in its resolv.conf.
func TestResolverAtGateway(t *testing.T) {
	in := withRemotePods(t, guardedDB("enforce", selectWeb)+
		"  egress: [{to: [{namespaceSelector: {}, podSelector: {matchLabels: {k8s-app: kube-dns}}}]}]")
	table := ruleset.New(computeWithContainers(in).State, schema.IPv4)
	pod := netip.MustParseAddr("10.244.1.2")

	for to, want := range map[string]ruleset.Outcome{
		"10.96.0.10:53": ruleset.Delivered, "10.244.1.1:53": ruleset.Delivered, "10.244.1.1:22": ruleset.Dropped,
	} {
		packet := ruleset.Packet{Protocol: schema.TCP, Source: pod, Destination: netip.MustParseAddrPort(to)}
		trace, err := table.Trace(packet, func(a netip.Addr) ruleset.Hop { return ruleset.Hop{Local: a != pod, Link: "poplin-br0"} })
		if err != nil || trace.Paths[0].Outcome != want {
			t.Errorf("to %s: %+v, %v; want %s", to, trace.Paths, err, want)
		}
	}
}

// TestLeavingEnforceIsNotWithheld turns policies off while the node may delete nothing else.
func TestLeavingEnforceIsNotWithheld(t *testing.T) {
	before := computeWithContainers(withRemotePods(t, guardedDB("enforce", selectWeb)))
	after := computeWithContainers(withRemotePods(t, guardedDB("off", selectWeb)))

	if plan, withheld := reconciler.Withhold(reconciler.Diff(before.State, after.State), false); withheld > 0 || len(plan) == 0 {
		t.Errorf("%d operations are withheld, and these are not: %v", withheld, plan)
	}
}

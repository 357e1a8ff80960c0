package daemon

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/schema"
)

// randomTree is a repository that random commits change.
type randomTree struct {
	name, mode, backend string
	engines             []string
	rollout             bool
	force, mtu, comment int
	// subnets has the third octet of each node's subnet, or 0 if the node is no member.
	subnets [3]int
	// documents has the Services, Pods and policies by kind and name.
	documents map[string]string
}

// busyPort is the port of another program on node-1.
const busyPort = 30080

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func newRandomTree(r *rand.Rand) randomTree {
	tree := randomTree{
		name: "test", mode: pick(r, "enforce", "enforce", "audit", "off"), backend: "vxlan", rollout: r.IntN(3) > 0, mtu: 1400,
		engines: pick(r, []string{"cni", "podman"}, []string{"cni", "docker", "podman"}),
		subnets: [3]int{1, 2, 3}, documents: map[string]string{},
	}
	for range 24 {
		pick(r, tree.setService, tree.setService, tree.setService, tree.setPod, tree.setPolicy)(r)
	}
	return tree
}

func (tree randomTree) String() string {
	var out strings.Builder
	rollout, force := "", ""
	if tree.rollout {
		rollout = ", rollout: {}"
	}
	if tree.force > 0 {
		force = fmt.Sprintf(`, annotations: {poplin/force: "%d"}`, tree.force)
	}

	fmt.Fprintf(&out, `# %d
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: %s%s}, spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16],
  overlay: {backend: %s, mtu: %d}, runtimePods: [%s], networkPolicy: "%s"%s}}
`, tree.comment, tree.name, force, tree.backend, tree.mtu, strings.Join(tree.engines, ", "), tree.mode, rollout)

	for i, subnet := range tree.subnets {
		if subnet > 0 {
			fmt.Fprintf(&out, `--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-%d}, spec: {addresses: [192.0.2.%[1]d]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: of-%[1]d}, spec: {node: node-%[1]d, cidrs: [10.244.%d.0/24]}}
`, i+1, subnet)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(tree.documents)) {
		out.WriteString("--- " + tree.documents[name] + "\n")
	}
	return out.String()
}

func randomLabel(r *rand.Rand) string {
	return pick(r, "app: web", "app: web", "app: db", "app: job", "tier: front", "tier: back", "team: red")
}

func (tree randomTree) setService(r *rand.Rand) {
	number, port := r.IntN(20), pick(r, 80, 81)
	options := pick(r, "", "", "", "sessionAffinity: ClientIP, ", "internalTrafficPolicy: Local, ")
	tree.documents[fmt.Sprint("service ", number)] = fmt.Sprintf(
		"{apiVersion: v1, kind: Service, metadata: {name: s%d}, spec: {%sselector: {%s}, ports: [{port: %d}]}}",
		number, options, randomLabel(r), port)
}

func (tree randomTree) setPod(r *rand.Rand) {
	number := r.IntN(6)
	tree.documents[fmt.Sprint("pod ", number)] = fmt.Sprintf(
		"{apiVersion: v1, kind: Pod, metadata: {name: p%d, labels: {%s}}, spec: {nodeName: node-%d}}", number, randomLabel(r), 1+r.IntN(2))
}

func (tree randomTree) setPolicy(r *rand.Rand) {
	selector := func() string {
		return pick(r, "{}", "{matchLabels: {"+randomLabel(r)+"}}", "{matchLabels: {"+randomLabel(r)+"}}",
			"{matchExpressions: [{key: tier, operator: NotIn, values: [front]}]}", "{matchExpressions: [{key: team, operator: Exists}]}")
	}

	number, rule := r.IntN(4), pick(r, "ingress: [{from", "ingress: [{from", "egress: [{to")
	tree.documents[fmt.Sprint("policy ", number)] = fmt.Sprintf(
		"{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: n%d}, "+
			"spec: {podSelector: %s, %s: [{podSelector: %s}], ports: [{port: %d}]}]}}", number, selector(), rule, selector(), pick(r, 80, 81))
}

// remove removes about a share of the documents.
func (tree randomTree) remove(r *rand.Rand, share float64) {
	for _, name := range slices.Sorted(maps.Keys(tree.documents)) {
		if r.Float64() < share {
			delete(tree.documents, name)
		}
	}
}

// changed returns the tree after a commit with up to three edits.
func (tree randomTree) changed(r *rand.Rand) randomTree {
	tree.documents = maps.Clone(tree.documents)
	tree.comment++

	workloads := []func(*rand.Rand){
		tree.setService, tree.setService, tree.setPod, tree.setPod, tree.setPolicy, tree.setPolicy,
		func(r *rand.Rand) { tree.remove(r, 0.15) },
		func(r *rand.Rand) { tree.remove(r, 0.85) },
		func(r *rand.Rand) {
			tree.documents["node port"] = fmt.Sprintf("{apiVersion: v1, kind: Service, metadata: {name: outside}, "+
				"spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: %d}]}}", busyPort+r.IntN(2))
		},
	}
	network := []func(*rand.Rand){
		func(r *rand.Rand) { tree.mtu = pick(r, 1300, 1350, 1400) },
		func(r *rand.Rand) { tree.backend = pick(r, "vxlan", "host-gw") },
		func(r *rand.Rand) { tree.mode = pick(r, "enforce", "audit", "off") },
		func(r *rand.Rand) { tree.subnets[2] = pick(r, 0, 0, 3, 13) },
		func(r *rand.Rand) { tree.subnets[0] = pick(r, 1, 11) },
		func(r *rand.Rand) { tree.rollout = !tree.rollout },
		func(r *rand.Rand) { tree.force++; tree.mtu-- },
		func(r *rand.Rand) {
			others := slices.DeleteFunc(slices.Clone(tree.engines), func(e string) bool { return e == "podman" })
			tree.engines = pick(r, others, append(others, "podman"))
		},
	}

	for range r.IntN(4) {
		pick(r, pick(r, workloads, network)...)(r)
	}
	return tree
}

// randomContainers returns the containers of the node with a number.
func (tree randomTree) randomContainers(r *rand.Rand, node int) []round.Container {
	var out []round.Container
	for i := range 2 + r.IntN(14) {
		c := round.Container{Health: pick(r, "", "", "", "healthy", "unhealthy")}
		c.Namespace, c.Name, c.Engine = "default", fmt.Sprintf("c%d-node-%d", i, node), pick(r, tree.engines...)

		host := 40 + i
		if c.Engine == schema.Docker {
			host += 128
		}
		c.Addresses = []netip.Addr{netip.AddrFrom4([4]byte{10, 244, byte(node), byte(host)})}

		c.Labels = map[string]string{"secret": "x"}
		for range r.IntN(4) {
			key, value, _ := strings.Cut(randomLabel(r), ": ")
			c.Labels[key] = value
		}
		out = append(out, c)
	}
	return out
}

package round

import (
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Labels that say what the document of a pod would.
const (
	LabelNamespace  = "poplin/namespace"
	labelWeight     = "poplin/weight"
	labelPortPrefix = "poplin/port." // and the name of a port; the value is NUMBER or NUMBER/udp
)

// DescribesPod reports whether a label is one of those that other nodes need.
func DescribesPod(key string) bool {
	return key == labelWeight || strings.HasPrefix(key, labelPortPrefix)
}

// RuntimePods adds the containers that are pods to the documents, so that they are
// treated like pods with a document. It reuses what did not change, as the parser
// does.
type RuntimePods struct {
	before, after *revision.Revision
	own           []*schema.Pod
	peers         map[string]peerPods
	selectors     selectorIndex
	shadowed      bool // after omits a container, because another has its name
}

// peerPods has the pods that the containers of a peer stand for. Converting 10,000 containers in each round
// took 45 ms; see BenchmarkRoundDuringPlan in package daemon.
type peerPods struct {
	published []record.Pod
	digest    string
	subnets   []netip.Prefix

	pods []*schema.Pod
}

// isFor reports whether the pods are those of a peer's record. Gossip replaces the list of pods if one changes.
func (p peerPods) isFor(peer record.Peer) bool {
	return lists.Same(p.published, peer.Pods) && p.digest == peer.Digest && slices.Equal(p.subnets, peer.Subnets)
}

// AddTo returns the revision with the pods that container engines run on all nodes.
func (r *RuntimePods) AddTo(next *revision.Revision, in Inputs) *revision.Revision {
	if len(next.Config.Cluster.RuntimePods) == 0 {
		*r = RuntimePods{}
		return next
	}

	changes := r.convert(next, in)
	if next != r.before || len(changes) > 0 && !r.patch(changes) {
		r.rebuild(next)
	}
	return r.after
}

// convert updates the pods of this node, and of the peers whose records have changed. It returns the
// nodes whose pods differ from the last call.
func (r *RuntimePods) convert(next *revision.Revision, in Inputs) (changes []nodeChange) {
	note := func(node string, before, after []*schema.Pod) {
		if !slices.Equal(before, after) {
			changes = append(changes, nodeChange{node, before, after})
		}
	}

	own := r.convertOwn(next, in)
	note(in.Node, r.own, own)

	peers := make(map[string]peerPods, len(r.peers))
	for _, peer := range MergePeers(next.Config, in.Node, in.Members) {
		last := r.peers[peer.Name]
		if next == r.before && last.isFor(peer) {
			peers[peer.Name] = last
			continue
		}

		now := peerPods{published: peer.Pods, digest: peer.Digest, subnets: peer.Subnets}
		for _, p := range peer.Pods {
			if len(p.Addresses) > 0 {
				now.pods = r.appendPod(now.pods, next, containerNode{peer, false}, Container{Pod: p})
			}
		}
		peers[peer.Name] = now
		note(peer.Name, last.pods, now.pods)
	}

	for name, last := range r.peers {
		if _, remains := peers[name]; !remains {
			note(name, last.pods, nil)
		}
	}

	r.own, r.peers = own, peers
	return changes
}

// convertOwn returns the pods that the containers of this node stand for.
func (r *RuntimePods) convertOwn(next *revision.Revision, in Inputs) (pods []*schema.Pod) {
	self := record.Peer{Name: in.Node}
	self.Subnets, _, _ = classifySubnets(in)

	for _, p := range in.Containers { // Poplin selects the addresses of those that Docker does not connect
		if p.Engine != schema.Docker && slices.ContainsFunc(p.Addresses, func(a netip.Addr) bool { return !view.Owns(self.Subnets, a) }) {
			p.Addresses = nil // the node has another subnet now
		}

		if p.Health != "" {
			p.Ports = nil // the engine's check replaces that for listeners
		} else if len(p.Ports) == 0 {
			r.selectors.update(next.Config)
			p.Ports = r.selectors.targetPorts(in.Node, p.Pod)
		}
		pods = r.appendPod(pods, next, containerNode{self, true}, p)
	}
	return pods
}

// containerNode is the node on which a container runs.
type containerNode struct {
	record.Peer
	isSelf bool
}

// appendPod appends the pod that a container stands for, if the Cluster allows its engine, its node owns
// its addresses, and no document has its name. A pod that has not changed keeps its pointer.
func (r *RuntimePods) appendPod(pods []*schema.Pod, next *revision.Revision, node containerNode, p Container) []*schema.Pod {
	c := next.Config
	if !slices.Contains(c.Cluster.RuntimePods, p.Engine) || !strings.HasSuffix(p.Name, "-"+node.Name) || p.Check() != nil {
		return pods
	}
	if slices.ContainsFunc(p.Addresses, func(a netip.Addr) bool { return !view.Owns(node.Subnets, a) }) {
		return pods
	}

	if !node.isSelf && (p.Digests != "" || len(c.Policies) > 0) {
		r.selectors.update(c)
		p.Labels = r.selectors.labelsOf(p.Pod, node.Digest == next.Digest)
	}
	pod := runtimePod(node.Name, p)
	// A node with the same documents publishes all labels that their policies test.
	pod.LabelsPartial = len(c.Policies) > 0 && !node.isSelf && node.Digest != next.Digest && !p.Digests.Complete()

	if _, documented := slices.BinarySearchFunc(c.Pods, pod, schema.ComparePods); documented {
		return pods
	}
	if r.after != nil {
		known := r.after.Config.Pods
		if i, found := slices.BinarySearchFunc(known, pod, schema.ComparePods); found && sameRuntimePod(known[i], pod) {
			pod = known[i]
		}
	}
	return append(pods, pod)
}

func sameRuntimePod(a, b *schema.Pod) bool {
	return a.NodeName == b.NodeName && a.Engine == b.Engine && a.Weight == b.Weight && maps.Equal(a.Labels, b.Labels) &&
		a.LabelsPending == b.LabelsPending && a.LabelsPartial == b.LabelsPartial &&
		slices.Equal(a.StaticIPs, b.StaticIPs) && slices.Equal(a.Ports, b.Ports) && slices.Equal(a.HostPorts, b.HostPorts)
}

// runtimePod returns the document that a container stands for. Its named ports come from labels. The
// others are those on which it must listen to be ready.
func runtimePod(node string, p Container) *schema.Pod {
	out := &schema.Pod{
		Meta: schema.Meta{
			Name: p.PodName(), Labels: p.Labels,
			Place: schema.Place{File: p.Engine + ":" + strings.TrimSuffix(p.Name, "-"+node)},
		},
		Engine: p.Engine, NodeName: node, StaticIPs: p.Addresses, HostPorts: p.HostPorts, Weight: 1, LabelsPending: p.LabelsPending,
	}
	readLabels(out)
	out.Ports = append(out.Ports, p.Ports...)
	return out
}

// readLabels sets the fields of a pod that its labels describe. It returns the labels that
// it cannot use.
func readLabels(p *schema.Pod) (invalid []string) {
	for _, key := range slices.Sorted(maps.Keys(p.Labels)) {
		value := p.Labels[key]
		port, isPort := strings.CutPrefix(key, labelPortPrefix)
		valid := !strings.HasPrefix(key, "poplin/") && !strings.HasPrefix(key, "poplin.") // the usual spelling of Docker's labels
		switch {
		case key == LabelNamespace:
			valid = true
		case key == labelWeight:
			weight, err := strconv.Atoi(value)
			if valid = err == nil && weight >= 1 && weight <= 100; valid {
				p.Weight = weight
			}
		case isPort:
			var named schema.ContainerPort
			if named, valid = parsePort(port, value); valid {
				p.Ports = append(p.Ports, named)
			}
		}
		if !valid {
			invalid = append(invalid, key+"="+value)
		}
	}
	return invalid
}

// parsePort parses the value of a port's label: NUMBER or NUMBER/PROTOCOL.
func parsePort(name, value string) (port schema.ContainerPort, valid bool) {
	text, protocol, hasProtocol := strings.Cut(value, "/")
	number, err := strconv.ParseUint(text, 10, 16)

	for _, p := range []schema.Protocol{schema.TCP, schema.UDP, schema.SCTP} {
		if !hasProtocol || strings.EqualFold(protocol, p.String()) {
			return schema.ContainerPort{Name: name, Port: uint16(number), Protocol: p}, err == nil && number > 0 && name != ""
		}
	}
	return port, false
}

var dnsLabel = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)

// LabelProblems reports labels of a container that Poplin should understand, but does not.
func LabelProblems(container string, labels map[string]string) []record.Problem {
	var out []record.Problem
	pod := &schema.Pod{Meta: schema.Meta{Labels: labels}}
	for _, label := range readLabels(pod) {
		remedy := fmt.Sprintf("use %s, %s (1 to 100) or %sNAME (a port, such as 80 or 53/udp)", LabelNamespace, labelWeight, labelPortPrefix)
		if strings.HasPrefix(label, schema.NodeLabel+"=") {
			remedy = "remove it: for selectors, " + schema.NodeLabel + " is always the name of the container's node"
		}

		out = append(out, record.Problem{
			Code: "container-label", Subject: "container " + container,
			What:   fmt.Sprintf("the label %s of container %s is ignored", label, container),
			Remedy: remedy,
		})
	}

	if namespace := labels[LabelNamespace]; namespace != "" && !dnsLabel.MatchString(namespace) {
		out = append(out, record.Problem{
			Code: "container-label", Subject: "container " + container,
			What:   fmt.Sprintf("container %s is in the namespace %q, which no Service can have", container, namespace),
			Remedy: "use only a-z, 0-9 and hyphens in the label " + LabelNamespace + ": at most 63, and no hyphen at either end",
		})
	}

	for _, port := range pod.Ports {
		if !dnsLabel.MatchString(port.Name) {
			out = append(out, record.Problem{
				Code: "container-label", Subject: "container " + container,
				What:   fmt.Sprintf("container %s has a port named %q, which no targetPort can name", container, port.Name),
				Remedy: "use only a-z, 0-9 and hyphens after " + labelPortPrefix,
			})
		}
	}
	return out
}

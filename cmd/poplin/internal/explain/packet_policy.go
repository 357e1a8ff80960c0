package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// The values of api.PolicyCheck.Verdict.
const (
	verdictAllowed = "allowed"
	verdictDenied  = "denied"
	verdictAudited = "audited"
)

// policyEnd is one end of a connection, as the node that checks it sees it.
type policyEnd struct {
	api.PacketEnd
	policy policy.End
	// inSubnet says that the address is for a pod, even if none is known to have it.
	inSubnet   bool
	isResolver bool
}

func (e policyEnd) String() string {
	switch {
	case e.isResolver:
		return "the cluster's DNS"
	case e.Pod != "":
		return e.Pod
	case e.Node != "":
		return fmt.Sprintf("%s (%s)", e.Address, e.Node)
	}
	return e.Address.String()
}

// policyQuestion asks whether the policies of one end allow a connection with the other.
type policyQuestion struct {
	direction policy.Direction
	own, peer policyEnd
	protocol  schema.Protocol
	port      uint16
	// hidesClient says that peer is a node that has masqueraded the packet.
	hidesClient bool
}

// applyPolicies adds to a path what NetworkPolicy says at both ends. It returns notes about it.
// client is the source before another node has masqueraded the packet.
func (p Tracer) applyPolicies(client netip.Addr, packet ruleset.Packet, w ruleset.Path, out *api.PacketPath) (notes []string) {
	c := p.Inputs.Revision.Config
	passes := w.Outcome == ruleset.Forwarded || w.Outcome == ruleset.Delivered
	if len(c.Policies) == 0 || !passes && !droppedByPolicy(w) || packet.Source == packet.Destination.Addr() {
		return nil
	}

	rules := policy.NewRules(c)
	questions, notes := p.policyQuestions(client, packet, w)
	for _, q := range questions {
		check := p.answer(rules, q)
		if !check.FromDocuments && deniedInKernel(w, q.direction) != (check.Verdict != verdictAllowed) {
			notes = append(notes, fmt.Sprintf("the kernel and the documents disagree about %s of %s; see `poplin status`",
				q.direction, q.own))
		}

		notes = append(notes, p.peerNotes(q.own.Node)...)
		out.Policies = append(out.Policies, check)
		if check.Verdict == verdictAllowed {
			continue
		}

		cause := fmt.Sprintf("NetworkPolicy (%s of %s)", q.direction, q.own)
		switch {
		case check.Verdict == verdictAudited:
			out.Reason = cmp.Or(out.Reason, "would be denied by "+cause)
		case check.FromDocuments:
			out.Reason = cmp.Or(out.Reason, fmt.Sprintf("%s drops it: denied by %s", q.own.Node, cause))
		case deniedInKernel(w, q.direction):
			out.Reason = "by " + cause
		}
	}
	return notes
}

// peerNotes says why another node may not do what the documents say.
func (p Tracer) peerNotes(node string) []string {
	switch peer := p.managedPeer(node); {
	case peer == nil:
	case peer.State != record.Alive:
		return []string{node + " is not alive, so the answer for its end may not hold"}
	case peer.Digest != p.Inputs.Revision.Digest:
		return []string{node + " follows another revision, so its policies may differ from these documents"}
	}
	return nil
}

// policyQuestions returns the checks that a path meets, on this node or on others.
func (p Tracer) policyQuestions(
	client netip.Addr, packet ruleset.Packet, w ruleset.Path,
) (questions []policyQuestion, notes []string) {
	// Policies treat a forward as its device.
	w.Destination = p.Result.Outside.Forwards.Destination(packet.Protocol, w.Destination)
	packet.Destination = p.Result.Outside.Forwards.Destination(packet.Protocol, packet.Destination)

	from, to := p.policyEnd(client), p.policyEnd(w.Destination.Addr())
	nameservers := compile.Nameservers(p.Inputs.Revision.Config.Cluster, p.Result.View.Self, p.Result.Subnets)
	if w.Destination.Port() == 53 && slices.Contains(nameservers, to.Address) {
		to.policy, to.isResolver = policy.Resolver(to.Address), true // a gateway
	}

	egress := policyQuestion{direction: policy.Egress, own: from, peer: to, protocol: packet.Protocol, port: w.Destination.Port()}
	ingress := policyQuestion{direction: policy.Ingress, own: to, peer: from, protocol: packet.Protocol, port: w.Destination.Port()}
	if client != packet.Source {
		ingress.peer = p.policyEnd(packet.Source)
	}

	// Another node does not translate the addresses of this one.
	first := p.policyEnd(packet.Destination.Addr())
	if from.inSubnet && from.Node != p.Inputs.Node && first.Node != "" && !first.inSubnet && w.Translated {
		egress.peer, egress.port = first, packet.Destination.Port()
	} else if from.Address == to.Address {
		return nil, nil // a pod always reaches itself through a service
	}

	if from.inSubnet {
		questions = append(questions, egress)
	}

	// This node checks ingress before it masquerades, and only for packets that it forwards.
	switch isLocal := to.Node == p.Inputs.Node; {
	case !to.inSubnet, droppedByPolicy(w) && deniedInKernel(w, policy.Egress) && isLocal:
		return questions, notes
	case isLocal && packet.Sent:
		return questions, append(notes, "a node always reaches its own pods, whatever NetworkPolicy says")
	case !isLocal && w.Masqueraded:
		ingress.peer, ingress.hidesClient = p.policyEnd(w.Source), !packet.Sent
		notes = append(notes, fmt.Sprintf("the packet is masqueraded, so policies on %s see %s and not the client", to.Node, w.Source))
	}
	return append(questions, ingress), notes
}

func (p Tracer) policyEnd(a netip.Addr) policyEnd {
	c := p.Inputs.Revision.Config
	e := policyEnd{PacketEnd: p.addressOwner(a), policy: policy.End{Address: a}}
	if c.Cluster.DNS.Enabled && (slices.Contains(c.Cluster.DNS.Addresses, a) || slices.Contains(p.Result.View.Self.FormerDNS, a)) {
		e.policy, e.isResolver = policy.Resolver(a), true
		return e
	}

	name, _ := schema.ParseName(e.Pod) // no pod has the zero name
	if pod := lists.Search(c.Pods, name); pod != nil {
		e.policy.Pod, e.inSubnet = pod, true
	} else if e.Node == p.Inputs.Node {
		e.inSubnet = view.Owns(slices.Concat(p.Result.View.Self.Subnets, p.Result.View.Self.Lost), a) && !p.Hop(a).Local
	}
	return e
}

// answer applies the documents to a question.
func (p Tracer) answer(rules *policy.Rules, q policyQuestion) api.PolicyCheck {
	out := api.PolicyCheck{
		Direction: q.direction.String(), End: q.own.PacketEnd, Verdict: verdictAllowed, FromDocuments: q.own.Node != p.Inputs.Node,
	}
	denied, words := verdictDenied, "denied"
	if p.Inputs.Revision.Config.PolicyMode() == schema.PolicyAudit {
		denied, words = verdictAudited, "would be denied"
	}

	pod := q.own.policy.Pod
	if (pod == nil || pod.LabelsPending) && rules.Closes(q.direction) {
		out.Verdict, out.Message = denied, words+": an address is closed until the labels of its pod are known"
		out.Remedy = "check with `poplin status pods` that the container runs and is a pod, and the problems in `poplin status`"
		return out
	}

	var isolating []*schema.NetworkPolicy
	if pod != nil {
		isolating = rules.Isolating(q.direction, pod)
	}
	if len(isolating) == 0 {
		out.Message = "allowed: no policy isolates it"
		return out
	}

	var others policy.Ports
	for _, g := range rules.Grants(q.direction, pod, q.peer.policy) {
		others = others.Union(g.Ports)
		if g.Ports.Contains(q.protocol, q.port) {
			out.Policies = append(out.Policies, round.PolicyReference(p.Snapshot, g.Policy, g.Rule.Place))
		}
	}
	if len(out.Policies) > 0 {
		out.Message = "allowed by " + referencesText(out.Policies)
		return out
	}

	for _, isolator := range isolating {
		out.Policies = append(out.Policies, round.PolicyReference(p.Snapshot, isolator, isolator.Place))
	}
	out.Verdict = denied
	out.Message = fmt.Sprintf("%s: isolated by %s; %s", words, referencesText(out.Policies), q.lack(others))
	out.Remedy = q.remedy(p.Query.To.Protocol)
	return out
}

func (q policyQuestion) peerText() string {
	if q.direction == policy.Egress {
		return "to " + q.peer.String()
	}
	return "from " + q.peer.String()
}

// lack says what the rules do not allow. others are the ports that they allow with the peer.
func (q policyQuestion) lack(others policy.Ports) string {
	if len(others) == 0 {
		return "no rule allows connections " + q.peerText()
	}

	// The question may be about the same number with another protocol, so TCP is not implied.
	ports := make([]string, len(others))
	for i, r := range others {
		ports[i] = r.String()
		if r.Protocol == schema.TCP {
			ports[i] += "/tcp"
		}
	}
	return fmt.Sprintf("connections %s are allowed only on port %s", q.peerText(), strings.Join(ports, ","))
}

func (q policyQuestion) remedy(protocol string) string {
	if q.hidesClient {
		return "keep the client's address: connect to the node of the pod, and set externalTrafficPolicy: Local in the Service"
	}

	port := fmt.Sprintf("port %d/%s", q.port, strings.ToUpper(protocol))
	if q.port == 0 {
		port = "no ports, because only such a rule allows ICMP"
	}

	peer := "an ipBlock that contains " + q.peer.Address.String()
	switch pod := q.peer.policy.Pod; {
	case q.peer.isResolver && q.port == 53:
		peer = "a namespaceSelector for " + schema.NamespaceNameLabel + "=kube-system and a podSelector for k8s-app=kube-dns in one entry"
		port = "port 53 of UDP and TCP"
	case q.peer.isResolver, pod == nil:
	case pod.Namespace != q.own.policy.Pod.Namespace:
		peer = fmt.Sprintf("a namespaceSelector for %s=%s and a podSelector for %s in one entry",
			schema.NamespaceNameLabel, pod.Namespace, q.peer.Pod)
	default:
		peer = "a podSelector for " + q.peer.Pod
	}
	return fmt.Sprintf("to allow it, add an %s rule with %s, and %s", q.direction, peer, port)
}

func referencesText(list []api.PolicyReference) string {
	names := make([]string, len(list))
	for i, r := range list {
		names[i] = fmt.Sprintf("%s/%s (%s)", r.Namespace, r.Name, schema.Place{File: r.Origin.File, Line: r.Origin.Line})
	}
	return record.JoinNames(names)
}

// deniedInKernel reports whether the rules of this node count the packet as a denial.
func deniedInKernel(w ruleset.Path, d policy.Direction) bool {
	if d == policy.Egress {
		return looksUp(w, object.EgressSets.Denials)
	}
	return looksUp(w, object.IngressSets.Denials)
}

func droppedByPolicy(w ruleset.Path) bool {
	return w.Outcome == ruleset.Dropped && looksUp(w, object.SetEnforced)
}

func looksUp(w ruleset.Path, set object.SetName) bool {
	return slices.ContainsFunc(w.Steps, func(s ruleset.Step) bool {
		return slices.ContainsFunc(s.Found, func(f ruleset.Found) bool { return f.Element.Set == set })
	})
}

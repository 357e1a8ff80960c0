package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// The values of api.PolicyCheck.Verdict.
const (
	verdictAllowed = "allowed"
	verdictDenied  = "denied"
	verdictAudited = "audited"
)

// waysOf returns the ways of an arrival that a path of the kernel stands for. isOwn says that they end at the path's destination.
// Otherwise they are all ways: the path ends before it has an endpoint, or another node or a proxy chooses that.
func (p Tracer) waysOf(a arrival, w ruleset.Path) (ways reach.Answer, isOwn bool) {
	to := p.Result.Outside.Forwards.Destination(a.Protocol, w.Destination)
	end := p.addressOwner(to.Addr())

	endsThere := func(way reach.Way) bool {
		s := way.Server
		isOwner := s.Address == to.Addr() || end.Pod != "" && s.Pod.String() == end.Pod || end.Pod == "" && s.Node != "" && s.Node == end.Node
		return isOwner && s.Port == to.Port()
	}
	if ways = lists.Filter(a.ways, endsThere); len(ways) > 0 {
		return ways, true
	}

	goesThere := func(way reach.Way) bool {
		return slices.ContainsFunc(hopsOf(way), func(h reach.Hop) bool { return h.Destination == w.Destination && h != a.Hop })
	}
	if ways = lists.Filter(a.ways, goesThere); len(ways) > 0 {
		return ways, false
	}
	return a.ways, false
}

// applyPolicies adds to a path what NetworkPolicy says at both ends. It returns notes about it.
func (p Tracer) applyPolicies(a arrival, w ruleset.Path, out *api.PacketPath) (notes []string) {
	ways, isOwn := p.waysOf(a, w)
	if !passes(w.Outcome) && !droppedByPolicy(w) {
		return nil
	}

	isStopped := false
	for _, r := range rulingsOf(ways) {
		check := p.policyCheck(r, w.Source)
		isOnPath := isOwn && check.End.Address == w.Destination.Addr() || check.End.Address == a.Source
		if slices.ContainsFunc(out.Policies, func(c api.PolicyCheck) bool { return reflect.DeepEqual(c, check) }) {
			continue
		}

		out.Policies = append(out.Policies, check)
		notes = append(notes, p.peerNotes(check.End.Node)...)
		if !isOnPath || isStopped {
			continue
		}

		inKernel := !check.FromDocuments && deniedInKernel(w, r.Direction)
		if !check.FromDocuments && r.Verdict != api.Unknown && inKernel != (check.Verdict != verdictAllowed) {
			notes = append(notes, fmt.Sprintf("the kernel and the documents disagree about %s of %s; see `poplin status`", r.Direction, r.Pod))
		}

		cause := fmt.Sprintf("NetworkPolicy (%s of %s)", r.Direction, r.Pod)
		switch {
		case check.Verdict == verdictAudited:
			out.Reason = cmp.Or(out.Reason, "would be denied by "+cause)
		case check.Verdict == verdictAllowed:
		case check.FromDocuments:
			out.Reason = cmp.Or(out.Reason, fmt.Sprintf("%s drops it: denied by %s", check.End.Node, cause))
		case inKernel:
			out.Reason, isStopped = "by "+cause, true
		}
	}

	end := w.Destination.Addr()
	if deniedInKernel(w, policy.Egress) {
		end = a.Source
	}
	if droppedByPolicy(w) && !isStopped && p.addressOwner(end).Pod == "" {
		out.Reason += fmt.Sprintf(": %s is closed until the labels of its pod are known; see `poplin status pods`", end)
	}
	return notes
}

func rulingsOf(ways reach.Answer) (out []reach.PolicyRuling) {
	for _, w := range ways {
		if w.Trail != nil {
			out = append(out, w.Trail.Policies...)
		}
	}
	return out
}

// policyCheck converts a ruling. Its pod gets its address in the family of another address.
func (p Tracer) policyCheck(r reach.PolicyRuling, like netip.Addr) api.PolicyCheck {
	pod := lists.First(p.allPods(), func(pod nodePod) bool { return pod.Namespace == r.Pod.Namespace && pod.Name == r.Pod.Name })
	address := lists.First(pod.Addresses, func(a netip.Addr) bool { return a.Is4() == like.Is4() })

	out := api.PolicyCheck{
		Direction: r.Direction.String(), End: api.PacketEnd{Address: address, Pod: r.Pod.String(), Node: pod.node},
		Verdict: verdictAllowed, Message: "allowed: " + r.Reason, Remedy: r.Remedy, FromDocuments: pod.node != p.Inputs.Node,
	}
	for _, rule := range r.Rules {
		out.Policies = append(out.Policies, round.PolicyReference(p.Snapshot, rule.Policy, rule.Place))
	}

	switch {
	case r.Verdict != api.Fails:
	case p.Inputs.Revision.Config.PolicyMode() == schema.PolicyAudit:
		out.Verdict, out.Message = verdictAudited, "would be denied: "+r.Reason
	default:
		out.Verdict, out.Message = verdictDenied, "denied: "+r.Reason
	}
	return out
}

// applyVerdict says whether the connections of a path get through to their server. It returns a warning if this node does
// not do what the documents say.
func (p Tracer) applyVerdict(a arrival, w ruleset.Path, out *api.PacketPath) (warning string) {
	ways, _ := p.waysOf(a, w)
	expected := ways.Verdict()

	if passes(ruleset.Outcome(out.Outcome)) {
		if worst := ways.Worst(); expected == api.Fails && worst.Cause == reach.Firewall && endsWith(worst, a.Hop) {
			out.Verdict = api.Unknown
			return fmt.Sprintf("the firewall of %s passes packets that it drops by the documents; see `poplin status ports`", p.Inputs.Node)
		}

		out.Verdict = expected
		if reason, _ := ways.Worst().Reason(); expected == api.Fails || expected == api.Partly {
			out.Reason = cmp.Or(out.Reason, reason)
		}
		return ""
	}

	out.Verdict = api.Fails
	if expected == api.Fails {
		return ""
	}

	reason, _, _ := strings.Cut(out.Reason, "; to accept it")
	return fmt.Sprintf("%s stops packets that the documents do not (%s: %s)", p.Inputs.Node, out.Outcome, reason)
}

// endsWith reports whether a hop is the last of a way.
func endsWith(w reach.Way, h reach.Hop) bool {
	hops := hopsOf(w)
	return len(hops) > 0 && hops[len(hops)-1] == h
}

// peerNotes says why another node may not do what the documents say.
func (p Tracer) peerNotes(node string) []string {
	if peer := p.managedPeer(node); peer != nil && peer.Digest != p.Inputs.Revision.Digest {
		return []string{node + " follows another revision, so its policies may differ from these documents"}
	}
	return nil
}

func passes(o ruleset.Outcome) bool { return o == ruleset.Forwarded || o == ruleset.Delivered }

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

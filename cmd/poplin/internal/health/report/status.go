// Package report words a node's state for operators: its status, and the problems that follow from its last round. It is pure.
package report

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/lists"
)

// Status returns a node's status as known from its documents and its last round.
func Status(node string, docs revision.State, snap round.Snapshot) api.Status {
	s := BriefStatus(node, docs, snap, Summarize(snap))
	s.ServiceList = round.ServiceList(snap.Result.Services, snap.Result.Outside.LoadBalancerAddresses)
	return s
}

// Summary is the part of a status that takes long with many services. Only rounds change it.
type Summary struct {
	endpoints, endpointsReady int
	policies                  *api.PolicySummary
	problems                  []record.Problem
}

// Summarize reads all services and pods of a round.
func Summarize(snap round.Snapshot) Summary {
	out := Summary{policies: summarizePolicies(snap), problems: serviceProblems(snap)}
	for _, s := range snap.Result.Services {
		ready, total := s.Counts()
		out.endpoints += total
		out.endpointsReady += ready
	}
	return out
}

// BriefStatus is Status without ServiceList. Its cost does not depend on the number of working services.
func BriefStatus(node string, docs revision.State, snap round.Snapshot, summary Summary) api.Status {
	s := summary.Status(node, docs, snap)
	s.Problems = problems.SumUp(s.Problems)
	return s
}

// prependProblems puts problems before those that a status has.
func prependProblems(s *api.Status, first []record.Problem) {
	s.Problems = append(problems.WithSeverities(first), s.Problems...)
}

// Status is BriefStatus with the whole list of problems: one for each subject, and also the unsure ones.
func (summary Summary) Status(node string, docs revision.State, snap round.Snapshot) api.Status {
	s := api.Status{
		APIVersion: api.APIVersion, Kind: "Status", Node: node,
		Waiting: snap.Waiting, Updating: snap.Updating, Rejected: docs.Rejected, HeldBack: docs.Held,
		Source: api.Source{State: string(docs.Source.State), Target: docs.Source.Tree.Resolved, Problem: docs.Source.Problem, Polling: docs.Source.Polling},
		Drift:  snap.Drift, LastDrift: snap.LastDrift, LastApply: snap.LastApply, Applied: snap.Applied, Rounds: snap.Rounds,
		Dropped:  map[string]int{},
		Services: len(snap.Result.Services), Endpoints: summary.endpoints, EndpointsReady: summary.endpointsReady,
	}
	s.Source.Revision = docs.Source.Tree.Label()
	if docs.Current == nil {
		s.Ready, s.Waiting = true, docs.Waiting()
	} else {
		c := docs.Current.Config
		s.Cluster, s.Revision, s.Digest, s.Accepted, s.Ignored = c.Cluster.Meta.Name.Name, docs.Current.ID, docs.Current.Digest, &docs.Current.Accepted, c.Ignored
		s.Ready = snap.Rounds > 0
		s.OnProbation = docs.Current.Fallback != nil
		s.InSync = snap.SyncedDigest == docs.Current.Digest && docs.Held == nil
	}
	fillNode(&s, snap)
	fillMembers(&s, snap)
	s.Problems = problems.WithSeverities(append(collectProblems(docs, snap, s.Peers), summary.problems...))
	if summary.policies != nil {
		s.Policies = new(*summary.policies)
	}
	return s
}

func fillNode(s *api.Status, snap round.Snapshot) {
	result := snap.Result
	if snap.Inputs.Revision == nil {
		return
	}
	c := snap.Inputs.Revision.Config
	s.Underlay = api.Underlay{Link: result.Host.Underlay.Link, Addresses: result.Host.Underlay.Addresses, MTU: result.Host.Underlay.MTU}
	own := round.ConfiguredBackend(c.Cluster, s.Node)
	s.Overlay = api.Overlay{Backend: own.Kind, Port: own.Port, MTU: result.MTU, VTEP: vtepText(own)}
	s.Overlay.Former = lists.Map(result.View.Self.Former, record.Backend.String)
	for _, sub := range result.Subnets {
		out := api.Subnet{CIDRs: sub.Prefixes, Class: "claimed", Bridge: sub.Bridge, Pods: countPods(sub, result)}
		if sub.Pinned {
			out.Class, out.Origin = "pinned", sub.Place.String()
		}
		s.Subnets = append(s.Subnets, out)
	}
	s.Pods = round.LocalPods(snap)
}

func countPods(sub compile.Subnet, result round.Result) int {
	n := 0
	for _, addresses := range result.PodAddresses {
		if len(addresses) > 0 && slices.ContainsFunc(sub.Prefixes, func(p netip.Prefix) bool { return p.Contains(addresses[0]) }) {
			n++
		}
	}
	return n
}

func fillMembers(s *api.Status, snap round.Snapshot) {
	if snap.Inputs.Revision == nil {
		return
	}
	members := snap.Inputs.Members
	s.LedgerDigest = members.LedgerDigest
	for _, c := range members.Claims {
		s.Claims = append(s.Claims, api.Claim{Subnet: c.Prefix, Class: string(c.Stage), Epoch: uint64(c.Epoch)})
	}
	for reason, n := range members.Counters {
		s.Dropped["gossip "+reason] += int(n)
	}

	hasClaimed := make(map[string]bool, len(members.Owners))
	for _, owner := range members.Owners {
		hasClaimed[owner.Node] = true
	}

	peers := round.MergePeers(snap.Inputs.Revision.Config, s.Node, members)
	s.Peers = slices.Grow(s.Peers, len(peers))
	for _, p := range peers {
		out := api.Peer{
			Name: p.Name, State: string(p.State), Subnets: p.Subnets, Backend: p.Backend.Kind, VTEP: vtepText(compile.BackendOf(snap.Inputs.Revision.Config.Cluster, p)), MTU: p.MTU,
			Revision: p.Revision, Digest: p.Digest, Rejected: p.Rejected, Unapplied: p.Unapplied, Rollout: p.Rollout, Delivery: p.Delivery,
			External: round.IsExternal(snap.Inputs.Revision.Config, p.Name), Version: p.Release,
		}
		if len(p.Underlay) > 0 {
			out.Address = p.Underlay[0].String()
		}
		for _, pod := range p.Pods {
			out.Pods++
			if pod.Ready && out.State == "alive" {
				out.PodsReady++
			}
		}
		out.NeverJoined = p.State == record.Failed && !hasClaimed[p.Name]
		if m := members.Peer(p.Name); m != nil {
			out.NeverJoined = out.NeverJoined && m.ID == "" && m.LastSeen.IsZero()
			out.TCPOnly = m.TCPOnly
			if !m.LastSeen.IsZero() {
				out.Seen = &m.LastSeen
			}
		}
		if !members.Joined && out.Seen == nil && !out.External {
			out.State = "unknown"
		}
		if out.State == "alive" { // what a failed node has published is out of date
			out.Health, out.Broken = p.Health, p.Broken
			out.Health.Alerting = nil // only notifiers read it
		}
		s.Peers = append(s.Peers, out)
	}
}

// vtepText returns the MAC address of a backend's VXLAN device, or "".
func vtepText(b record.Backend) string {
	if b.MAC == [6]byte{} {
		return ""
	}
	return object.MAC(b.MAC).String()
}

// SummarizeApply summarizes what a round changed.
func SummarizeApply(r reconciler.Round, in round.Inputs) *api.Apply {
	if r.Verified {
		r.Plan = r.Done
	}
	s := r.Plan.Summary(r.Desired.State)
	out := &api.Apply{At: r.Started, Add: s.Add, Change: s.Change, Delete: s.Delete, Cause: string(r.Desired.Cause), Took: r.Took.String()}
	if in.Revision != nil {
		out.Revision = in.Revision.ID
	}
	if len(r.Plan) > 0 {
		out.Cause = string(r.Plan[0].Cause)
	}
	if r.Err != nil {
		out.Error = r.Err.Error()
	}
	return out
}

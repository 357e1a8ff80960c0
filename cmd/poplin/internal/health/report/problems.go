package report

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/text"
)

// collectProblems returns the problems of the documents and of the last round. Causes come
// before their effects.
func collectProblems(docs revision.State, snap round.Snapshot, peers []api.Peer) []record.Problem {
	return slices.Concat(unlistedNode(docs.Current, snap), tooOldPeers(peers), documentProblems(docs), roundProblems(snap.LastRound),
		snap.Inputs.Members.Problems, snap.Result.Problems,
		unsafeDocuments(docs), unenforcedPolicies(docs.Current), unknownKinds(docs.Current), unappliedDocuments(docs),
		failedPeers(peers, snap.Inputs.Members, silenceRemediesOf(docs.Current, snap.Inputs.Node)))
}

// serviceProblems returns the problems for which all services or pods have to be read.
func serviceProblems(snap round.Snapshot) []record.Problem {
	r := snap.Result
	return slices.Concat(podsOutsideSubnets(r.View.Peers), unreadyServices(snap), oversizedServices(r.Services),
		unannouncedAddresses(r.Outside.LoadBalancerAddresses), hiddenClients(snap.Inputs.Revision))
}

// documentProblems reports why the node does not follow or keep the newest documents.
func documentProblems(docs revision.State) []record.Problem {
	var out []record.Problem

	if r := docs.Rejected; r != nil {
		out = append(out, record.Problem{
			Code: "revision-rejected", Subject: "revision " + r.Revision,
			What:   fmt.Sprintf("revision %s is rejected: %s", r.Revision, r.Diagnostics.FirstError()),
			Remedy: "correct the documents; `poplin validate DIR` shows all errors; until then, no node or client that it removes is revoked",
		})
	}
	if h := docs.Held; h != nil {
		remedy := text.Command("poplin ack -- %s", h.Revision)
		if h.ByHost {
			remedy = fmt.Sprintf("correct the documents or the host; `%s` applies the revision anyway, which may cut the host off", remedy)
		} else {
			remedy += "  # only if you mean the change; otherwise correct the documents"
		}
		if h.Since != "" {
			remedy = "the change is in revision " + h.Since + ": revert that, or " + remedy
		}

		what := fmt.Sprintf("revision %s is held back: %s", h.Revision, h.Reason)
		if docs.RevokesClients {
			what += "; the clients that it removes are revoked already"
		}
		if len(docs.Unrevoked) > 0 {
			what += "; not revoked yet: " + record.JoinNames(docs.Unrevoked)
		}
		out = append(out, record.Problem{
			Code: "revision-held-back", Subject: "revision " + h.Revision,
			What:   what,
			Remedy: remedy,
		})
	}

	if docs.Source.Problem != "" {
		remedy := "check the program that writes the directory; meanwhile, the node keeps its last valid revision"
		if docs.Current == nil {
			remedy = "copy the documents to this host, or create a cluster with `poplin init`"
		}
		out = append(out, record.Problem{
			Code: "documents-unreadable", Subject: "documents", Critical: docs.Current == nil || docs.Source.State != source.StateWaiting,
			What: "documents: " + docs.Source.Problem, Remedy: remedy,
		})
	}
	if docs.Problem != "" {
		p := record.Problem{Code: "state-unsaved", Subject: "host", What: docs.Problem, Remedy: "free space in the state directory"}
		if docs.Current == nil { // nothing was to be saved, so the copy could not be restored
			p.Subject = "documents"
			p.Remedy = "give this host valid documents, which then replace the copy"
		}
		out = append(out, p)
	}
	return out
}

// unsafeDocuments reports the errors with which the node runs a revision.
func unsafeDocuments(docs revision.State) []record.Problem {
	unsafe := docs.Source.Tree.Unsafe
	if r := docs.Current; r != nil {
		unsafe = slices.Concat(r.Config.Unsafe, unsafe)
	}
	if len(unsafe) == 0 {
		return nil
	}

	what := unsafe[0].WithoutSeverity()
	if more := unsafe.Errors() - 1; more > 0 {
		what += fmt.Sprintf(" (and %s)", schema.Plural(more, "more error"))
	}
	return []record.Problem{{
		Code: "documents-unsafe", Subject: "documents", What: what,
		Remedy: "correct the documents; `poplin validate DIR` shows all errors; meanwhile, other commits still apply",
	}}
}

// unenforcedPolicies reports NetworkPolicy documents that restrict nothing. r may be nil.
func unenforcedPolicies(r *revision.Revision) []record.Problem {
	if r == nil || r.Config.Unenforced == 0 {
		return nil
	}

	mode := r.Config.PolicyMode()
	next := "set it to audit, and later to enforce"
	if mode == schema.PolicyAudit {
		next = "check the denials in `poplin status policies`, then set it to enforce"
	}

	return []record.Problem{{
		Code: "policies-not-enforced", Subject: "documents",
		What: fmt.Sprintf("spec.networkPolicy of the Cluster is %s, so nothing is restricted by %s",
			mode, schema.Plural(r.Config.Unenforced, "NetworkPolicy document")),
		Remedy: next + "; or add NetworkPolicy to spec.ignoreKinds",
	}}
}

// unknownKinds reports documents that may be those of a newer release. r may be nil.
func unknownKinds(r *revision.Revision) []record.Problem {
	if r == nil || len(r.Config.UnknownKinds) == 0 {
		return nil
	}

	return []record.Problem{{
		Code: "kinds-unknown", Subject: "documents",
		What:   "documents are ignored, because this release does not know their kind: " + strings.Join(r.Config.UnknownKinds, ", "),
		Remedy: "upgrade Poplin on this node, correct the kind, or add it to spec.ignoreKinds",
	}}
}

// unappliedDocuments reports the documents and files that a valid revision leaves out.
func unappliedDocuments(docs revision.State) []record.Problem {
	var out []record.Problem
	add := func(code record.ProblemCode, findings []string) {
		if len(findings) == 0 {
			return
		}

		what := findings[0]
		if len(findings) > 1 {
			what += fmt.Sprintf(" (and %d more)", len(findings)-1)
		}
		out = append(out, record.Problem{
			Code: code, Subject: "documents", What: what, Remedy: "correct the files; `poplin validate DIR` shows all warnings",
		})
	}

	if r := docs.Current; r != nil {
		add("list-ignored", r.Config.ListErrors)
		add("documents-not-applied", r.Config.Unapplied)
	}

	var files []string
	for _, d := range docs.Source.Tree.Warnings {
		files = append(files, d.WithoutSeverity())
	}
	add("file-ignored", files)

	return out
}

const retryRemedy = "the daemon retries; `poplin plan` shows the pending changes"

// roundProblems reports the objects that a round could not apply. What follows from a failure
// is counted, not listed.
func roundProblems(r reconciler.Round) []record.Problem {
	var out []record.Problem
	if r.Err != nil && len(r.Failures) == 0 {
		out = append(out, record.Problem{
			Code: "update-failed", Subject: "host", What: "the last update failed: " + round.FirstLines(r.Err), Remedy: retryRemedy,
		})
	}

	for _, c := range r.Conflicts {
		p := ConflictProblem(c, r.Pending)
		p.What = "conflict: " + p.What
		out = append(out, p)
	}

	for _, f := range mergeFailures(r.Failures) {
		if slices.ContainsFunc(r.Conflicts, func(c reconciler.Conflict) bool { return c.Key == f.Op.Object().Key() }) {
			continue // the round that finds a conflict has it in both lists
		}

		p := record.Problem{Code: "apply-failed", Subject: cmp.Or(f.Op.Group, "host"), Remedy: retryRemedy}
		if conflict, ok := errors.AsType[*reconciler.ConflictError](f.Err); ok {
			p = ConflictProblem(conflict.Conflict, r.Pending)
		}

		change := fmt.Sprintf("%s %s", f.Op.Verb, f.Op.Object().Key())
		if len(f.Skipped) > 0 {
			change += fmt.Sprintf(" (and %s)", schema.Plural(len(f.Skipped), "more change"))
		}
		p.What = fmt.Sprintf("%s: cannot %s: %s", p.Subject, change, round.FirstLines(f.Err))
		out = append(out, p)
	}
	return out
}

func ConflictProblem(c reconciler.Conflict, plan reconciler.Plan) record.Problem {
	p := record.Problem{Code: "conflict", Subject: "host", What: c.What, Remedy: c.Remedy}
	if i := slices.IndexFunc(plan, func(op reconciler.Op) bool { return op.Object().Key() == c.Key }); i >= 0 {
		p.Subject = cmp.Or(plan[i].Group, p.Subject)
	}
	return p
}

// mergeFailures joins the failures that have the same kind of object and the same error, such as
// all routes through a link that is down. Conflicts stay apart, because each has its own remedy.
func mergeFailures(all []reconciler.Failure) []reconciler.Failure {
	var out []reconciler.Failure
	for _, f := range all {
		i := slices.IndexFunc(out, func(o reconciler.Failure) bool {
			return o.Op.Object().Kind() == f.Op.Object().Kind() && o.Err.Error() == f.Err.Error()
		})
		if i < 0 || errors.As(f.Err, new(*reconciler.ConflictError)) {
			f.Skipped = slices.Clone(f.Skipped)
			out = append(out, f)
		} else {
			out[i].Skipped = append(append(out[i].Skipped, f.Op), f.Skipped...)
		}
	}
	return out
}

// failedPeers reports nodes that have failed. A node cannot tell their failure from that of its
// own network. It takes the blame unless it is with the majority of the nodes that own a subnet,
// so that one side of every partition has a critical problem. External nodes are on no side,
// because they never count as failed. Nor are those that have never joined, unless this node has
// heard of nobody, and several others own subnets: it may then be the new one itself.
func failedPeers(peers []api.Peer, members peerlist.Snapshot, remedies silenceRemedies) (out []record.Problem) {
	var failed, unheard []string
	lead := 1 // of the nodes on this side
	for _, p := range peers {
		switch weight := min(len(p.Subnets), 1); {
		case p.NeverJoined:
			if weight > 0 {
				unheard = append(unheard, p.Name)
			}
			out = append(out, record.Problem{
				Code: "peer-not-joined", Subject: "node " + p.Name,
				What:   "node " + p.Name + " has not joined yet, as far as this node knows",
				Remedy: remedies.notJoined,
			})
		case p.State == string(record.Failed):
			failed = append(failed, p.Name)
			lead -= weight
			out = append(out, failedPeer(p.Name, members.Peer(p.Name), remedies.failed))
		case !p.External:
			lead += weight
		}
	}

	hasJoined := func(p api.Peer) bool { return !p.NeverJoined && !p.External }
	if len(unheard) > 1 && !slices.ContainsFunc(peers, hasJoined) {
		failed = unheard
	} else if lead > 0 {
		return out
	}
	return append(out, record.Problem{
		Code: "cut-off", Subject: "peers",
		What:   "no answer from " + record.JoinNames(failed) + ": services do not use endpoints there, and this node may be cut off",
		Remedy: remedies.cutOff,
	})
}

func failedPeer(name string, member *peerlist.Peer, remedy string) record.Problem {
	what := "does not answer: services do not use its endpoints"
	if member != nil && member.Leaving {
		what = "was shut down, and has not come back"
	}

	return record.Problem{
		Code: "peer-failed", Subject: "node " + name, What: "node " + name + " " + what,
		Remedy: remedy,
	}
}

// maxUnsure keeps thousands of idle services from costing time each second.
const maxUnsure = 500

// unreadyServices reports the services that are down, with their URLs. It is unsure of those that this node has
// never seen with an endpoint: they may be new, or the node is.
func unreadyServices(snap round.Snapshot) (out []record.Problem) {
	urls := map[schema.Name][]string{}
	if r := snap.Inputs.Revision; r != nil {
		for _, route := range r.Config.Routes {
			urls[route.Backend.Service] = append(urls[route.Backend.Service], route.URL())
		}
	}

	for _, s := range snap.Result.Services {
		_, total := s.Counts()
		name := s.Document.Meta.Name
		isUnsteady := round.IsUnsteady(snap, name)
		isDown := isUnsteady || round.IsDown(snap, s)
		if (!isDown && (total > 0 || len(out) >= maxUnsure)) || s.Document.Type == schema.ExternalName {
			continue
		}

		effect := "connections are refused"
		switch {
		case !isUnsteady && slices.ContainsFunc(s.Frontends, func(f services.Frontend) bool { return len(f.Endpoints) > 0 }):
			effect = "connections wait for a node that may only be paused"
		case len(urls[name]) > 0:
			effect = "visitors of " + record.JoinNames(urls[name]) + " get 503"
		case s.Document.Headless:
			effect = "DNS gives no address"
		}

		cause := "its pods or containers have stopped, or it no longer selects them"
		switch {
		case len(s.Document.Selector) == 0 && total > 0:
			cause = "its servers fail their probes, or their EndpointSlices say that they are not ready"
		case isUnsteady:
			cause = "its pods or containers stop or fail again within seconds"
		case total > 0:
			cause = "its pods or containers fail their checks, are stopping, or are on a node that is down or cut off"
		}

		out = append(out, record.Problem{
			Code: "no-endpoints", Subject: "service " + name.String(), Unsure: !isDown,
			What:   fmt.Sprintf("service %s has no ready endpoint: %s; %s", name, effect, cause),
			Remedy: text.Command("poplin explain service -- %s", name.String()),
		})
	}
	return out
}

// podsOutsideSubnets reports pods of other nodes that are not endpoints because
// their address is in no subnet of their node.
func podsOutsideSubnets(peers []record.Peer) []record.Problem {
	var out []record.Problem
	for _, p := range peers {
		i := slices.IndexFunc(p.Pods, func(pod record.Pod) bool { return round.AddressOutsideSubnets(pod, p.Subnets).IsValid() })
		if i >= 0 && p.State == record.Alive {
			out = append(out, record.Problem{
				Code: "peer-pods-outside-subnets", Subject: "peer " + p.Name,
				What: fmt.Sprintf("pods of %s are not endpoints: %s is in no subnet of that node",
					p.Name, round.AddressOutsideSubnets(p.Pods[i], p.Subnets)),
				Remedy: "run `poplin status` on " + p.Name + "; if it reports no problem, give it the revision that this node has",
			})
		}
	}
	return out
}

// oversizedServices reports services with more endpoints than can get
// connections.
func oversizedServices(all []*services.Service) []record.Problem {
	var out []record.Problem
	for _, s := range all {
		largest := 0
		for _, f := range s.Frontends {
			largest = max(largest, len(f.Endpoints), len(f.Local))
		}
		if largest > services.MaxSlots {
			out = append(out, record.Problem{
				Code: "service-too-large", Subject: "service " + s.Document.Meta.Name.String(),
				What: fmt.Sprintf("service %s has %d endpoints, of which only %d get connections",
					s.Document.Meta.Name, largest, services.MaxSlots),
				Remedy: "split the service",
			})
		}
	}
	return out
}

// unannouncedAddresses reports load-balancer addresses that no node can announce.
func unannouncedAddresses(balancers []services.LoadBalancerAddress) []record.Problem {
	first := slices.IndexFunc(balancers, func(b services.LoadBalancerAddress) bool { return b.Node == "" })
	if first < 0 {
		return nil
	}
	return []record.Problem{{
		Code: "address-unannounced", Subject: "address " + balancers[first].Address.String(),
		What: fmt.Sprintf("load-balancer addresses are not announced (the first is %s), because no node can announce them: "+
			"it must be alive, be at their site, own a subnet, reach an endpoint and not be drained", balancers[first].Address),
		Remedy: "remove spec.drain from a Node, or check the nodes with `poplin status peers`",
	}}
}

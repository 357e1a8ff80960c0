package report

import (
	"cmp"
	"fmt"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/text"
)

// AddRollout adds a rollout and its problems to a status that has its peers.
func AddRollout(s *api.Status, r *api.Rollout) {
	s.Rollout = r

	var peers []rollout.Peer
	isSplit := false
	for _, p := range s.Peers {
		isAlive := p.State == string(record.Alive) && !p.External
		peers = append(peers, rollout.Peer{Name: p.Name, Alive: isAlive, Verdict: p.Rollout})
		isSplit = isSplit || isAlive && p.Rollout.Network == r.Network && p.Digest != s.Digest && !p.Rollout.Phase.Applied()
	}

	problems := stoppedRollout(r, peers)
	s.InSync = s.InSync && r.Stopped == ""

	behind := rollout.Behind(rollout.Peer{Name: s.Node, Alive: true, Verdict: r.Verdict}, peers)
	if len(behind) > 0 && (isSplit || r.Phase.Settled()) {
		problems = append(problems, nodesBehind(behind))
	}

	prependProblems(s, problems)
}

func nodesBehind(behind []rollout.Peer) record.Problem {
	var names []string
	reason := ""
	for _, p := range behind {
		names = append(names, p.Name)
		reason = cmp.Or(reason, p.Verdict.Reason)
	}

	return record.Problem{
		Code: "nodes-behind", Subject: "peers",
		What:   "the nodes run different revisions; the newest is not applied on " + record.JoinNames(names) + ": " + reason,
		Remedy: "`poplin status` on " + names[0] + " says how to go on",
	}
}

// stoppedRollout sets r.Stopped, and returns the problem of a change that needs an operator. A change
// that this node holds back has a problem already.
func stoppedRollout(r *api.Rollout, peers []rollout.Peer) []record.Problem {
	var p record.Problem
	switch blocker := rollout.Blocker(r.Verdict, peers); {
	case r.Phase == record.PhaseFailed:
		r.Stopped = "rolled back: " + r.Reason
		p = record.Problem{
			Code: "revision-rolled-back",
			Remedy: fmt.Sprintf("revert %s; or remove the cause, and try again with `%s` on one node",
				r.Since, text.Command("poplin ack -- %s", r.Since)),
		}
	case blocker != nil:
		r.Stopped = "held back by " + blocker.Name + ": " + blocker.Verdict.Reason
		p = record.Problem{
			Code:   "revision-blocked",
			Remedy: fmt.Sprintf("revert %s, or do what `poplin status` on %s says", r.Since, blocker.Name),
		}
	case len(r.Awaited) > 0:
		r.Stopped = "missing on " + record.JoinNames(r.Awaited) + ", and all nodes must change the mesh together"
		p = record.Problem{
			Code: "revision-blocked",
			Remedy: fmt.Sprintf("bring this node and %s to the same revision, which `poplin status peers` shows. "+
				"Nobody waits for a node whose daemon is stopped", r.Awaited[0]),
		}
	default:
		return nil
	}

	p.Subject = "revision " + r.Since
	p.What = fmt.Sprintf("revision %s is %s; later commits wait", r.Since, r.Stopped)
	if len(r.PolicyChanges) == 0 {
		return []record.Problem{p}
	}

	return []record.Problem{p, {
		Code: "policy-rolled-back", Subject: "revision " + r.Revision,
		What:   "the former network policies still apply; not in force: " + record.JoinNames(r.PolicyChanges),
		Remedy: "revert only the change of the network in " + r.Since + "; changes of NetworkPolicy documents alone apply at once",
	}}
}

// longOutage is how long the source may be unreachable before that is critical.
const longOutage = 5 * time.Minute

// AddSync adds the status of `poplin sync` and its problems. agent may be nil.
func AddSync(s *api.Status, agent *syncstate.Status, now time.Time) {
	if s.Sync = agent; agent == nil {
		return
	}

	var problems []record.Problem
	delivery := syncstate.Delivery(agent, now)
	if r := delivery.Refused; r.Revision != "" {
		problems = append(problems, record.Problem{
			Code: "sync-refused", Subject: "revision " + r.Revision,
			What:   fmt.Sprintf("poplin sync refuses revision %s: %s", r.Revision, agent.Refused.Reason),
			Remedy: cmp.Or(agent.Refused.Remedy, "push a commit that corrects it"),
		})
	}

	switch {
	case syncstate.IsStale(agent, now):
		problems = append(problems, record.Problem{
			Code: "sync-stale", Subject: "documents", What: delivery.Failure,
			Remedy: "systemctl restart " + syncUnit,
		})
	case agent.Error != "":
		problems = append(problems, record.Problem{
			Code: "sync-failed", Subject: "documents", Critical: now.Sub(agent.Fetched) > longOutage, What: delivery.Failure,
			Remedy: "check the server and the way to it; `poplin sync now` tries again",
		})
	}

	for _, w := range agent.Warnings {
		// The file is untrusted, so it cannot name other problems.
		switch code := record.ProblemCode(w.Code); code {
		case "sync-incomplete", "sync-stray-files", "sync-unencrypted":
			problems = append(problems, record.Problem{Code: code, Subject: "documents", What: w.What, Remedy: w.Remedy})
		}
	}
	prependProblems(s, problems)
}

const syncUnit = "poplin-sync-agent"

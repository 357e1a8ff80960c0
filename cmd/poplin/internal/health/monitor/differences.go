package monitor

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/delivery"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// differenceGrace is how long nodes may run different documents without a reason. A push to one host after the other takes time.
const differenceGrace = 3 * time.Minute

// Differences reports the peers that keep running other documents than this node, although nothing stops a revision on
// either side. Files have not arrived on one of them, and the nodes cannot tell on which: revisions have no order.
type Differences struct {
	ConfigDir string
	Release   string
	Documents func() revision.State
	Verdict   func() record.Verdict
	Members   func() peerlist.Snapshot

	mu    sync.Mutex
	since map[string]time.Time // by peer
}

// Problems returns the warning, if there is one. The daemon calls it every second.
func (d *Differences) Problems(round.Snapshot) []record.Problem { return d.problemsAt(time.Now()) }

func (d *Differences) problemsAt(now time.Time) []record.Problem {
	own, peers := d.differing()

	d.mu.Lock()
	defer d.mu.Unlock()

	since := make(map[string]time.Time, len(peers))
	var lasting []record.Peer
	for _, p := range peers {
		began, ok := d.since[p.Name]
		if !ok {
			began = now
		}

		since[p.Name] = began
		if now.Sub(began) >= differenceGrace {
			lasting = append(lasting, p)
		}
	}
	d.since = since

	if len(lasting) == 0 {
		return nil
	}
	return []record.Problem{d.describe(own, lasting)}
}

// differing returns what this node runs, and the peers that run something else for no known reason.
func (d *Differences) differing() (own record.Info, peers []record.Peer) {
	docs := d.Documents()
	if docs.Current == nil || docs.Rejected != nil || docs.Held != nil || docs.Source.Problem != "" {
		return own, nil
	}

	own = record.Info{Revision: docs.Current.ID, Digest: docs.Current.Digest, Release: d.Release}
	for _, p := range d.Members().Peers {
		isCurrent := p.State == record.Alive && !p.Stopping && !p.Unverified
		if isCurrent && differs(own, p.Info) && !hasObstacle(p.Info) {
			peers = append(peers, p.Peer)
		}
	}
	if len(peers) == 0 {
		return own, nil
	}

	own.Rollout = d.Verdict()
	own.Delivery = syncstate.Delivery(delivery.Status(d.ConfigDir), time.Now())
	if hasObstacle(own) {
		return own, nil
	}
	return own, peers
}

// differs reports whether two nodes run different documents, and should not.
func differs(a, b record.Info) bool {
	branchA, _, hasBranchA := strings.Cut(a.Revision, "@")
	branchB, _, hasBranchB := strings.Cut(b.Revision, "@")

	switch {
	case b.Digest == "" || a.Digest == b.Digest:
		return false
	case a.Revision == b.Revision && a.Release != b.Release: // releases may select other files of one commit
		return false
	}
	return !hasBranchA || !hasBranchB || branchA == branchB // somebody has checked out another branch on purpose
}

// hasObstacle reports whether a node is still busy with a revision, or has a problem that says why it lacks one.
func hasObstacle(i record.Info) bool {
	isDeciding := i.Rollout.Phase != "" && !i.Rollout.Phase.Settled()
	isStopped := i.Rejected != nil || i.Delivery.Held != "" || i.Delivery.Refused.Revision != ""
	isCutOff := i.Delivery.Failure != "" || i.Health.Worst.Code == "documents-unreadable"

	return isDeciding || isStopped || isCutOff
}

func (d *Differences) describe(own record.Info, peers []record.Peer) record.Problem {
	var names []string
	for _, p := range peers {
		names = append(names, p.Name)
	}

	first := peers[0]
	revisions := fmt.Sprintf("this node has revision %s, and %s has %s", own.Revision, first.Name, first.Revision)
	if own.Revision == first.Revision {
		revisions = fmt.Sprintf("this node and %s both name their revision %s", first.Name, own.Revision)
	}

	remedy := "bring the newest documents to the host that lacks them: repeat the push, the rsync or the pull; " +
		"`poplin history` on each host says when its revision arrived"
	if agent := delivery.Status(d.ConfigDir); agent != nil {
		remedy = fmt.Sprintf("this node fetches from %s; `poplin status` on %s shows its source: "+
			"let both follow the same repository, branch and path, or copy the same commit there", agent.Source, first.Name)
	}

	return record.Problem{
		Code: "revisions-differ", Subject: "peers",
		What: fmt.Sprintf("the documents have differed from those on %s for over %.0f minutes: %s",
			record.JoinNames(names), differenceGrace.Minutes(), revisions),
		Remedy: remedy,
	}
}

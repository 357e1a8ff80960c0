package ui

import (
	"cmp"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
)

// stateLevels has the level of each state that is not Critical.
var stateLevels = map[progress.State]Level{progress.Running: Good, progress.OnProbation: Pending, progress.Unapplied: Pending}

// Revision has the live nodes on which a revision is in the same state.
type Revision struct {
	Revision string         `json:"revision"`
	Subject  string         `json:"subject"` // of the commit, if `poplin sync` on this node has fetched it
	State    progress.State `json:"state"`
	Level    Level          `json:"level"`
	Nodes    []string       `json:"nodes"`
}

// listRevisions returns which revision runs where, and after those the revisions that nodes do not follow.
func listRevisions(s api.Status) []Revision {
	var revisions []Revision
	for _, p := range append(livePeers(s), progress.Self(s, time.Now())) {
		for _, o := range progress.Of(p) {
			if o.Revision == "" {
				continue
			}

			i := slices.IndexFunc(revisions, func(r Revision) bool { return r.Revision == o.Revision && r.State == o.State })
			if i < 0 {
				i = len(revisions)
				level := cmp.Or(stateLevels[o.State], Critical)
				revisions = append(revisions, Revision{o.Revision, s.Sync.Subject(o.Revision), o.State, level, nil})
			}
			revisions[i].Nodes = append(revisions[i].Nodes, p.Name)
		}
	}

	for _, r := range revisions {
		slices.Sort(r.Nodes)
	}

	order := []Level{Good, Pending, Critical}
	slices.SortFunc(revisions, func(a, b Revision) int {
		return cmp.Or(
			slices.Index(order, a.Level)-slices.Index(order, b.Level),
			len(b.Nodes)-len(a.Nodes),
			cmp.Compare(a.Revision, b.Revision),
			cmp.Compare(a.State, b.State),
		)
	})
	return revisions
}

//gate:norace The package has no goroutines.

package plan

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/object"
)

// TestPlanConflicts checks that a plan reports only conflicts that block it.
// Such a plan omits endpoints of pods that may never be created.
func TestPlanConflicts(t *testing.T) {
	in := roundtest.Inputs(t, goldentest.RosterText+`---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {clusterIP: 10.96.0.20, selector: {app: web}, ports: [{port: 80}]}
`, peerlist.Snapshot{Joined: true})
	for name, c := range map[string]struct {
		key   reconciler.Key
		shown bool
	}{
		"a foreign bridge":    {object.Link{Name: compile.DefaultBridge}, true},
		"a foreign namespace": {object.Namespace{Name: "my_test"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			plan, err := Compute(Input{
				Subjects: subjects.Plans, Next: in, Compiler: compile.New(), Conflicts: []reconciler.Conflict{{Key: c.key, What: name}},
				Diff: func(result round.Result) reconciler.Plan { return reconciler.Diff(reconciler.State{}, result.State) },
			})
			if err != nil {
				t.Fatal(err)
			}
			endpoint := slices.ContainsFunc(plan.Operations, func(o api.Operation) bool { return strings.Contains(o.Key, " endpoints ") })
			if shown := len(plan.Conflicts) > 0; shown != c.shown || endpoint == c.shown {
				t.Errorf("conflict shown: %v, endpoint shown: %v", shown, endpoint)
			}
		})
	}
}

// TestPlanWithholdsDeletions checks that a node that has not joined plans no
// deletions, because it would not carry them out.
func TestPlanWithholdsDeletions(t *testing.T) {
	old := reconciler.NewState(&reconciler.Group{Name: "observed", Objects: []reconciler.Object{object.Namespace{Name: "default_old"}}})
	for _, joined := range []bool{false, true} {
		in := roundtest.Inputs(t, goldentest.RosterText, peerlist.Snapshot{Joined: joined})
		plan, err := Compute(Input{
			Subjects: subjects.Plans, Next: in, Compiler: compile.New(),
			Diff: func(result round.Result) reconciler.Plan { return reconciler.Diff(old, result.State) },
		})
		if err != nil {
			t.Fatal(err)
		}
		if withheld := plan.Withheld == 1 && plan.Waiting != "" && plan.Summary.Delete == 0; withheld == joined {
			t.Errorf("joined %t: %d withheld, waiting for %q, %+v", joined, plan.Withheld, plan.Waiting, plan.Summary)
		}
	}
}

// TestPlanChecksRevision checks that a plan says what a node does with a revision
// before it follows it.
func TestPlanChecksRevision(t *testing.T) {
	pods := ""
	for i := range 10 {
		pods += strings.ReplaceAll(goldentest.PodText, "name: web", fmt.Sprintf("name: web-%d", i))
	}
	current := roundtest.Inputs(t, goldentest.RosterText+pods, peerlist.Snapshot{Joined: true}).Revision
	plan := func(documents string) (api.Plan, error) {
		return Compute(Input{
			Subjects: subjects.Plans, Current: current,
			Next: roundtest.Inputs(t, documents, peerlist.Snapshot{Joined: true}), Compiler: compile.New(),
			Diff: func(result round.Result) reconciler.Plan { return reconciler.Diff(reconciler.State{}, result.State) },
		})
	}
	if p, err := plan(goldentest.RosterText); err != nil || p.HeldBack == "" {
		t.Errorf("many documents are removed: held back %q, %v", p.HeldBack, err)
	}
	var invalid *api.InvalidError
	if _, err := plan(strings.Replace(goldentest.RosterText, "name: c}", "name: other}", 1) + pods); !errors.As(err, &invalid) {
		t.Errorf("another cluster: %v", err)
	}
}

package daemon

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

// change is a case of testdata/changes.txtar.
type change struct {
	name          string
	before, after string // documents
}

// readChanges returns the changes, and the fields that need none.
func readChanges(t *testing.T) (changes []change, exempt []string) {
	text, err := os.ReadFile("testdata/changes.txtar")
	if err != nil {
		t.Fatal(err)
	}
	sections := map[string]string{}
	for _, f := range txtar.Parse(text).Files {
		sections[f.Name] = string(f.Data)
	}

	for line := range strings.Lines(sections["changes"]) {
		name, edits, _ := strings.Cut(strings.TrimSpace(line), ": ")
		c := change{name: name, before: sections["all.yaml"]}
		if first, rest, found := strings.Cut(edits, " THEN "); found {
			c.before, edits = edit(t, c.before, first), rest
		}
		c.after = edit(t, c.before, edits)
		changes = append(changes, c)
	}

	for line := range strings.Lines(sections["exempt"]) {
		field, _, _ := strings.Cut(line, ": ")
		exempt = append(exempt, field)
	}
	return changes, exempt
}

func edit(t *testing.T, documents, edits string) string {
	for e := range strings.SplitSeq(edits, " && ") {
		if word, isRemoval := strings.CutPrefix(e, "REMOVE "); isRemoval {
			hasWord := func(line string) bool { return strings.Contains(line, word) }
			documents = strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(documents)), hasWord), "")
		} else if item, isNew := strings.CutPrefix(e, "ADD "); isNew {
			documents += "- " + item + "\n"
		} else if was, will, _ := strings.Cut(e, " => "); strings.Contains(documents, was) {
			documents = strings.ReplaceAll(documents, was, will)
		} else {
			t.Fatalf("%q is not in the documents", was)
		}
	}
	return documents
}

func revisionOf(t *testing.T, documents string) *revision.Revision {
	return &revision.Revision{Config: goldentest.Config(t, documents)}
}

// startSimulation returns nodes that follow the documents. The first pod of each claimed subnet came
// last, so that the pods do not have the addresses that a node without a history would assign.
func startSimulation(t *testing.T, documents string) *simulation {
	s := newSimulation(t, "node-1", "node-2", "node-3")
	s.follow(revisionOf(t, edit(t, documents, "REMOVE {name: api")))
	s.follow(revisionOf(t, documents))
	return s
}

// TestWayBack checks that undoing a change restores the desired state and the claims of all nodes.
//
//gate:norace It simulates the nodes one after the other.
func TestWayBack(t *testing.T) {
	changes, _ := readChanges(t)
	for _, c := range changes {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := startSimulation(t, c.before)
			want := s.objects()
			before, after := revisionOf(t, c.before), revisionOf(t, c.after)

			for _, restart := range []bool{false, true} {
				s.follow(after)
				if restart {
					s.restart()
				}
				s.follow(before)
				if diff := cmp.Diff(want, s.objects()); diff != "" {
					t.Fatalf("after the revert; restart before it: %t\n%s", restart, diff)
				}
			}

			s.restart()
			s.follow(before)
			if diff := cmp.Diff(want, s.objects()); diff != "" {
				t.Errorf("after the revert and a restart:\n%s", diff)
			}
		})
	}
}

// property is a part of the JSON Schema.
type property struct {
	Properties map[string]property `json:"properties"`
	Class      string              `json:"x-class"` // set for fields without an effect
}

func (p property) fields(path string) []string {
	if p.Class != "" {
		return nil
	}
	if len(p.Properties) == 0 {
		return []string{path}
	}

	var out []string
	for name, child := range p.Properties {
		out = append(out, child.fields(path+"."+name)...)
	}
	return out
}

// TestEveryFieldHasAWayBack checks that TestWayBack changes each field of the documents that describe the network.
func TestEveryFieldHasAWayBack(t *testing.T) {
	var root struct {
		Kinds map[string]property `json:"$defs"`
	}
	if err := json.Unmarshal(schema.Schema(), &root); err != nil {
		t.Fatal(err)
	}

	changes, exempt := readChanges(t)
	for _, kind := range []string{"Cluster", "Node", "Subnet"} {
		for _, field := range root.Kinds[kind].fields(kind) {
			isExempt := slices.ContainsFunc(exempt, func(e string) bool { return strings.HasPrefix(field+".", e+".") })
			hasCase := slices.ContainsFunc(changes, func(c change) bool { return strings.Fields(c.name)[0] == field })
			if !isExempt && !hasCase && !strings.HasSuffix(field, ".apiVersion") && !strings.HasSuffix(field, ".kind") {
				t.Errorf("testdata/changes.txtar has neither a change nor an exemption for %s", field)
			}
		}
	}
}

// TestNoReturnToAFreedAddress checks that a pod whose former address another pod has taken keeps
// its new one when that pod ends.
func TestNoReturnToAFreedAddress(t *testing.T) {
	const other = "ADD {apiVersion: v1, kind: Pod, metadata: {name: other}, spec: {nodeName: node-2}}"
	const pin = "{name: api-2} => {name: api-2, annotations: {poplin/ip: 10.244.2.50}}"
	changes, _ := readChanges(t)
	documents := changes[0].before

	for _, away := range []string{"REMOVE api-2", pin} {
		s := startSimulation(t, documents)
		address := func() string {
			return s.nodes[1].result.PodAddresses[schema.Name{Namespace: "default", Name: "api-2"}][0].String()
		}
		first := address()

		s.follow(revisionOf(t, edit(t, documents, away+" && "+other)))
		s.follow(revisionOf(t, edit(t, documents, other)))
		second := address()

		s.follow(revisionOf(t, documents))
		if third := address(); second == first || third != second {
			t.Errorf("%s: the pod had %s, %s and %s", away, first, second, third)
		}
	}
}

// TestPlanNamesEverySetting checks that a plan has a line for each changed field of the Cluster.
func TestPlanNamesEverySetting(t *testing.T) {
	t.Parallel()
	changes, _ := readChanges(t)
	for _, c := range changes {
		field, isSetting := strings.CutPrefix(strings.Fields(c.name)[0], "Cluster.spec.")
		if !isSetting || field == "ignoreKinds" { // it only silences warnings
			continue
		}

		got := plan.Consequences(subjects.Plans, revisionOf(t, c.before).Config, revisionOf(t, c.after).Config, round.Result{},
			round.Result{})
		explains := func(c api.Consequence) bool {
			return c.Setting == field && c.Before != c.After && !strings.HasSuffix(c.What, ": ")
		}
		if !slices.ContainsFunc(got, explains) {
			t.Errorf("%s: got %+v", c.name, got)
		}
	}
}

package revision

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// TestSavedCopyWithInvalidProject starts with a copy that release 0.3.0 has accepted, because it ignored the kind.
func TestSavedCopyWithInvalidProject(t *testing.T) {
	tree := files(1)
	tree["project.yaml"] = "apiVersion: poplin/v1alpha1\nkind: Project\nmetadata: {name: shop}\nspec: {path: shop}\n"

	saved := source.Tree{Revision: "old"}
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		saved.Files = append(saved.Files, schema.File{Path: name, Content: []byte(tree[name])})
	}
	saved.Digest = source.Digest(saved.Files)

	s := newFixture(t)
	if err := durable.Save(s.state, durable.Documents, saved); err != nil {
		t.Fatal(err)
	}
	s.restart()
	s.push("old", tree)
	s.wantRevisions("old", "", "")

	if c := s.follower.Current().Config; len(c.UnknownKinds) > 0 || !strings.Contains(fmt.Sprint(c.Unapplied), "requires nodeName") {
		t.Errorf("unknown: %q, not applied: %q", c.UnknownKinds, c.Unapplied)
	}

	tree["project.yaml"] = strings.Replace(tree["project.yaml"], "path:", "nodeName: a, path:", 1)
	s.push("new", tree)
	if got := fmt.Sprint(s.follower.History()[0].Changes); got != "[{Project added 1 [default/shop]}]" {
		t.Error(got)
	}
}

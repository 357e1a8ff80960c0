package round

import (
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

func TestKeptFilesStayAsTheyAre(t *testing.T) {
	stateOf := func(objects ...reconciler.Object) reconciler.State {
		return reconciler.NewState(&reconciler.Group{Name: "files", Objects: objects})
	}
	file := func(path, content string) object.File { return object.File{Path: path, Mode: 0o644, Content: content} }

	observed := stateOf(file("/kept", "old"), file("/desired", "old"), file("/other", "old"))
	desired := withKeptFiles(stateOf(file("/desired", "new")), observed, []string{"/kept", "/desired", "/missing"})
	if err := desired.Check(); err != nil {
		t.Fatal(err)
	}

	if plan := reconciler.Diff(stateOf(file("/kept", "old"), file("/desired", "new")), desired); len(plan) > 0 {
		t.Errorf("the state differs by %v", plan)
	}
}

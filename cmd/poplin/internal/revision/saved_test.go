package revision

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// TestSavedTreeKeepsItsLayout compares the copy that is written file by file with the JSON of the whole tree.
func TestSavedTreeKeepsItsLayout(t *testing.T) {
	files := []schema.File{{Path: "a.yaml", Content: []byte("a: 1\n")}, {Path: `<"b">.yaml`, Content: []byte{}}, {Path: "c.json"}}
	for count := range len(files) + 1 {
		tree := source.Tree{Root: `/"files":[]`, Resolved: `\`, Files: files[:count], Revision: "v1", Branch: "main", Digest: "sha256:0"}
		want, _ := json.Marshal(tree)

		var got strings.Builder
		if n, err := savedTree(tree).WriteTo(&got); err != nil || got.String() != string(want) || n != int64(len(want)) {
			t.Errorf("%d bytes, %v:\n%s\nwant:\n%s", n, err, &got, want)
		}
	}
}

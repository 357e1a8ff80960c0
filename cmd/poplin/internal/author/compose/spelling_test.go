package compose

import (
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
)

// ignoringCase finds files with lower-case names by any spelling.
type ignoringCase struct{ files fs.FS }

func (f ignoringCase) Open(name string) (fs.File, error) { return f.files.Open(strings.ToLower(name)) }

func TestHasOtherCase(t *testing.T) {
	files := fstest.MapFS{"shop/compose.yaml": {}}

	for name, want := range map[string]bool{
		".": false, "shop": false, "shop/compose.yaml": false, "shop/missing": false, "/shop": false,
		"Shop": true, "Shop/compose.yaml": true, "shop/Compose.yaml": true,
	} {
		if got := hasOtherCase(ignoringCase{files}, name); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}

	files["SHOP/compose.yaml"] = &fstest.MapFile{}
	if hasOtherCase(files, "shop") {
		t.Error("a directory is refused because another one has a similar name")
	}
}

//gate:norace The package has no goroutines.

package jsonfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

type content struct {
	Version int    `json:"version"`
	Name    string `json:"name"`
}

func (c *content) Versions() (saved, newest int) { return c.Version, 2 }

func TestDecode(t *testing.T) {
	for text, want := range map[string]string{
		`{"version": 1}`:            "usable",
		`{"version": 2}`:            "usable",
		`{"version": 3}`:            "newer",
		`{"version": 3, "name": 7}`: "newer",
		`{"version": 2, "name": 7}`: "damaged",
		`{"vers`:                    "damaged",
		``:                          "damaged",
		`{}`:                        "unknown",
	} {
		err := Decode([]byte(text), new(content))
		_, isUnknown := errors.AsType[VersionError](err)

		got := "usable"
		switch {
		case IsNewer(err):
			got = "newer"
		case isUnknown:
			got = "unknown"
		case err != nil:
			got = "damaged"
		}

		if got != want {
			t.Errorf("%q is %s, want %s", text, got, want)
		}
	}
}

func TestSaveAndLoad(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new/state.json")

	got := content{Name: "default"}
	if isRead, err := Load(path, &got); isRead || err != nil || got.Name != "default" {
		t.Errorf("a missing file: %v, %v, %v", got, isRead, err)
	}

	want := content{2, "saved"}
	if err := Replace(path, want); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Replace without a directory: %v", err)
	}
	if err := Save(path, want); err != nil {
		t.Fatal(err)
	}
	if isRead, err := Load(path, &got); !isRead || err != nil || got != want {
		t.Errorf("a saved file: %v, %v, %v", got, isRead, err)
	}

	if isRead, err := Load(filepath.Dir(path), &got); isRead || err == nil {
		t.Errorf("a directory: %v, %v", isRead, err)
	}
}

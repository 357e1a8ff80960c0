package durable_test

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
)

const releases = "../../cmd/poplin/internal/compat/testdata"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// stateOf returns a copy of the state directory that a release has written.
func stateOf(t *testing.T, release string) string {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join(releases, release, "state"))))
	return dir
}

func contents(t *testing.T, dir string) map[string]string {
	out := map[string]string{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			var text []byte
			text, err = os.ReadFile(filepath.Join(dir, path))
			out[path] = string(text)
		}
		return err
	}))
	return out
}

// TestMigrateFirstLayout compares the result with what 0.1.0 wrote for the same cluster.
func TestMigrateFirstLayout(t *testing.T) {
	dir, untouched := stateOf(t, "first-layout"), stateOf(t, "first-layout")
	before, released := contents(t, dir), contents(t, stateOf(t, "0.1.0"))
	must(t, durable.Migrate(dir))
	after := contents(t, dir)

	token := regexp.MustCompile(`"[^"]*":?|\d+`)
	for name, text := range after {
		for _, value := range token.FindAllString(before[name], -1) {
			isMAC := strings.Count(value, ":") == 5 && len(value) == len(`"02:00:00:00:00:01"`) // becomes an array
			if !strings.HasSuffix(value, ":") && !isMAC && !strings.Contains(text, value) {
				t.Errorf("%s has lost %s", name, value)
			}
		}
		for _, key := range regexp.MustCompile(`"\w+":`).FindAllString(strings.ToLower(text), -1) {
			if !strings.Contains(strings.ToLower(released[name]), key) && key != `"direct":` {
				t.Errorf("%s has the key %s, which 0.1.0 does not write", name, key)
			}
		}

		// Commands that only read get the same without a migration.
		if name := durable.Name(name); name != durable.WireGuardKey {
			var data json.RawMessage
			must(t, durable.Load(untouched, name, &data))
			scratch := t.TempDir()
			must(t, durable.Save(scratch, name, data))
			if diff := cmp.Diff(text, contents(t, scratch)[string(name)]); diff != "" {
				t.Errorf("%s: %s", name, diff)
			}
		}
	}

	for name, added := range map[string]string{"node-id": `"generation":1`, "sysctls.json": `"bootID":`, "documents.json": `"kept.yaml"`} {
		if !strings.Contains(after[name], added) {
			t.Errorf("%s lacks %s", name, added)
		}
	}

	var ledger struct{ Records []record.Record }
	must(t, durable.Load(dir, durable.Ledger, &ledger))
	if r := ledger.Records[1]; r.Check() != nil || r.Unknown != "" || r.Backend.MAC == [6]byte{} || r.Rejected.Error == "" {
		t.Errorf("record of a peer: %+v", r)
	}

	// A migration that was interrupted has left some old files.
	for _, name := range []string{"generation", "pods.json", "revision/tree.tar"} {
		must(t, os.MkdirAll(filepath.Join(dir, "revision"), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(before[name]), 0o600))
	}
	must(t, durable.Migrate(dir))
	if diff := cmp.Diff(after, contents(t, dir)) + cmp.Diff(before, contents(t, untouched)); diff != "" {
		t.Error(diff)
	}
}

// TestReleasedStateOpens loads each file that a release has written, before and after a migration.
func TestReleasedStateOpens(t *testing.T) {
	states, err := filepath.Glob(filepath.Join(releases, "[0-9]*", "state"))
	if len(states) < 2 {
		t.Fatalf("found only %q: %v", states, err)
	}

	for _, state := range states {
		dir := stateOf(t, filepath.Base(filepath.Dir(state)))
		must(t, durable.Migrate(dir))

		for name := range contents(t, state) {
			name := durable.Name(name)
			if name != durable.Sysctls && !slices.Contains(durable.Names(), name) { // Names omits Sysctls
				t.Errorf("%s: %s is no longer a state file", state, name)
			}
			if name == durable.WireGuardKey {
				continue // not JSON
			}

			var before, after json.RawMessage
			must(t, durable.Load(state, name, &before))
			must(t, durable.Load(dir, name, &after))
			if len(before) == 0 || string(before) != string(after) {
				t.Errorf("%s: %s has %s, and after the migration %s", state, name, before, after)
			}
		}
	}
}

func TestMigrateKeepsDamagedFiles(t *testing.T) {
	for path, name := range map[string]durable.Name{"node-id": durable.Identity, "revision/tree.tar": durable.Documents} {
		dir := stateOf(t, "first-layout")
		must(t, os.Truncate(filepath.Join(dir, path), 50))
		must(t, durable.Migrate(dir))

		err := durable.Load(dir, name, new(json.RawMessage))
		if !errors.As(err, new(*durable.DamagedError)) || len(contents(t, dir)[path]) != 50 {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestNewerFileIsNeverReplaced(t *testing.T) {
	for name := range contents(t, stateOf(t, "0.1.0")) {
		name := durable.Name(name)
		if name == durable.WireGuardKey {
			continue // has no version
		}

		dir := stateOf(t, "first-layout")
		must(t, os.WriteFile(name.In(dir), []byte(`{"version":1000,"data":{}}`), 0o600))
		before := contents(t, dir)

		for _, err := range []error{
			durable.Migrate(dir), durable.Load(dir, name, &value{}), durable.Save(dir, name, 1), durable.SaveWithoutSync(dir, name, 1),
		} {
			if !errors.Is(err, durable.ErrNewer) || errors.As(err, new(*durable.DamagedError)) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if diff := cmp.Diff(before, contents(t, dir)); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

package archive

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"testing"
)

// fixtureFiles is the script that made the files of each part of a fixture.
const fixtureFiles = `echo one >one; chmod 640 one; mkdir sub; echo long >sub/$(printf %0200d 1)
	truncate -s 1M sparse; echo end >>sparse`

// fixtureLinks adds what only a volume of a fixture has.
const fixtureLinks = `; ln one two; ln -s /etc/passwd link; mkfifo fifo`

var fixtureParts = []Part{Directory, volume.Part(), State}

func makeFixtureFiles(t *testing.T, part Part) string {
	dir := t.TempDir()
	script := "umask 022; chmod 750 .; " + fixtureFiles
	if part == volume.Part() {
		script += fixtureLinks
	}

	shell(t, dir, script)
	return dir
}

// TestCompatibleLayoutHasFixture writes the fixture of a new version, and fails so that it gets committed.
func TestCompatibleLayoutHasFixture(t *testing.T) {
	name := fmt.Sprintf("testdata/version-%d.tar", version)
	if _, err := os.Stat(name); err == nil {
		return
	}

	var out bytes.Buffer
	w, err := NewWriter(&out, Manifest{Project: shop, ComposeName: "shop", Node: "alpha", Volumes: []Volume{volume}})
	must(t, err)
	for _, part := range fixtureParts {
		must(t, cmp.Or(w.KeepAlive(), w.Add(t.Context(), part, makeFixtureFiles(t, part))))
	}

	must(t, cmp.Or(w.Close(), os.WriteFile(name, out.Bytes(), 0o644)))
	t.Errorf("wrote %s; commit it", name)
}

// TestCompatibleArchives imports an archive of each version. Release 0.5.0 wrote that of version 1.
func TestCompatibleArchives(t *testing.T) {
	if os.Getuid() != 0 {
		wrapTar(t, `exec "$tar" "$@" --no-same-owner`) // the files belong to root
	}

	for v := 1; v <= version; v++ {
		content, err := os.ReadFile(fmt.Sprintf("testdata/version-%d.tar", v))
		must(t, err)
		r, err := NewReader(bytes.NewReader(content))
		must(t, err)

		if m := r.Manifest; m.Version != v || m.Project != shop || m.Node != "alpha" || len(m.Volumes) != 1 {
			t.Errorf("version %d has the manifest %+v", v, m)
		}

		for _, part := range fixtureParts {
			dir := t.TempDir()
			must(t, r.Extract(t.Context(), part, dir))

			const describe = `find . -printf '%p %y %m %n %l\n' | sort; cksum one sparse sub/*`
			if got, want := shell(t, dir, describe), shell(t, makeFixtureFiles(t, part), describe); got != want {
				t.Errorf("version %d, %s:\n%s\nwant:\n%s", v, part, got, want)
			}
		}
		must(t, r.Close())
	}
}

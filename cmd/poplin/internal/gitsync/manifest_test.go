package gitsync

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/source"
)

func TestManifestDescribesTheInstalledCommit(t *testing.T) {
	t.Parallel()
	o, keys := newSignedOrigin(t)
	signed := Settings{URL: o.dir, SSHSigners: keys + "/signers"}
	commit := o.commit("mkdir app; echo true >app/run; chmod +x app/run; ln -s run app/link", "-S"+keys+"/ada")

	tree, err := source.Read(o.dir)
	check(t, err)
	id := func(name string) string { return shell(t, o.dir, "git rev-parse HEAD:"+name) }
	want := deploy.Manifest{Version: 1, Commit: commit, Signed: true, Documents: tree.Digest, Files: map[string]deploy.File{
		"cluster.yaml": {ID: id("cluster.yaml"), Mode: 0o644},
		"app/run":      {ID: id("app/run"), Mode: 0o755},
		"app/link":     {ID: id("app/link"), Mode: fs.ModeSymlink, Target: "run"},
	}}

	a := start(t, Options{Settings: signed})
	path := filepath.Join(a.dir, deploy.ManifestFile)
	verify := func(when string) {
		t.Helper()
		a.settle()
		content, err := os.ReadFile(path)
		check(t, err)

		var got deploy.Manifest
		check(t, json.Unmarshal(content, &got))
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatalf("%s (-want +got):\n%s", when, diff)
		}
	}
	verify("at first")

	for _, url := range []string{o.dir + "/missing", o.dir} {
		a.stop()
		check(t, os.Remove(path))
		write(t, a.link()+"/app/stray", "data")
		a = start(t, Options{Settings: Settings{URL: url, SSHSigners: signed.SSHSigners}, Dir: a.dir})
		verify("after an upgrade with " + url)
	}

	unsigned := o.commit(":")
	a.refuses(unsigned, "sign")
	verify("after a refusal")

	a.stop()
	a = start(t, Options{Settings: o.settings(), Dir: a.dir})
	want.Commit = unsigned
	want.Signed = false
	verify("without signatures")

	a.stop()
	check(t, Purge(t.Context(), a.dir))
	if durable.HasEntry(path) {
		t.Error("a purge has left the manifest")
	}
}

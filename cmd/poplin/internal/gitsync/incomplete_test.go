package gitsync

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
)

const (
	// addSubmodule is a shell function that adds a submodule that is not checked out.
	addSubmodule = `submodule() { mkdir -p "$1"; git update-index --add --cacheinfo "160000,$(git rev-parse HEAD),$1"; }; `
	// writePointer is a shell function that writes a file as Git LFS commits it.
	writePointer = `pointer() { printf 'version https://git-lfs.github.com/spec/v1\noid sha256:%064d\nsize 9\n' 0 >"$1"; }; `
)

// warns checks that the status has one warning with each text, and no others.
func (r *running) warns(texts ...string) {
	r.t.Helper()
	got := r.status().Warnings
	if len(got) != len(texts) {
		r.t.Fatalf("warnings %+v, want %q", got, texts)
	}

	for i, w := range got {
		if w.Code != syncstate.Incomplete || !strings.Contains(w.What, texts[i]) || w.Remedy == "" || len(w.What) > 500 {
			r.t.Fatalf("warning %+v, want %q", w, texts[i])
		}
	}
}

func TestIncompleteRevisions(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.commit(addSubmodule + writePointer + "mkdir net; mv cluster.yaml net; submodule theme; pointer logo.png; ln -s nowhere gone")
	options := Options{Settings: Settings{URL: o.dir, Path: "net", NoSignatures: true}}
	a := start(t, options)
	a.warns()

	a.accepts(o.commit(addSubmodule + "submodule net/policies"))
	a.warns("1 submodule: policies")

	a.accepts(o.commit(writePointer + "pointer net/logo.png; ln -s policies/web net/web; ln -s cluster.yaml net/fine"))
	all := []string{"1 submodule: policies", "1 file: logo.png", "1 symbolic link: web"}
	a.warns(all...)
	a.accepts(o.head())
	a.warns(all...)

	a.stop()
	options.Dir = a.dir
	a = start(t, options)
	a.warns(all...)

	a.accepts(o.commit("git rm -q --cached net/policies; rm net/web; echo image >net/logo.png"))
	a.warns()

	a.accepts(o.commit(writePointer + `for n in $(seq 100); do pointer "net/$(printf %0200d $n)"; done`))
	a.warns("100 files: ")
}

func TestRefusalsOfIncompleteRevisions(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})

	a.refuses(o.commit(writePointer+"pointer web.yaml"), "Git LFS")
	a.refuses(o.commit(addSubmodule+"rm *.yaml; submodule all"), "1 submodule: all")
}

func TestLogsNewWarnings(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})
	for _, change := range []string{"ln -s nowhere gone", ":", "rm gone", "ln -s nowhere gone"} {
		a.accepts(o.commit(change))
		a.settle()
	}

	a.stop()
	if strings.Count(a.log.String(), "1 symbolic link: gone") != 2 {
		t.Errorf("want the warning twice in:\n%s", &a.log)
	}
}

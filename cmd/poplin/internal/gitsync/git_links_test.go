package gitsync

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/schema/source"
)

func TestLinksOutOfThePathAreReplaced(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.commit(`mkdir -p net common/deep; mv cluster.yaml net; echo one >common/deep/a; echo other >unrelated; echo b >b
		ln -s ../common net/common; ln -s common/deep/a hop; ln -s ../hop net/chain; ln -s cluster.yaml net/inner; ln -s common/../b net/up`)
	a := start(t, Options{Settings: Settings{URL: o.dir, Path: "net", NoSignatures: true}})

	has := func(shared string) {
		t.Helper()
		want := map[string]string{
			"cluster.yaml": clusterDocument, "common": "d---------", "common/deep": "d---------", "common/deep/a": shared, "chain": shared,
			"inner": "L---------cluster.yaml", "up": "b\n",
		}
		if diff := cmp.Diff(want, contents(t, a.link())); diff != "" {
			t.Fatal(diff)
		}
		a.warns()
	}
	has("one\n")

	a.accepts(o.commit("echo two >common/deep/a"))
	has("two\n")

	a.accepts(o.commit(addSubmodule + "submodule common/sub"))
	a.warns("1 submodule: common/sub")
}

func TestLinksAreBounded(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.commit("mkdir net; mv cluster.yaml net")
	a := start(t, Options{Settings: Settings{URL: o.dir, Path: "net", NoSignatures: true}})

	a.refuses(o.commit("ln -s .. net/bad"), "bad/net/bad: symbolic link to a folder above it")
	a.refuses(o.commit("ln -sfn ../loop net/bad; ln -s net/bad loop"), "leads back to itself")
	a.refuses(o.commit("rm net/bad; ln -s ../../outside.yaml net/bad.yaml"), "bad.yaml: symbolic link")

	// Each folder has two links to the one before it.
	const doubling = `mkdir 0; for n in $(seq 30); do mkdir $n; ln -s ../$((n-1)) $n/a; ln -s ../$((n-1)) $n/b; done; `
	a.refuses(o.commit(doubling+"rm net/bad.yaml; head -c 1000000 /dev/zero >0/big; ln -s ../9 net/bad"), "repeat more than 256 MiB")
	a.refuses(o.commit("ln -sfn ../30 net/bad"), "more than 200000 files")

	_, err := ReadCommit(t.Context(), filepath.Join(o.dir, ".git"), o.commit("ln -sfn ../loop net/bad"), "net")
	if !errors.Is(err, source.ErrRefused) {
		t.Errorf("ReadCommit of a loop: %v", err)
	}
}

// TestNestedLinksAreBounded has folders that each link to the next. The memory for their paths grows with the square of their number.
func TestNestedLinksAreBounded(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.commit(`mkdir net 0; mv cluster.yaml net; touch 0/end; for n in $(seq 40); do mkdir $n; ln -s ../$((n-1)) $n/a; done`)
	a := start(t, Options{Settings: Settings{URL: o.dir, Path: "net", NoSignatures: true}})

	a.accepts(o.commit("ln -s ../39 net/deep"))
	a.refuses(o.commit("ln -sfn ../40 net/deep"), "1/a is reached through 40 other links")
}

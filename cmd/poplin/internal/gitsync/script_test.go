package gitsync

import (
	"path/filepath"
	"testing"
)

// TestScriptKeepsStrays runs the script of examples/sync that removes former revisions.
func TestScriptKeepsStrays(t *testing.T) {
	t.Parallel()
	script, err := filepath.Abs("../../../../examples/sync/poplin-sync-switch")
	check(t, err)

	got := shell(t, shortDir(t), `mkdir bin; ln -s /bin/true bin/poplin; PATH=$PWD/bin:$PATH
		for n in 1 2 3 4; do
			mkdir -p 'new/a b/c'; echo $n | tee new/conf >'new/a b/c/page'
			sh '`+script+`' $n >&2
			[ $n != 1 ] || echo precious | tee current/conf >'current/a b/rows'
			touch -d 2001-01-01 revisions/*
		done
		ls revisions; ls kept | wc -l; cd kept/1.*; grep -r . | sort`)

	if want := "3\n4\n1\na b/rows:precious\nconf:precious"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

package gitsync

import (
	"context"
	"errors"
	"os"

	"github.com/poplin-net/poplin/schema/source"
)

// ReadCommit returns the documents that hosts get from a commit of a local repository. path is as Settings.Path.
// The error is source.ErrEmpty if the commit has no documents there.
func ReadCommit(ctx context.Context, gitDir, commit, path string) (source.Tree, error) {
	g := &gitSource{settings: Settings{Path: path}, dir: gitDir}
	r, err := g.list(ctx, commit)
	if errors.As(err, new(*RefusedError)) {
		return source.Tree{}, source.ErrEmpty
	}
	if err != nil {
		return source.Tree{}, err
	}

	dir, err := os.MkdirTemp("", "poplin-commit-")
	if err != nil {
		return source.Tree{}, err
	}
	defer os.RemoveAll(dir)

	s := store{dir: dir}
	if err := s.stage(ctx, r); err != nil {
		return source.Tree{}, err
	}

	tree, err := source.Read(s.staged.dir)
	tree.Revision, tree.Branch = commit, ""
	return tree, err
}

package gitsync

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/schema/source"
)

// ReadCommit returns the documents that hosts get from a commit of a local repository. path is as Settings.Path.
// The error is source.ErrEmpty if the commit has no documents there.
func ReadCommit(ctx context.Context, gitDir, commit, path string) (source.Tree, error) {
	g := &gitSource{settings: Settings{Path: path}, dir: gitDir}
	r, err := g.list(ctx, commit)
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		if r == nil { // the commit lacks the path
			return source.Tree{}, source.ErrEmpty
		}
		return source.Tree{}, fmt.Errorf("%w: %s", source.ErrRefused, refused.Reason)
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

// Export writes the files of a commit below a path into an empty directory, and replaces all symbolic links by their targets.
// It returns the submodules that it has left out. The error is a *RefusedError if the commit cannot be exported.
func Export(ctx context.Context, gitDir, commit, path, output string) (submodules []string, err error) {
	g := &gitSource{settings: Settings{Path: path}, dir: gitDir}
	whole, err := g.openCommit(ctx, commit)
	if err != nil {
		return nil, err
	}

	r := &revision{id: commit, sha256: whole.sha256}
	r.read = func(ctx context.Context, files []string, write writeFunc) error {
		return g.readBlobs(ctx, r, files, write)
	}
	if err := whole.fill(ctx, r, g.settings.subdirectory(), deploy.Flattened); err != nil {
		return nil, err
	}
	if len(r.files) == 0 {
		return nil, refuse(commit, "it has no files in "+g.settings.subdirectory(), "commit the documents")
	}
	if links := r.links(); len(links) > 0 {
		link := r.origins[links[0]]
		return nil, refuse(commit, fmt.Sprintf("%s: %v", link, deploy.CheckLink(whole, link)), "correct the link, or remove it")
	}
	if err := checkNames(r); err != nil {
		return nil, err
	}

	changes, err := (&checkout{dir: output}).prepare(ctx, r, output)
	if err != nil {
		return nil, err
	}
	defer changes.close()
	return r.submodules, changes.apply()
}

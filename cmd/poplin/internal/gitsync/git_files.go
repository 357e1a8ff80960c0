package gitsync

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/overlay/durable"
)

// list returns the files of a commit below the path. A symbolic link that leaves the path is replaced by its target.
func (g *gitSource) list(ctx context.Context, commit string) (*revision, error) {
	prefix := strings.TrimPrefix(g.settings.subdirectory()+"/", "./")
	r, err := g.listBelow(ctx, commit, prefix)
	if err != nil {
		return nil, err
	}
	if len(r.files)+len(r.submodules) == 0 && prefix != "" {
		return nil, refuseMissingPath(commit, g.settings)
	}
	if prefix == "" || len(r.links()) == 0 {
		return r, nil
	}

	whole, err := g.openCommit(ctx, commit)
	if err != nil {
		return nil, err
	}
	return r, whole.fill(ctx, r, g.settings.subdirectory(), deploy.Synced)
}

// listBelow returns the files of a commit whose paths start with a prefix, which is "" or ends with a slash.
func (g *gitSource) listBelow(ctx context.Context, commit, prefix string) (*revision, error) {
	c := g.git("--literal-pathspecs", "ls-tree", "-r", "-z", "--full-tree", commit, "--", "./"+prefix)
	listing, err := c.output(ctx)
	if err != nil {
		return nil, err
	}

	r := &revision{id: commit, name: commit, files: make(map[string]blob), sha256: len(commit) == 64}
	for entry := range strings.SplitSeq(listing, "\x00") {
		head, file, _ := strings.Cut(entry, "\t")
		if mode, id, ok := strings.Cut(head, " blob "); ok {
			r.files[strings.TrimPrefix(file, prefix)] = blob{id: id, isLink: mode == "120000", isExecutable: mode == "100755"}
		} else if strings.Contains(head, " commit ") {
			r.submodules = append(r.submodules, strings.TrimPrefix(file, prefix))
		}
	}

	r.read = func(ctx context.Context, files []string, write writeFunc) error {
		return g.readBlobs(ctx, r, files, write)
	}
	return r, nil
}

func (g *gitSource) fetchedEarlier(ctx context.Context, names []string) []*revision {
	if !durable.HasEntry(g.dir) {
		return nil
	}

	commits := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !isCommit(name) })
	commits = append(commits, tipRef)

	// A spare can have an older commit: release 0.2.0 did not update it, and a later agent may have been killed.
	if !durable.HasEntry(filepath.Join(filepath.Dir(g.dir), inventoryFile)) {
		recent, _ := g.git("rev-list", "--max-count=10", commits[0], "--").output(ctx)
		commits = append(commits, strings.Fields(recent)...)
	}

	var found []*revision
	for _, commit := range commits {
		if r, err := g.list(ctx, commit); err == nil {
			found = append(found, r)
		}
	}
	return found
}

// readBlobs streams files of a revision from one process. Unlike a checkout, it applies no attributes or filters.
func (g *gitSource) readBlobs(ctx context.Context, r *revision, files []string, write writeFunc) error {
	var ids strings.Builder
	for _, file := range files {
		ids.WriteString(r.files[file].id + "\n")
	}

	pipe, stdout := io.Pipe()
	c := g.git("cat-file", "--batch=%(objectsize)", "--buffer")
	c.stdin = strings.NewReader(ids.String())
	c.stdout = stdout

	var process sync.WaitGroup
	defer process.Wait()
	defer pipe.Close()
	process.Go(func() {
		_, err := c.run(ctx)
		stdout.CloseWithError(err)
	})

	batch := bufio.NewReader(pipe)
	for _, file := range files {
		content := &io.LimitedReader{R: batch}
		if _, err := fmt.Fscanf(batch, "%d\n", &content.N); err != nil {
			return fmt.Errorf("read %s from the clone: %w", file, err)
		}
		if err := write(file, content); err != nil {
			return err
		}
		if _, err := batch.Discard(1); err != nil || content.N > 0 {
			return fmt.Errorf("read %s from the clone: %w", file, io.ErrUnexpectedEOF)
		}
	}
	return nil
}

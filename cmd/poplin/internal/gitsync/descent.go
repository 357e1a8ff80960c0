package gitsync

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
)

const (
	notDescending = "it does not descend from "
	// shallowFile lists the commits of the clone that git treats as having no parents.
	shallowFile = "shallow"
)

// checkDescent refuses a tip that does not descend from the installed commit. The name of the directory
// behind the link is the only record of that commit, so the check also holds for a new clone.
func (g *gitSource) checkDescent(ctx context.Context, tip string, from position) error {
	if !isCommit(from.name) || from.name == tip || from.rewrite != "" && strings.HasPrefix(tip, from.rewrite) {
		return nil
	}

	// git exits with 128 if the clone lacks the installed commit, which is then no ancestor either.
	_, err := g.git("merge-base", "--is-ancestor", from.name, tip).run(ctx)
	if exitCode(err) <= 0 {
		return err
	}

	reason := notDescending + syncstate.Label(from.name)
	accept := "run `poplin sync now --accept-rewrite " + tip[:12] + "` on each host"
	boundary, err := os.ReadFile(filepath.Join(g.dir, shallowFile))
	if errors.Is(err, fs.ErrNotExist) {
		return refuse(tip, reason, "restore the branch, or "+accept)
	} else if err != nil {
		return err
	}

	parents, err := g.parentsAcross(ctx, tip, string(boundary))
	if err != nil || descends(parents, tip, from.name) {
		return err
	}
	g.deepen = true
	return refuse(tip, reason+" as far as this host can tell: the source is shallow", "give the source more history, or "+accept)
}

// parentsAcross returns the parents of each commit in a shallow clone, including those that git hides. Each commit
// of a source of depth 1 arrives without parents, although an earlier fetch may have brought them.
func (g *gitSource) parentsAcross(ctx context.Context, tip, boundary string) (map[string][]string, error) {
	c := g.git("rev-list", "--parents", "--ignore-missing", "--no-walk=unsorted", "--stdin")
	c.env = append(c.env, "GIT_SHALLOW_FILE="+os.DevNull)
	c.stdin = strings.NewReader(boundary)
	hidden, err := c.output(ctx)
	if err != nil {
		return nil, err
	}

	c = g.git("rev-list", "--parents", "--ignore-missing", "--stdin")
	c.stdin = strings.NewReader(strings.Join(append(strings.Fields(hidden), tip), "\n") + "\n")
	visible, err := c.output(ctx)
	if err != nil {
		return nil, err
	}

	parents := make(map[string][]string)
	for line := range strings.Lines(hidden + visible) {
		if commits := strings.Fields(line); len(commits) > 1 {
			parents[commits[0]] = commits[1:]
		}
	}
	return parents, nil
}

// descends reports whether the parents lead from a commit to an ancestor.
func descends(parents map[string][]string, commit, ancestor string) bool {
	visited := make(map[string]bool)
	for queue := []string{commit}; len(queue) > 0; queue = queue[1:] {
		next := queue[0]
		if slices.Contains(parents[next], ancestor) {
			return true
		}

		if !visited[next] {
			visited[next] = true
			queue = append(queue, parents[next]...)
		}
	}
	return false
}

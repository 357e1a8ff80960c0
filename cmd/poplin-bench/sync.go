//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/lab"
)

// byAgent is the only column of sync.
const byAgent = "poplin sync"

// syncNodes is the size of the cluster in which a commit spreads.
const syncNodes = 5

// sync measures the time from a signed commit in a local repository to the kernel: on several nodes,
// of which only one is told to fetch, and on a node with many services.
func (b *bench) sync(ctx context.Context, args []string) error {
	if len(args) > 0 {
		return errors.New("sync has no other columns")
	}

	s := b.scaled(size{1000, 10}, size{20, 2})

	b.report.columns = []string{byAgent}
	if err := b.syncOneFile(ctx, s); err != nil {
		return err
	}
	return b.syncCluster(ctx)
}

// syncOneFile measures commits that change one file. One row includes the transfer of the commit. For the
// other, the commit is in the clone already, and the fetch only finds that out.
func (b *bench) syncOneFile(ctx context.Context, s size) error {
	progress("%d services", s.services)
	origin, err := newRepository(ctx, filepath.Join(b.dir, "large"), s.documents(firstNode))
	if err != nil {
		return err
	}

	agent, err := b.startAgent(ctx, origin, "agent")
	if err != nil {
		return err
	}
	if err := b.follow(ctx, agent); err != nil {
		return err
	}
	defer agent.log.Close()

	for n := range 2 * b.rounds {
		if err := origin.commit(ctx, map[string]string{serviceFile(1): service(1, s.endpoints, n%250+1)}); err != nil {
			return err
		}

		row := fmt.Sprintf("%d services: from a pushed commit to the kernel (ms)", s.services)
		if n%2 == 1 {
			row = fmt.Sprintf("%d services: from a fetched commit to the kernel (ms)", s.services)
			if err := agent.prefetch(ctx, origin); err != nil {
				return err
			}
		}

		if err := b.timeFetch(ctx, row, []*follower{agent}); err != nil {
			return err
		}
	}
	return nil
}

// syncCluster measures how long a commit takes from `poplin sync now` on one node to all kernels.
func (b *bench) syncCluster(ctx context.Context) error {
	progress("%d nodes", syncNodes)
	documents := size{10, 1}.documents(firstNode)
	for i := 2; i <= syncNodes; i++ {
		documents["cluster.yaml"] += fmt.Sprintf(
			"---\n{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-%d}, spec: {addresses: [192.0.2.%[1]d]}}\n", i)
	}

	origin, err := newRepository(ctx, filepath.Join(b.dir, "small"), documents)
	if err != nil {
		return err
	}

	followers := make([]*follower, syncNodes)
	for i := range followers {
		if followers[i], err = b.startAgent(ctx, origin, fmt.Sprintf("agent-%d", i+1)); err != nil {
			return err
		}
	}
	if err := b.follow(ctx, followers...); err != nil {
		return err
	}
	for _, f := range followers {
		defer f.log.Close()
	}

	row := fmt.Sprintf("%d nodes: from `poplin sync now` on one to all kernels (ms)", syncNodes)
	for n := range b.rounds {
		if err := origin.commit(ctx, map[string]string{serviceFile(1): service(1, 1, n%250+1)}); err != nil {
			return err
		}
		if err := b.timeFetch(ctx, row, followers); err != nil {
			return err
		}
	}
	return nil
}

// timeFetch has the first follower fetch, and reports the time until the daemons of all have applied a revision.
func (b *bench) timeFetch(ctx context.Context, row string, followers []*follower) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	// Pushes are rare, so each should find the daemons and the agents idle.
	time.Sleep(b.while)

	start := time.Now()
	if err := followers[0].fetch(ctx); err != nil {
		return err
	}

	var longest time.Duration
	for _, f := range followers {
		applied, err := f.log.Applied(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", f.dir, err)
		}
		longest = max(longest, applied.At.Sub(start))
	}

	b.report.add(byAgent, row, float64(longest)/float64(time.Millisecond))
	return nil
}

// follower is an agent, with the daemon that reads its documents.
type follower struct {
	dir   string
	fetch func(context.Context) error
	log   *lab.Log
}

func (f *follower) documents() string { return filepath.Join(f.dir, "current") }

// prefetch brings the newest commit into the clone.
func (f *follower) prefetch(ctx context.Context, origin repository) error {
	clone := filepath.Join(f.dir, "repository.git")
	return call(ctx, clone, nil, "git", "--git-dir=.", "fetch", "--quiet", origin.work(), "main:refs/remotes/origin/tip")
}

// follow starts a cluster with a node for each follower.
func (b *bench) follow(ctx context.Context, followers ...*follower) error {
	c := b.newCluster()
	args := []string{"up", "--detach", "--no-servers", "--timeout", "10m", followers[0].documents()}
	for i, f := range followers {
		args = append(args, "--tree", fmt.Sprintf("node-%d=%s", i+1, f.documents()))
	}
	if _, err := c.lab(ctx, args...); err != nil {
		return err
	}

	directory, err := lab.OpenDirectory(c.name)
	for i := 0; i < len(followers) && err == nil; i++ {
		followers[i].log, err = lab.FollowLog(directory.Log(fmt.Sprintf("node-%d", i+1)))
	}
	return err
}

// startAgent runs an agent that fetches only on request and on hints, until ctx ends.
func (b *bench) startAgent(ctx context.Context, origin repository, name string) (*follower, error) {
	f := &follower{dir: filepath.Join(b.dir, name)}
	f.fetch = func(ctx context.Context) error {
		return call(ctx, "", nil, b.poplin, "sync", "now", "--sync-dir", f.dir)
	}

	// If the agent fails, so does fetch.
	args := []string{b.poplin, "sync", "run", origin.work(), "--ssh-signers", origin.signers(), "--sync-dir", f.dir, "--interval", "24h"}
	b.background.Go(func() { _ = call(ctx, "", nil, args...) })
	return f, waitFor(ctx, func() error { return f.fetch(ctx) })
}

// repository is a directory with a git repository and the key that signs its commits.
type repository string

func (r repository) work() string    { return filepath.Join(string(r), "work") }
func (r repository) key() string     { return filepath.Join(string(r), "key") }
func (r repository) signers() string { return filepath.Join(string(r), "signers") }

func newRepository(ctx context.Context, dir string, documents map[string]string) (repository, error) {
	r := repository(dir)
	if err := call(ctx, "", nil, "git", "init", "--quiet", "--initial-branch=main", r.work()); err != nil {
		return r, err
	}
	if err := call(ctx, "", nil, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", r.key()); err != nil {
		return r, err
	}

	public, err := os.ReadFile(r.key() + ".pub")
	if err != nil {
		return r, err
	}
	if err := os.WriteFile(r.signers(), slices.Concat([]byte("bench "), public), 0o644); err != nil {
		return r, err
	}
	return r, r.commit(ctx, documents)
}

func (r repository) commit(ctx context.Context, documents map[string]string) error {
	if err := writeTree(r.work(), documents); err != nil {
		return err
	}

	if err := call(ctx, r.work(), nil, "git", "add", "--all"); err != nil {
		return err
	}
	return call(ctx, r.work(), nil, "git", "-c", "user.name=bench", "-c", "user.email=bench@example.com", "-c", "gpg.format=ssh",
		"commit", "--quiet", "--gpg-sign="+r.key(), "--message=Change the network")
}

// call runs a program in a directory, with additional variables.
func call(ctx context.Context, dir string, env []string, args ...string) error {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), env...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }

	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, text)
	}
	return nil
}

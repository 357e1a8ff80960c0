//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/lab"
)

// cluster is a lab with its own directory of documents.
type cluster struct {
	poplin    string // program to measure
	name, dir string
}

// newCluster returns a cluster that is not started yet. remove removes it.
func (b *bench) newCluster() *cluster {
	name := fmt.Sprintf("bench-%d-%d", os.Getpid(), len(b.clusters)+1)
	c := &cluster{poplin: b.poplin, name: name, dir: filepath.Join(b.dir, name)}
	b.clusters = append(b.clusters, c)
	return c
}

// start starts a cluster with documents, keyed by file name, and waits until
// its nodes are in sync.
func (b *bench) start(ctx context.Context, documents map[string]string) (*cluster, error) {
	c := b.newCluster()
	return c, c.start(ctx, documents)
}

func (c *cluster) start(ctx context.Context, documents map[string]string) error {
	if err := writeTree(c.dir, documents); err != nil {
		return err
	}
	_, err := c.lab(ctx, "up", "--detach", "--no-servers", "--timeout", "10m", c.dir)
	return err
}

// remove removes all clusters and their documents.
func (b *bench) remove() (err error) {
	for _, c := range b.clusters {
		_, downErr := c.lab(context.Background(), "down")
		err = errors.Join(err, downErr)
	}
	if isIsolated() {
		return err // programs still write to the directory, which is inside that of the parent
	}
	return errors.Join(err, os.RemoveAll(b.dir))
}

// lab runs a poplin lab command and returns its output.
func (c *cluster) lab(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, c.poplin, append([]string{"lab", "--name", c.name}, args...)...)
	text, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("poplin lab %s: %w: %s", strings.Join(args, " "), err, exit.Stderr)
	}
	return text, err
}

// exec runs a command in a host or, if pod is not empty, in a pod.
func (c *cluster) exec(ctx context.Context, host, pod string, words ...string) ([]byte, error) {
	return c.lab(ctx, append([]string{"exec", host, "--pod", pod, "--"}, words...)...)
}

// put replaces a file atomically, as a sync from git does.
func (c *cluster) put(file, text string) error {
	temporary := filepath.Join(c.dir, ".next")
	if err := os.WriteFile(temporary, []byte(text), 0o644); err != nil {
		return err
	}
	return os.Rename(temporary, filepath.Join(c.dir, file))
}

// serve runs a server in the background until ctx ends. If the server fails,
// its clients report errors.
func (c *cluster) serve(ctx context.Context, host, pod string, words ...string) {
	go func() { _, _ = c.exec(ctx, host, pod, words...) }()
}

// measure runs a measuring agent and returns its sample. words is the agent's
// command, which may start with taskset.
func (c *cluster) measure(ctx context.Context, host, pod string, words ...string) (s sample, err error) {
	text, err := c.exec(ctx, host, pod, words...)
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal(text, &s)
}

// usage has the resources that a node's daemon has used since it started.
type usage struct {
	user, kernel float64 // seconds
	memory       float64 // MiB
}

// usage reads /proc/PID/stat (proc(5)) of a node's daemon. It returns zeros if
// the daemon is stopped.
func (c *cluster) usage(ctx context.Context, node string) (u usage, err error) {
	text, err := c.exec(ctx, node, "", "sh", "-c", `for p in $(pgrep -f '^poplin run '); do cat /proc/$p/stat; done`)
	_, rest, _ := strings.Cut(string(text), ") ")
	fields := strings.Fields(rest)
	if err != nil || len(fields) < 22 {
		return u, err
	}
	field := func(i int) float64 {
		value, parseErr := strconv.ParseFloat(fields[i], 64)
		err = errors.Join(err, parseErr)
		return value
	}
	const ticks = 100 // USER_HZ
	u = usage{user: field(11) / ticks, kernel: field(12) / ticks, memory: field(21) * float64(os.Getpagesize()) / (1 << 20)}
	return u, err
}

// waitFor calls try until it succeeds, for up to a minute.
func waitFor(ctx context.Context, try func() error) error {
	for deadline := time.Now().Add(time.Minute); ; {
		err := try()
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// followLog follows the log of a node's daemon.
func (c *cluster) followLog(node string) (*lab.Log, error) {
	directory, err := lab.OpenDirectory(c.name)
	if err != nil {
		return nil, err
	}
	return lab.FollowLog(directory.Log(node))
}

// writeTree writes files into a directory, which it creates if necessary.
func writeTree(dir string, files map[string]string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

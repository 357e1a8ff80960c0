//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema/source"
)

// changes is a program for scripts: changes FILE. Each line of FILE is
//
//	[+]NAME: COMMAND
//
// The command runs in a copy of the directory current, which has the documents of
// all nodes, and edits it. Each node plans for the copy, then the copy replaces
// current. The operations of a plan must be those that change the node. If any node
// changes, no plan may say that there are no differences. Lines without + need
// POPLIN_TEST_LONG=1.
func changes() {
	if err := runChanges(context.Background(), os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runChanges(ctx context.Context, file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	client, err := lab.Open(lab.DefaultName)
	if err != nil {
		return err
	}
	hosts, err := client.Hosts(ctx)
	if err != nil {
		return err
	}
	c := changer{nodes: map[string]*api.Client{}}
	for _, h := range hosts {
		if len(h.Daemon) > 0 {
			c.nodes[h.Name] = client.Daemon(h)
		}
	}
	var errs []error
	for line := range strings.Lines(string(text)) {
		name, command, found := strings.Cut(strings.TrimSpace(line), ": ")
		name, short := strings.CutPrefix(name, "+")
		if !found || !short && os.Getenv("POPLIN_TEST_LONG") != "1" {
			continue
		}
		started := time.Now()
		operations, err := c.change(ctx, command)
		fmt.Printf("%s: %d operations, %s\n", name, operations, time.Since(started).Round(10*time.Millisecond))
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// changer edits the documents of a lab.
type changer struct {
	nodes map[string]*api.Client
	count int
}

// change plans an edit on all nodes, makes it, and compares. It returns how many
// operations the nodes carried out.
func (c *changer) change(ctx context.Context, command string) (operations int, err error) {
	c.count++
	next := fmt.Sprintf("revision-%d", c.count)
	if err := os.CopyFS(next, os.DirFS("current")); err != nil {
		return 0, err
	}
	edit := exec.Command("sh", "-ec", command)
	edit.Dir = next
	if out, err := edit.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%w: %s", err, out)
	}
	tree, err := source.Read(next)
	if err != nil {
		return 0, err
	}
	before, plans := map[string]plan.State{}, map[string]api.Plan{}
	for name, node := range c.nodes {
		var state plan.State
		if err := node.State(ctx, &state); err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
		before[name] = state
		if plans[name], err = node.Plan(ctx, &api.Tree{Revision: tree.Label(), Digest: tree.Digest, Files: tree.Files}); err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
	}
	if err := errors.Join(os.Symlink(next, "next"), os.Rename("next", "current")); err != nil {
		return 0, err
	}
	var errs []error
	for name, node := range c.nodes {
		if plans[name].HeldBack != "" {
			errs = append(errs, acknowledge(ctx, node))
		}
	}
	errs = append(errs, c.settle(ctx, tree.Digest))
	for name, node := range c.nodes {
		var after plan.State
		if err := node.State(ctx, &after); err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
		happened := reconciler.Diff(before[name].Observed.State, after.Observed.State)
		operations += len(happened)
		if err := comparePlan(plans[name].Operations, api.Operations(happened)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	}
	for name, plan := range plans {
		if operations > 0 && plan.InSync() {
			errs = append(errs, fmt.Errorf("%s: planned no differences", name))
		}
	}
	return operations, errors.Join(errs...)
}

// changeTimeout is how long nodes may take to follow a change. They give up a
// former backend after 10 s.
const changeTimeout = timeoutFactor * 10 * time.Second

// acknowledge waits until a node holds back a revision, and accepts it.
func acknowledge(ctx context.Context, node *api.Client) error {
	for deadline := time.Now().Add(changeTimeout); ; time.Sleep(retryPause) {
		status, err := node.Status(ctx)
		if err == nil && status.HeldBack != nil {
			return node.Ack(ctx, status.HeldBack.Revision)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s holds nothing back: %v", status.Node, err)
		}
	}
}

// settle waits until all nodes follow a revision, agree, and have nothing left to
// do. It forgets nodes that left the cluster.
func (c *changer) settle(ctx context.Context, digest string) error {
	for deadline := time.Now().Add(changeTimeout); ; time.Sleep(retryPause) {
		why := c.unsettled(ctx, digest)
		if why == "" {
			return nil
		}
		if time.Now().After(deadline) {
			return errors.New(why)
		}
	}
}

// unsettled says what the nodes still have to do, or returns "".
func (c *changer) unsettled(ctx context.Context, digest string) string {
	var all []api.Status
	for name, node := range c.nodes {
		status, err := node.Status(ctx)
		late := func(p api.Peer) bool { return p.Digest != "" && (p.State != "alive" || p.Digest != digest) }
		// A removed node waits for something else if it has proposed a new claim before it got the revision.
		unlisted := func(p record.Problem) bool { return p.Code == "node-unlisted" }
		switch {
		case err != nil || status.Digest != digest:
			return fmt.Sprintf("%s does not follow: %v", name, err)
		case strings.Contains(status.Waiting, "a Node document") || slices.ContainsFunc(status.Problems, unlisted):
			delete(c.nodes, name)
			continue
		case !status.InSync || len(status.Overlay.Former) > 0 || slices.ContainsFunc(status.Peers, late):
			return fmt.Sprintf("%s is not in sync: %+v", name, status)
		}
		plan, err := node.Plan(ctx, nil)
		if err != nil || !plan.InSync() {
			return fmt.Sprintf("%s still plans %+v %+v: %v", name, plan.Consequences, plan.Operations, err)
		}
		all = append(all, status)
	}
	return cmp.Or(progress.Disagreement(all), progress.DescribeUnservedPod(all))
}

// slot is the slot of an endpoint, which depends on the order of changes.
var slot = regexp.MustCompile(`( endpoints { .*) \. [0-9]+ : `)

// comparePlan compares planned operations with those that happened.
func comparePlan(planned, happened []api.Operation) error {
	difference := map[string]int{}
	count := func(list []api.Operation, n int) {
		for _, op := range list {
			if !slot.MatchString(op.Before + op.After) {
				difference[fmt.Sprintf("%s %q → %q", op.Verb, op.Before, op.After)] += n
				continue
			}
			difference["+ "+slot.ReplaceAllString(op.After, "$1 : ")] += n
			difference["+ "+slot.ReplaceAllString(op.Before, "$1 : ")] -= n
		}
	}
	count(planned, 1)
	count(happened, -1)
	var errs []error
	delete(difference, "+ ") // additions have no Before, deletions no After
	for _, line := range slices.Sorted(maps.Keys(difference)) {
		if n := difference[line]; n > 0 {
			errs = append(errs, fmt.Errorf("planned, but did not happen: %s", line))
		} else if n < 0 {
			errs = append(errs, fmt.Errorf("happened, but was not planned: %s", line))
		}
	}
	return errors.Join(errs...)
}

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// ownColumn is the column of Poplin. Those of kube-proxy have the names of its modes.
	ownColumn = "poplin"
	// baseColumn is the column of the flag --base.
	baseColumn = "base"
	// maxNftables is the largest number of services for kube-proxy's nftables mode. The time
	// of its start grows with their square.
	maxNftables = 5000
	// startBudget is the processor time after which the starts of a contestant are not repeated.
	startBudget = 9 * time.Second
	// idlePods is the number of pods on the node without services.
	idlePods = 250
)

// Rows that also get a ratio.
const (
	rowStart  = "processor time of a start (s)"
	rowChange = "a change, until a connection arrives (ms)"
)

// proxy is a program that implements Services on a node.
type proxy interface {
	// start starts the program with the state that an earlier start on the node has left.
	start(n *node) (*process, error)
	// update delivers the new documents of a service.
	update(ctx context.Context, n *node, service int, documents string) error
	// longestPause is a little more than the longest time for which the program postpones work after a change.
	longestPause() time.Duration
}

// contestant is a proxy that runs on a node of its own.
type contestant struct {
	proxy
	column  string
	size    size
	node    *node
	process *process

	peak     float64       // most memory of a start, in MiB
	starting time.Duration // processor time of all starts
}

// comparison measures Poplin and the real kube-proxy with the same documents. It runs in
// namespaces of its own; see isolate.
type comparison struct {
	*bench
	network *network
	changes int // so far
}

// kubeProxy measures one size after the other. All programs keep running, and are idle together at the end.
func (b *bench) kubeProxy(ctx context.Context, sizes []string) error {
	if len(sizes) == 0 {
		sizes = b.scaled([]string{"1000x10", "5000x10", "10000x10"}, []string{"20x3"})
	}

	if err := b.findKubernetes(); err != nil {
		return err
	}
	network, err := newNetwork(b.dir)
	if err != nil {
		return err
	}
	c := &comparison{bench: b, network: network}
	for _, build := range b.builds() {
		b.report.columns = append(b.report.columns, build.column)
	}
	b.report.columns = append(b.report.columns, b.modes...)

	var all []*contestant
	for _, text := range sizes {
		s, err := parseSize(text)
		if err != nil {
			return err
		}

		contestants, err := c.contestants(ctx, s)
		if err == nil {
			err = c.compare(ctx, contestants)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
		all = append(all, contestants...)
	}
	return c.idle(ctx, all)
}

// build is a program of Poplin with its column.
type build struct{ column, program string }

func (b *bench) builds() []build {
	if b.base == "" {
		return []build{{ownColumn, b.poplin}}
	}
	return []build{{ownColumn, b.poplin}, {baseColumn, b.base}}
}

// contestants returns the builds of Poplin, and the modes of kube-proxy with an API server that has all documents.
func (c *comparison) contestants(ctx context.Context, s size) ([]*contestant, error) {
	var out []*contestant
	for _, build := range c.builds() {
		out = append(out, &contestant{proxy: &poplinProxy{program: build.program, size: s}, column: build.column, size: s})
	}

	modes := slices.DeleteFunc(slices.Clone(c.modes), func(m string) bool { return m == "nftables" && s.services > maxNftables })
	if len(modes) == 0 {
		return out, nil
	}

	progress("%s: API server", s)
	api, err := startAPIServer(ctx, c.network, c.kubernetes)
	if err != nil {
		return nil, err
	}

	for _, mode := range modes {
		out = append(out, &contestant{proxy: &kubeProxy{api: api, mode: mode}, column: mode, size: s})
	}
	return out, api.load(ctx, s)
}

// compare measures the contestants of one size. The builds of Poplin come first.
func (c *comparison) compare(ctx context.Context, all []*contestant) error {
	for range min(c.rounds, 3) {
		for _, i := range rand.Perm(len(all)) {
			if all[i].starting > startBudget {
				continue
			}
			if err := c.start(ctx, all[i]); err != nil {
				return fmt.Errorf("%s: %w", all[i].column, err)
			}
		}
	}
	c.addRatio(all[0].size, rowStart)

	builds := len(c.builds())
	for _, p := range all {
		if err := c.changesAlone(ctx, p, all[builds:]); err != nil {
			return fmt.Errorf("%s: %w", p.column, err)
		}
	}
	c.addRatio(all[0].size, rowChange)

	for _, p := range all[:builds] {
		if err := c.onlyPoplin(ctx, p); err != nil {
			return fmt.Errorf("%s: %w", p.column, err)
		}
	}
	return nil
}

// start measures a start on a new node, which replaces the contestant's last one.
func (c *comparison) start(ctx context.Context, p *contestant) (err error) {
	if p.node != nil {
		p.process.stop()
		p.node.close()
	}
	if p.node, err = c.network.newNode(); err != nil {
		return err
	}

	if own, ok := p.proxy.(*poplinProxy); ok {
		if err := own.writeDocuments(p.node); err != nil {
			return err
		}
	}
	touchMemory(p.size)

	if p.process, err = p.start(p.node); err != nil {
		return err
	}
	if err := p.awaitServices(ctx); err != nil {
		return err
	}
	c.add(p, "from the start until the services answer (s)", time.Since(p.process.started).Seconds())

	err = p.awaitIdle(ctx)
	c.add(p, rowStart, p.process.processorTime().Seconds())
	p.starting += p.process.processorTime()
	p.peak = p.process.memory("VmHWM")
	return err
}

// awaitServices waits until a sample of all services answers.
func (p *contestant) awaitServices(ctx context.Context) error {
	for i := p.size.services - 1; i >= 0; i -= max(p.size.services/50, 1) {
		if err := p.process.await(ctx, func() bool { return p.node.reach(clusterIP(i)).IsValid() }); err != nil {
			return err
		}
	}
	return nil
}

// changesAlone measures changes while the other modes of kube-proxy are paused, because they share the API server.
func (c *comparison) changesAlone(ctx context.Context, p *contestant, modes []*contestant) (err error) {
	others := slices.DeleteFunc(slices.Clone(modes), func(o *contestant) bool { return o == p || !slices.Contains(modes, p) })
	for _, o := range others {
		o.process.signal(syscall.SIGSTOP)
	}

	for i := 0; i < c.rounds && err == nil; i++ {
		err = c.change(ctx, p, rowChange, p.update)
	}

	for _, o := range others {
		o.process.signal(syscall.SIGCONT)
		err = errors.Join(err, o.awaitIdle(ctx))
	}
	return err
}

// awaitIdle waits until the contestant has done the work that it postpones.
func (p *contestant) awaitIdle(ctx context.Context) error {
	return p.process.awaitIdle(ctx, p.longestPause())
}

// change replaces an endpoint of a service, and measures the time until the new one gets a connection.
func (c *comparison) change(ctx context.Context, p *contestant, row string, update func(context.Context, *node, int, string) error) error {
	c.changes++
	i, version := c.changes*7919%(p.size.services-1), 1+c.changes%250
	wanted := endpoints(i, p.size.endpoints, version)[0]

	started, updated := time.Now(), make(chan error, 1)
	go func() { updated <- update(ctx, p.node, i, service(i, p.size.endpoints, version)) }()

	err := p.process.await(ctx, func() bool {
		for range p.size.endpoints {
			if p.node.reach(clusterIP(i)) == wanted {
				return true
			}
		}
		return false
	})
	c.add(p, row, float64(time.Since(started))/float64(time.Millisecond))

	return errors.Join(<-updated, err, p.awaitIdle(ctx))
}

// onlyPoplin measures changes with a request in the place of `poplin reload`, one with neither, and the first one after a restart.
func (c *comparison) onlyPoplin(ctx context.Context, p *contestant) (err error) {
	own := p.proxy.(*poplinProxy)
	for range min(c.rounds, 3) {
		if err := c.change(ctx, p, "the same with a request to the socket (ms)", own.request); err != nil {
			return err
		}
	}
	if err := c.change(ctx, p, "the same with the quiet second (ms)", own.write); err != nil {
		return err
	}

	p.process.stop()
	if p.process, err = p.start(p.node); err != nil {
		return err
	}
	if err := p.awaitIdle(ctx); err != nil {
		return err
	}
	return c.change(ctx, p, "the first change after a restart (ms)", p.update)
}

// idle measures all contestants at once, and a node with many pods.
func (c *comparison) idle(ctx context.Context, all []*contestant) error {
	pods, period := idlePods, 2*time.Minute // all periodic work of both programs happens in it
	if c.quick {
		pods, period = 3, time.Second
	}

	progress("%d pods, and %s of idle time", pods, period)
	labs, err := c.startWithPods(ctx, pods)
	if err != nil {
		return err
	}
	wake.Wait(ctx, time.After(period/12))

	podsBefore := map[string]usage{}
	for column, lab := range labs {
		if podsBefore[column], err = lab.usage(ctx, "node-1"); err != nil {
			return err
		}
	}
	before := map[*contestant]time.Duration{}
	for _, p := range all {
		before[p] = p.process.processorTime()
	}

	wake.Wait(ctx, time.After(period))
	for _, p := range all {
		c.add(p, "idle processor time (% of a core)", 100*float64(p.process.processorTime()-before[p])/float64(period))
		c.add(p, "memory at rest (MiB)", p.process.memory("VmRSS"))
		c.add(p, "most memory, without child processes (MiB)", max(p.process.memory("VmHWM"), p.peak))
	}

	for column, lab := range labs {
		after, err := lab.usage(ctx, "node-1")
		if err != nil {
			return err
		}

		spent := (after.user - podsBefore[column].user) + (after.kernel - podsBefore[column].kernel)
		c.report.add(column, fmt.Sprintf("%d pods: idle processor time (%% of a core)", pods), 100*spent/period.Seconds())
	}
	return ctx.Err()
}

// startWithPods starts a node with pods for each build, and returns the clusters by column.
func (c *comparison) startWithPods(ctx context.Context, pods int) (map[string]*cluster, error) {
	labs := map[string]*cluster{}
	for _, build := range c.builds() {
		lab := c.newCluster()
		lab.poplin = build.program
		if err := lab.start(ctx, idleDocuments(pods)); err != nil {
			return nil, err
		}

		labs[build.column] = lab
	}
	return labs, nil
}

// idleDocuments returns the documents of a cluster with one node and its pods.
func idleDocuments(count int) map[string]string {
	var pods strings.Builder
	for i := range count {
		fmt.Fprintf(&pods, "---\napiVersion: v1\nkind: Pod\nmetadata: {name: p%d}\nspec: {nodeName: node-1}\n", i)
	}
	return map[string]string{"cluster.yaml": clusterDocuments(firstNode), "pods.yaml": pods.String()}
}

func (c *comparison) add(p *contestant, row string, sample float64) {
	progress("%s: %s: %s: %s", p.size, p.column, row, number(sample))
	c.report.add(p.column, fmt.Sprintf("%s: %s", p.size, row), sample)
}

// addRatio adds a row with Poplin's median of a row, divided by the lowest one of kube-proxy.
func (c *comparison) addRatio(s size, row string) {
	row = fmt.Sprintf("%s: %s", s, row)
	best := math.Inf(1)
	for _, mode := range c.modes {
		if samples := c.report.samples[[2]string{mode, row}]; len(samples) > 0 {
			best = min(best, quantile(samples, 0.5))
		}
	}

	if !math.IsInf(best, 1) {
		name, _, _ := strings.Cut(row, " (")
		c.report.add(ownColumn, name+" (times kube-proxy's best)", quantile(c.report.samples[[2]string{ownColumn, row}], 0.5)/best)
	}
}

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/reconciler/nft/churntest"
)

// Target rates of churn per second, and its number of clients.
const (
	churnConnections = 2000
	churnChanges     = 10
	churnClients     = 32
)

// churn is a program for scripts: churn DURATION LOG DIRECTORY ADDRESS... It
// makes 2,000 connections a second to the addresses of a service, and ten times
// a second adds a pod to the service or removes one. DIRECTORY has a file for
// each pod, whose labels select it or not. LOG is the log of this node's
// daemon, which has the time of each commit. churn fails if a connection fails
// or reaches a pod that is not in the service, or if an endpoint gets no
// connections.
func churn() {
	const usage = "usage: churn DURATION LOG DIRECTORY ADDRESS..."
	if len(os.Args) < 5 {
		fmt.Fprintln(os.Stderr, usage)
		os.Exit(2)
	}
	duration, err := time.ParseDuration(os.Args[1])
	if err == nil {
		err = churnFor(duration, os.Args[2], os.Args[3], os.Args[4:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "churn:", err)
		os.Exit(1)
	}
}

func churnFor(duration time.Duration, logFile, dir string, addresses []string) error {
	log, err := lab.FollowLog(logFile)
	if err != nil {
		return err
	}
	defer log.Close()
	c := &churner{log: log, load: churntest.Load{Rate: churnConnections, Clients: churnClients, Addresses: addresses, Ask: askPod}}
	if c.pods, err = churnPods(dir); err != nil {
		return err
	}
	for _, p := range c.pods {
		if p.in {
			c.load.Joins(p.name(), time.Now())
		}
	}
	ctx, stop := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for k := range churnClients {
		clients.Go(func() { c.load.Client(ctx, k) })
	}
	err = c.change(ctx, duration)
	stop()
	clients.Wait()
	return errors.Join(err, c.report())
}

// askPod returns the name of the pod that answers. With HTTP/1.0 the server closes the connection, and askPod waits for that.
func askPod(conn net.Conn) (string, error) {
	if _, err := io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		return "", err
	}

	response, err := io.ReadAll(conn)
	if err != nil {
		return "", err
	}

	_, body, _ := strings.Cut(string(response), "\r\n\r\n")
	pod, _, ok := strings.Cut(body, " ")
	if !ok {
		return "", fmt.Errorf("the response names no pod: %q", response)
	}
	return pod, nil
}

// churnPod is the document of a pod that may be in the service.
type churnPod struct {
	path, text string
	in         bool
}

// Labels of pods in the service and of others.
const (
	churnIn  = `churn: "in"`
	churnOut = `churn: "out"`
)

// name returns the name that the lab's server in the pod answers with.
func (p *churnPod) name() string {
	return "default/" + strings.TrimSuffix(filepath.Base(p.path), ".yaml")
}

func churnPods(dir string) ([]*churnPod, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.yaml"))
	if err != nil {
		return nil, err
	}
	var out []*churnPod
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		p := &churnPod{path: path, text: string(text), in: strings.Contains(string(text), churnIn)}
		if !p.in && !strings.Contains(p.text, churnOut) {
			return nil, fmt.Errorf("%s: neither %s nor %s", path, churnIn, churnOut)
		}
		out = append(out, p)
	}
	if len(out) < 2 {
		return nil, fmt.Errorf("%s: %d pods", dir, len(out))
	}
	return out, nil
}

// toggle adds the pod to the service or removes it, by replacing its file.
func (p *churnPod) toggle() error {
	from, to := churnOut, churnIn
	if p.in {
		from, to = to, from
	}
	p.in, p.text = !p.in, strings.Replace(p.text, from, to, 1)
	next := filepath.Join(filepath.Dir(p.path), ".next")
	if err := os.WriteFile(next, []byte(p.text), 0o644); err != nil {
		return err
	}
	return os.Rename(next, p.path)
}

type churner struct {
	load churntest.Load
	log  *lab.Log
	pods []*churnPod
	// commitTimes has the time of each change from the file to the commit.
	commitTimes []time.Duration
	elapsed     time.Duration
}

// change adds and removes pods until the time is over. Each round has all pods
// in random order. At least one pod stays in the service. On a slow machine it
// goes on for two rounds, so that every pod gets connections.
func (c *churner) change(ctx context.Context, duration time.Duration) error {
	random := rand.New(rand.NewPCG(1, 2))
	tick := time.NewTicker(time.Second / churnChanges)
	defer tick.Stop()
	start := time.Now()
	defer func() { c.elapsed = time.Since(start) }()
	in := 0
	for _, p := range c.pods {
		if p.in {
			in++
		}
	}
	var order []int
	for ; time.Since(start) < duration || len(c.commitTimes) < 2*len(c.pods); order = order[1:] {
		if len(order) == 0 {
			order = random.Perm(len(c.pods))
		}
		p := c.pods[order[0]]
		switch {
		case !p.in:
			in++
		case in > 1:
			in--
		default:
			continue
		}
		if err := c.toggleAndWait(ctx, p); err != nil {
			return fmt.Errorf("after %d changes: %s: %w", len(c.commitTimes), p.path, err)
		}
		<-tick.C
	}
	return nil
}

// toggleAndWait makes one change and waits until it is committed.
func (c *churner) toggleAndWait(ctx context.Context, p *churnPod) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	start := time.Now()
	if !p.in {
		c.load.Joins(p.name(), start)
	}
	if err := p.toggle(); err != nil {
		return err
	}
	applied, err := c.log.Applied(ctx)
	if err != nil {
		return err
	}
	committed := applied.At.Add(time.Millisecond) // at the latest
	if !p.in {
		c.load.Leaves(p.name(), committed)
	}
	c.commitTimes = append(c.commitTimes, committed.Sub(start))
	return nil
}

// report checks all connections and prints a summary.
func (c *churner) report() error {
	const maxFaults = 20
	v := c.load.Verdict()
	faults := v.Faults[:min(len(v.Faults), maxFaults)]
	changes := float64(len(c.commitTimes)) / c.elapsed.Seconds()
	if len(c.commitTimes) > 0 {
		slices.Sort(c.commitTimes)
		fmt.Printf("%d changes, %.1f a second (figure %d); time from file to commit: median %s, maximum %s\n",
			len(c.commitTimes), changes, churnChanges, c.commitTimes[len(c.commitTimes)/2].Round(time.Millisecond), c.commitTimes[len(c.commitTimes)-1].Round(time.Millisecond))
	}
	fmt.Printf("%d connections, %.0f a second (figure %d), to %d pods; %d of them wrong\n",
		v.Connections, v.Rate, churnConnections, len(v.Reached), len(v.Faults))
	if len(v.Reached) < len(c.pods) {
		faults = append(faults, fmt.Errorf("only these pods got connections: %v", v.Reached))
	}
	return errors.Join(faults...)
}

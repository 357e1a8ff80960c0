//go:build linux

// Command poplin-bench measures poplin from outside, in clusters of network
// namespaces that it starts with poplin lab and removes afterwards. Run it
// from a checkout, as root or where user namespaces are allowed:
//
//	go run ./cmd/poplin-bench services [SERVICESxENDPOINTS]...
//	go run ./cmd/poplin-bench overlay [PATH]...
//	go run ./cmd/poplin-bench dns [SERVICES]...
//	go run ./cmd/poplin-bench sync
//	go run ./cmd/poplin-bench policy
//	go run ./cmd/poplin-bench firewall
//	go run ./cmd/poplin-bench cost [--base PROGRAM] [lan-NODES|mesh-NODES]...
//	go run ./cmd/poplin-bench scale [INPUT|COMMAND]...
//	go run ./cmd/poplin-bench ingress
//	go run ./cmd/poplin-bench page [--screenshots DIR] [NODESxSERVICES]...
//	go run ./cmd/poplin-bench kube-proxy --kubernetes DIR [SERVICESxENDPOINTS]...
//
// kube-proxy compares Poplin with that program. It needs root, and builds its own network.
// ingress compares poplin-ingress with Caddy and nginx. It needs root, and runs in a network namespace of its own.
// cost measures the start of a cluster and its cost at rest, in one cluster at a time.
// scale measures commands at a usual size of their input and at ten times that, in one cluster at a time.
// page measures the web page of poplin ui in Chromium, in one cluster at a time.
//
// Each column of the table is a separate cluster. The compared clusters run at
// the same time and are measured alternately, in random order, so that other
// load on the machine affects all of them alike.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "poplin-bench:", err)
		os.Exit(1)
	}
}

// bench is one run of the program.
type bench struct {
	poplin string // program to measure
	self   string // this program, for the hosts of the clusters
	dir    string // for documents; removed at the end
	quick  bool
	rounds int
	while  time.Duration // of one measurement
	span   time.Duration // of one at rest

	kubernetes string   // directory with etcd, kube-apiserver and kube-proxy
	modes      []string // of kube-proxy
	base       string   // another build of poplin, or ""

	screenshots string // directory for pictures of the page

	clusters   []*cluster
	report     report
	background sync.WaitGroup // processes that write to dir
}

func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) > 1 && args[0] == "agent" {
		return agent(args[1:], out)
	}
	b := &bench{while: time.Second, modes: []string{"iptables-legacy", "nftables"}}
	const usage = "poplin-bench services|overlay|dns|sync|policy|firewall|cost|scale|ingress|page|kube-proxy [flags] [COLUMN]..."
	flags := flag.NewFlagSet(usage, flag.ContinueOnError)
	flags.StringVar(&b.poplin, "poplin", "", "`program` to measure (default: built from this checkout)")
	flags.IntVar(&b.rounds, "rounds", 5, "measure each column `N` times")
	flags.BoolVar(&b.quick, "quick", false, "small clusters and one short round, to see that it works")
	flags.StringVar(&b.kubernetes, "kubernetes", "",
		"`directory` with etcd, kube-apiserver and kube-proxy (default: that of kube-proxy in PATH)")
	flags.Func("modes", "modes of kube-proxy, of iptables-legacy, iptables-nft and nftables (default: the first and the last)", b.setModes)
	flags.StringVar(&b.base, "base", "", "cost and kube-proxy: also measure this `program`, such as poplin of the last release")
	flags.DurationVar(&b.span, "span", 100*time.Second, "cost: measure a cluster at rest for this `duration`")
	flags.StringVar(&b.screenshots, "screenshots", "", "save pictures of the page in `directory`")
	measure := map[string]func(context.Context, []string) error{
		"services": b.services, "overlay": b.overlay, "dns": b.dns, "sync": b.sync, "policy": b.policy,
		"firewall": b.firewall, "cost": b.cost, "scale": b.scale, "ingress": b.ingress, "page": b.page, "kube-proxy": b.kubeProxy,
	}
	if len(args) == 0 || measure[args[0]] == nil {
		flags.Usage()
		return errors.New("want services, overlay, dns, sync, policy, firewall, cost, scale, ingress, page or kube-proxy")
	}
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	if b.quick {
		b.rounds, b.while = 1, 200*time.Millisecond
	}
	needsProxy := args[0] == "ingress" && b.poplin == ""
	if err := b.prepare(ctx); err != nil {
		return err
	}
	if needsProxy {
		if err := goBuild(ctx, b.proxyProgram(), "CGO_ENABLED=0"); err != nil { // with the options of the package
			return errors.Join(err, b.remove())
		}
	}
	if (args[0] == "kube-proxy" || args[0] == "ingress") && !isIsolated() {
		return errors.Join(b.isolate(ctx, args, out), b.remove())
	}
	ctx, cancel := context.WithCancel(ctx)
	err := measure[args[0]](ctx, flags.Args())
	cancel() // ends the agents
	b.background.Wait()
	if err = errors.Join(err, b.remove()); err != nil {
		return err
	}
	return b.report.write(out)
}

// prepare finds the two programs, and builds poplin if none was given.
func (b *bench) prepare(ctx context.Context) (err error) {
	if b.self, err = exec.LookPath(os.Args[0]); err != nil {
		return err
	}
	if b.self, err = filepath.Abs(b.self); err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "poplin-bench-"); err != nil || b.poplin != "" {
		return err
	}
	b.poplin = filepath.Join(b.dir, "poplin")
	if err := goBuild(ctx, b.poplin); err != nil {
		return errors.Join(err, os.RemoveAll(b.dir))
	}
	return nil
}

// inTurns calls measure for each of n columns, once in every round.
func (b *bench) inTurns(n int, measure func(column int) error) error {
	for range b.rounds {
		for _, i := range rand.Perm(n) {
			if err := measure(i); err != nil {
				return err
			}
		}
	}
	return nil
}

func progress(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

// scaled returns the value for a full run, or that for --quick.
func (b *bench) scaled[T any](full, quick T) T {
	if b.quick {
		return quick
	}
	return full
}

// goBuild builds the program of this checkout that has the name of the file at path.
func goBuild(ctx context.Context, path string, env ...string) error {
	name := filepath.Base(path)
	build := exec.CommandContext(ctx, "go", "build", "-o", path, "github.com/poplin-net/poplin/cmd/"+name)
	build.Env = append(os.Environ(), env...)

	if text, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", name, err, text)
	}
	return nil
}

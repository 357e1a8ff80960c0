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
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// ingressColumn is the column of Poplin's proxy.
const ingressColumn = "poplin"

// webServer is a program that serves the site localhost on two ports.
type webServer struct {
	name        string
	http, https int
	command     []string
	*process
}

// ingress compares poplin-ingress with Caddy and nginx, and measures how soon a change of the routes is served.
// Each proxy has the last processor for itself. The endpoints and the client share the first.
func (b *bench) ingress(ctx context.Context, args []string) error {
	if len(args) > 0 {
		return errors.New("ingress has no columns to select")
	}
	for _, program := range []string{"caddy", "nginx", "openssl"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s is not installed (Debian package %[1]s)", program)
		}
	}

	if err := shell(b.dir, "mount -t proc none /proc; mount -t tmpfs none /run; ip link set lo up"); err != nil {
		return err
	}
	if err := b.compareProxies(ctx); err != nil {
		return err
	}
	return b.changeRoutes(ctx)
}

func (b *bench) proxyProgram() string { return filepath.Join(filepath.Dir(b.poplin), ingress.Program) }

func (b *bench) compareProxies(ctx context.Context) error {
	first, last, err := processors()
	if err != nil {
		return err
	}
	if err := b.configureProxies(ctx); err != nil {
		return err
	}

	for _, s := range []*webServer{
		{name: "endpoints", http: 9000, command: nginxCommand(b.dir, "endpoints")},
		{name: "files", http: 9002, command: []string{b.self, "agent", "files"}},
	} {
		if err := b.startWebServer(ctx, s, first); err != nil {
			return err
		}
		defer s.signal(syscall.SIGKILL) // an agent ignores SIGTERM
	}

	proxies := []*webServer{
		{name: ingressColumn, http: ingress.HTTPPort, https: ingress.HTTPSPort, command: []string{
			b.proxyProgram(), "--pod", "ingress_proxy", "--run-dir", b.dir, "--state-dir", b.dir, "--config-dir", b.dir,
		}},
		{name: "caddy", http: 8080, https: 8443, command: []string{"caddy", "run", "--config", filepath.Join(b.dir, "Caddyfile")}},
		{name: "nginx", http: 9080, https: 9443, command: nginxCommand(b.dir, "proxy")},
	}
	for _, p := range proxies {
		if err := b.startWebServer(ctx, p, last); err != nil {
			return err
		}
		defer p.stop()
		b.report.columns = append(b.report.columns, p.name)
	}

	progress("requests")
	if err := b.inTurns(len(proxies), func(i int) error { return b.loadProxy(ctx, proxies[i], first) }); err != nil {
		return err
	}

	progress("transfers")
	if err := b.inTurns(len(proxies), func(i int) error { return b.transferFiles(ctx, proxies[i], first) }); err != nil {
		return err
	}

	for _, p := range proxies {
		r, err := b.sendLoad(ctx, first, "GET", fmt.Sprint("http://localhost:", p.http), 1)
		if err != nil {
			return p.failure(err.Error())
		}

		b.report.add(p.name, "HTTP, median latency of 1 connection (ms)", r.Median)
		b.report.add(p.name, "peak memory under load (MiB)", p.memory("VmHWM"))
	}

	progress("passwords")
	return b.inTurns(1, func(int) error { return b.loadPasswords(ctx, first) })
}

// startWebServer starts a server on a processor, and waits until it serves the site.
func (b *bench) startWebServer(ctx context.Context, s *webServer, processor string) error {
	dir, err := os.MkdirTemp(b.dir, s.name)
	if err != nil {
		return err
	}

	env := []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}
	if s.process, err = startProcess(dir, env, "taskset", append([]string{"-c", processor}, s.command...)...); err != nil {
		return err
	}
	return s.await(ctx, func() bool { return isServed(fmt.Sprint("127.0.0.1:", s.http), "localhost") })
}

// loadProxy takes one sample of each row with 64 connections.
func (b *bench) loadProxy(ctx context.Context, p *webServer, processor string) error {
	plain, secure := fmt.Sprint("http://localhost:", p.http), fmt.Sprint("https://localhost:", p.https)

	for _, m := range []struct{ name, method, url string }{{"HTTP", "GET", plain}, {"HTTPS", "GET", secure}, {"POST", "POST", secure}} {
		before := p.processorTime()
		r, err := b.sendLoad(ctx, processor, m.method, m.url, 64)
		if err != nil {
			return p.failure(err.Error())
		}

		b.report.add(p.name, m.name+", 64 connections (requests/s)", r.Rate)
		b.report.add(p.name, m.name+", processor time for a request (µs)", (p.processorTime()-before).Seconds()*1e6/float64(r.Requests))
		b.report.add(p.name, m.name+", median latency (ms)", r.Median)
		b.report.add(p.name, m.name+", 99th percentile of latency (ms)", r.Slow)
	}
	return nil
}

// sendLoad runs sendRequests on a processor.
func (b *bench) sendLoad(ctx context.Context, processor, method, url string, connections int) (result load, err error) {
	text, err := exec.CommandContext(ctx, "taskset", "-c", processor,
		b.self, "agent", "requests", method, url, strconv.Itoa(connections), (b.while * 3 / 2).String()).CombinedOutput()
	if err != nil {
		return result, fmt.Errorf("%s: %w: %s", url, err, text)
	}
	return result, json.Unmarshal(text, &result)
}

//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/lab"
)

// serverAddress is the address of the lab's client, the only endpoint of the
// service that is used to measure connections.
const serverAddress = "192.0.2.254"

// firstNode is the address of the lab's first node.
var firstNode = netip.MustParseAddr("192.0.2.1")

// namespaceSize is the number of services in a namespace. A process cannot start
// with thousands of services in its environment.
const namespaceSize = 250

// size is the number of services in a cluster, and of endpoints per service.
type size struct{ services, endpoints int }

func (s size) String() string { return fmt.Sprintf("%dx%d", s.services, s.endpoints) }

func parseSize(text string) (s size, err error) {
	services, endpoints, _ := strings.Cut(text, "x")
	s.services, err = strconv.Atoi(services)
	if err == nil && endpoints != "" {
		s.endpoints, err = strconv.Atoi(endpoints)
	}
	s.endpoints = max(s.endpoints, 1)
	if err != nil || s.services < 2 || s.services > 60000 || s.endpoints > 100 {
		return s, fmt.Errorf("size %q: want SERVICESxENDPOINTS, up to 60000x100", text)
	}
	return s, nil
}

// services measures a node with many services: the initial load, changes of
// one service, and new connections through a service.
func (b *bench) services(ctx context.Context, columns []string) error {
	changes := b.scaled(20, 2) // the directory must be quiet for a second before each
	if len(columns) == 0 {
		columns = b.scaled([]string{"10x1", "1000x10", "10000x10"}, []string{"4x1", "50x3"})
	}
	b.report.columns = columns
	for _, column := range columns {
		s, err := parseSize(column)
		if err != nil {
			return err
		}
		progress("%s: load, and %d changes of each kind", column, changes)
		touchMemory(s)
		c, err := b.start(ctx, s.documents(firstNode))
		if err != nil {
			return err
		}
		u, err := c.usage(ctx, "node-1")
		if err != nil {
			return err
		}
		b.report.add(column, "cold load, kernel time (s)", u.kernel)
		if err := b.changes(ctx, c, column, s, changes); err != nil {
			return fmt.Errorf("%s: %w", column, err)
		}
		if u, err = c.usage(ctx, "node-1"); err != nil {
			return err
		}
		b.report.add(column, "memory of the daemon (MiB)", u.memory)
		for range changes {
			out, err := c.exec(ctx, "node-1", "", "curl", "-sSf", "--compressed", "-o", "/dev/null", "-w", "%{time_total}",
				"--unix-socket", "/run/poplin/poplin.sock", "http://poplin/metrics")
			seconds, parseErr := strconv.ParseFloat(string(out), 64)
			if err := cmp.Or(err, parseErr); err != nil {
				return err
			}
			b.report.add(column, "a scrape of the metrics (ms)", 1000*seconds)
		}
	}
	return b.connections(ctx, columns)
}

// changes edits one file at a time. It reads the time from the snapshot of the
// directory to the commit in the kernel from the daemon's log.
func (b *bench) changes(ctx context.Context, c *cluster, column string, s size, count int) error {
	log, err := c.followLog("node-1")
	if err != nil {
		return err
	}
	defer log.Close()
	i := s.services / 3
	for n := range count {
		for _, step := range []struct {
			what string // "" restores the previous documents
			edit func() error
		}{
			{"an endpoint replaced (ms)", func() error { return c.put(serviceFile(i), service(i, s.endpoints, n+1)) }},
			{"an endpoint added (ms)", func() error { return c.put(serviceFile(i), service(i, s.endpoints+1, n+1)) }},
			{"", func() error { return c.put(serviceFile(i), service(i, s.endpoints, n+1)) }},
			{"a service added (ms)", func() error { return c.put(serviceFile(s.services), service(s.services, s.endpoints, 0)) }},
			{"", func() error { return os.Remove(filepath.Join(c.dir, serviceFile(s.services))) }},
		} {
			if err := step.edit(); err != nil {
				return err
			}
			applied, err := log.Applied(ctx)
			if err != nil {
				return err
			}
			if step.what != "" {
				b.report.add(column, step.what, float64(applied.Reaction)/float64(time.Millisecond))
			}
		}
	}
	return nil
}

// connections measures new connections from the nodes through the last service
// of each cluster.
func (b *bench) connections(ctx context.Context, columns []string) error {
	progress("connections")
	first, last, err := processors()
	if err != nil {
		return err
	}
	for _, c := range b.clusters {
		c.serve(ctx, lab.ClientName, "", "taskset", "-c", first, b.self, "agent", "serve")
	}
	return b.inTurns(len(columns), func(i int) error {
		s, err := parseSize(columns[i])
		if err != nil {
			return err
		}
		c := b.clusters[i]
		sample, err := c.measure(ctx, "node-1", "", "taskset", "-c", last, b.self, "agent",
			"connect", clusterIP(s.services-1).String()+":80", "8", b.while.String())
		if err == nil {
			b.report.add(columns[i], "new connections through a service (1/s)", sample.Value)
		}
		return err
	})
}

// clusterDocuments returns a Cluster and its only Node.
func clusterDocuments(node netip.Addr) string {
	return `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: bench}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  overlay: {backend: host-gw}
  dns: {upstreams: [` + serverAddress + `]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-1}
spec: {addresses: [` + node.String() + `]}
`
}

// documents returns the files of a cluster with one node.
func (s size) documents(node netip.Addr) map[string]string {
	out := map[string]string{"cluster.yaml": clusterDocuments(node)}
	for i := range s.services {
		out[serviceFile(i)] = service(i, s.endpoints, 0)
	}
	last := s.services - 1
	out[serviceFile(last)] = serviceTo(last, netip.MustParseAddr(serverAddress))
	return out
}

func serviceName(i int) string { return fmt.Sprintf("s%05d", i) }
func serviceFile(i int) string { return serviceName(i) + ".yaml" }
func namespaceOf(i int) string { return fmt.Sprintf("n%03d", i/namespaceSize) }

func clusterIP(i int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 96, byte(1 + i/250), byte(1 + i%250)})
}

// endpoints returns addresses outside of the cluster. The first one depends on
// version.
func endpoints(i, count, version int) (out []netip.Addr) {
	for e := range count {
		out = append(out, netip.AddrFrom4([4]byte{172, byte(16 + e), byte(i / 250), byte(1 + i%250)}))
	}
	if version > 0 {
		out[0] = netip.AddrFrom4([4]byte{173, byte(version), byte(i / 250), byte(1 + i%250)})
	}
	return out
}

func service(i, count, version int) string { return serviceTo(i, endpoints(i, count, version)...) }

// serviceTo returns a service with its endpoints.
func serviceTo(i int, to ...netip.Addr) string {
	var b strings.Builder
	fmt.Fprintf(&b, `apiVersion: v1
kind: Service
metadata: {name: %[1]s, namespace: %[2]s}
spec: {clusterIP: %[3]s, ports: [{name: http, port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: %[1]s, namespace: %[2]s, labels: {kubernetes.io/service-name: %[1]s}}
addressType: IPv4
ports: [{name: http, port: %[4]s, protocol: TCP}]
endpoints:
`, serviceName(i), namespaceOf(i), clusterIP(i), portSink)
	for _, a := range to {
		fmt.Fprintf(&b, "- addresses: [%s]\n", a)
	}
	return b.String()
}

// touchMemory touches more memory than a cluster will need, most of it for
// nftables notifications of the kernel, and releases it. A virtual machine gets each
// page from its host on first use, which would otherwise count as kernel time of the
// daemon.
func touchMemory(s size) {
	memory := make([]byte, s.services*(100<<10+s.endpoints*20<<10))
	for i := 0; i < len(memory); i += os.Getpagesize() {
		memory[i] = 1
	}
	memory = nil
	debug.FreeOSMemory()
}

// processors returns the first and the last CPU that this process may use.
// Client and server run on different CPUs: sharing one changes the connection
// rate by half.
func processors() (first, last string, err error) {
	var allowed unix.CPUSet
	err = unix.SchedGetaffinity(0, &allowed)
	for i := range 64 * len(allowed) {
		if allowed.IsSet(i) {
			last = strconv.Itoa(i)
			if first == "" {
				first = last
			}
		}
	}
	return first, last, err
}

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/lab"
)

// firewallEntries is the length of spec.firewall.allow. Each entry has its own range, and every other one its own port.
const firewallEntries = 1000

// firewall measures the connections of an outside client to a program of a host, in the modes off and enforce.
func (b *bench) firewall(ctx context.Context, args []string) error {
	if len(args) > 0 {
		return errors.New("firewall has no columns to select")
	}

	first, last, err := processors()
	if err != nil {
		return err
	}

	b.report.columns = []string{"off", "enforce"}
	for _, mode := range b.report.columns {
		progress("%s: starting", mode)
		c, err := b.start(ctx, map[string]string{"cluster.yaml": firewallCluster(mode) + nodeDocuments(1, "10.244.1.0/24")})
		if err != nil {
			return fmt.Errorf("%s: %w", mode, err)
		}

		status, err := c.exec(ctx, "node-1", "", "poplin", "status", "ports")
		if err != nil || !strings.Contains(string(status), "firewall "+mode) {
			return errors.Join(fmt.Errorf("the firewall is not in the mode %s: %s", mode, status), err)
		}
		c.serve(ctx, "node-1", "", "taskset", "-c", first, b.self, "agent", "serve")
	}

	// The difference is small, so there are many samples. Short ones also cannot fill the server's backlog.
	b.rounds *= 9
	b.while /= 5

	progress("new connections")
	return b.compareModes("new connections", "1/s", func(c *cluster) (sample, error) {
		server := fmt.Sprintf("%s:%s", nodeAddress(1), portSink)
		return c.measure(ctx, lab.ClientName, "", "taskset", "-c", last, b.self, "agent", "connect", server, "8", b.while.String())
	})
}

// firewallCluster returns a Cluster whose last entry lets the client in.
func firewallCluster(mode string) string {
	var text strings.Builder
	fmt.Fprintf(&text, `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: bench}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  firewall:
    mode: %s
    allow:
`, mode)

	for i := range firewallEntries - 1 {
		port := portSink
		if i%2 == 0 {
			port = fmt.Sprint(10000 + i)
		}
		fmt.Fprintf(&text, "    - {ports: [%s], from: [198.18.%d.%d/28]}\n", port, i/8, i%8*32)
	}
	fmt.Fprintf(&text, "    - {ports: [%s], from: [%s]}\n", portSink, serverAddress)
	return text.String()
}

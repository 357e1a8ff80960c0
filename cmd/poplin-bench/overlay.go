//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Paths for comparison, which are configured by hand and need no daemon.
const (
	plainRoutes = "routes"
	kernelVXLAN = "kernel-vxlan"
)

// overlay measures the path from pod default/a on node-1 to pod default/b on
// node-2, with each backend and with the paths configured by hand.
func (b *bench) overlay(ctx context.Context, paths []string) error {
	all := []string{plainRoutes, kernelVXLAN, "host-gw", "vxlan", "udp", "wireguard", meshDirect, meshRelayed}
	if len(paths) == 0 {
		paths = b.scaled(all[:slices.Index(all, meshDirect)], []string{plainRoutes, kernelVXLAN, "udp"}) // a mesh adds ten minutes
	}
	b.report.columns = paths
	for _, path := range paths {
		if !slices.Contains(all, path) {
			return fmt.Errorf("path %q: want some of %s", path, strings.Join(all, ", "))
		}
		progress("%s: starting", path)
		backend, byHand := path, path == plainRoutes || path == kernelVXLAN
		if byHand {
			backend = "host-gw"
		}
		documents := overlayDocuments(backend)
		if path == meshDirect || path == meshRelayed {
			documents = meshDocuments(path == meshRelayed)
		}
		c, err := b.start(ctx, documents)
		if err == nil && byHand {
			err = c.connectByHand(ctx, path)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		c.serve(ctx, "node-2", "default/b", b.self, "agent", "serve")
	}
	for _, m := range []struct{ row, what, number string }{
		{"TCP, 1 stream (Gbit/s)", "tcp", "1"},
		{"TCP, 8 streams (Gbit/s)", "tcp", "8"},
		{"TCP, 64 streams (Gbit/s)", "tcp", "64"},
		{"TCP, 64 streams that connect under load (Gbit/s)", "late", "64"},
		{"datagrams of 1400 bytes (1000/s)", "udp", "1400"},
		{"datagrams of 64 bytes (1000/s)", "udp", "64"},
		{"round trip (µs)", "trip", "1"},
	} {
		progress("%s", m.row)
		err := b.inTurns(len(paths), func(i int) error {
			c := b.clusters[i]
			before, err := c.daemons(ctx)
			if err != nil {
				return err
			}
			s, err := c.measure(ctx, "node-1", "default/a", b.self, "agent", m.what, "10.244.2.10", m.number, b.while.String())
			if err != nil {
				return fmt.Errorf("%s: %w", paths[i], err)
			}
			after, err := c.daemons(ctx)
			b.report.add(paths[i], m.row, s.Value)
			if m.what == "tcp" && m.number == "1" {
				b.report.add(paths[i], "processor time, 1 stream (s/GB)", (s.CPU+after-before)/float64(s.Bytes)*1e9)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return errors.Join(b.reportPeakMemory(ctx, paths), b.compareMesh(ctx, paths))
}

// reportPeakMemory adds the most memory that a daemon of each path has had. The paths by hand have none.
func (b *bench) reportPeakMemory(ctx context.Context, paths []string) error {
	const script = `for p in $(pgrep -f '^poplin run '); do awk '/^VmHWM:/ { print $2 }' /proc/$p/status; done`

	for i, path := range paths {
		kibibytes := 0
		for _, node := range []string{"node-1", "node-2"} {
			text, err := b.clusters[i].exec(ctx, node, "", "sh", "-c", script)
			if err != nil {
				return err
			}
			for size := range strings.FieldsSeq(string(text)) {
				kibibytes = max(kibibytes, integer(size))
			}
		}

		b.report.add(path, "most memory of a daemon (MiB)", float64(kibibytes)/1024)
	}
	return nil
}

// daemons returns the CPU time of both daemons in seconds.
func (c *cluster) daemons(ctx context.Context) (float64, error) {
	one, err := c.usage(ctx, "node-1")
	if err != nil {
		return 0, err
	}
	two, err := c.usage(ctx, "node-2")
	return one.user + one.kernel + two.user + two.kernel, err
}

// overlayDocuments returns documents with two nodes and a pod on each.
func overlayDocuments(backend string) map[string]string {
	var b strings.Builder
	fmt.Fprintf(&b, `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: bench}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  overlay: {backend: %s}
`, backend)
	for i, pod := range []string{"a", "b"} {
		b.WriteString(nodeDocuments(i+1, fmt.Sprintf("10.244.%d.0/24", i+1)))
		fmt.Fprintf(&b, `---
apiVersion: v1
kind: Pod
metadata: {name: %[2]s, annotations: {poplin/ip: 10.244.%[1]d.10}}
spec: {nodeName: node-%[1]d}
`, i+1, pod)
	}
	return map[string]string{"cluster.yaml": b.String()}
}

// connectByHand stops the daemons and replaces their routes, as an
// administrator would.
func (c *cluster) connectByHand(ctx context.Context, path string) error {
	for node := 1; node <= 2; node++ {
		host, pod := "node-"+strconv.Itoa(node), []string{"default/a", "default/b"}[node-1]
		if _, err := c.lab(ctx, "stop", host); err != nil {
			return err
		}
		script := `ip route replace 10.244.$other.0/24 via 192.0.2.$other`
		if path == kernelVXLAN {
			script = `ip link add vxlan1 type vxlan id 1 dstport 8472 local 192.0.2.$node dev eth0 nolearning
ip link set vxlan1 address 02:00:00:00:00:0$node mtu 1450 up
ip address add 10.244.$node.0/32 dev vxlan1
ip neigh add 10.244.$other.0 lladdr 02:00:00:00:00:0$other dev vxlan1 nud permanent
bridge fdb add 02:00:00:00:00:0$other dev vxlan1 dst 192.0.2.$other self permanent
ip route del 10.244.$other.0/24
ip route add 10.244.$other.0/24 via 10.244.$other.0 dev vxlan1 onlink`
			if _, err := c.exec(ctx, host, pod, "ip", "link", "set", "eth0", "mtu", "1450"); err != nil {
				return err
			}
		}
		if _, err := c.exec(ctx, host, "", "sh", "-ec", fmt.Sprintf("node=%d other=%d\n%s", node, 3-node, script)); err != nil {
			return err
		}
	}
	return nil
}

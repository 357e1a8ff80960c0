//go:build linux

package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// settleLimit is how long a cluster may take to be in sync. One that fails is measured nevertheless.
	settleLimit = 5 * time.Minute
	// calmTime passes between the start and the measurement at rest. It outlasts the wait of the daemons for an idle overlay.
	calmTime = 40 * time.Second
	// meshCalmTime replaces it in a large mesh. A path that has lost pings at the start rests only after many answers.
	meshCalmTime = 2 * time.Minute
)

// shape is the kind and the size of a cluster.
type shape struct {
	isMesh bool
	nodes  int
}

// largeMesh is the number of nodes from which a mesh has two relays, and routers with random ports.
const largeMesh = 10

// relays returns the number of relays of a mesh. They are its first nodes.
func (s shape) relays() int {
	if s.nodes >= largeMesh {
		return 2
	}
	return 1
}

func parseShape(column string) (shape, error) {
	kind, size, _ := strings.Cut(column, "-")
	nodes, err := strconv.Atoi(size)
	if err != nil || nodes < 2 || nodes > 250 || (kind != "lan" && kind != "mesh") {
		return shape{}, fmt.Errorf("%q: want lan-NODES or mesh-NODES, with 2 to 250 nodes", column)
	}
	return shape{isMesh: kind == "mesh", nodes: nodes}, nil
}

// cost measures what clusters without pods cost to start, and at rest. They run one at a time, because a large one needs the machine.
func (b *bench) cost(ctx context.Context, columns []string) error {
	if len(columns) == 0 {
		columns = b.scaled([]string{"lan-3", "lan-100", "mesh-4", "mesh-30"}, []string{"lan-3"})
	}

	type run struct {
		shape
		program string
	}
	var runs []run

	for _, column := range columns {
		s, err := parseShape(column)
		if err != nil {
			return err
		}

		runs = append(runs, run{s, b.poplin})
		b.report.columns = append(b.report.columns, column)
		if b.base != "" {
			runs = append(runs, run{s, b.base})
			b.report.columns = append(b.report.columns, column+" base")
		}
	}

	return b.inTurns(len(runs), func(i int) error {
		c, column := b.newCluster(), b.report.columns[i]
		c.poplin = runs[i].program

		if err := b.measureCost(ctx, c, runs[i].shape, column); err != nil {
			return fmt.Errorf("%s: %w", column, err)
		}
		_, err := c.lab(ctx, "down")
		return err
	})
}

// measureCost starts a cluster, and adds one sample to each row of its column.
func (b *bench) measureCost(ctx context.Context, c *cluster, s shape, column string) error {
	if err := writeTree(c.dir, map[string]string{"cluster.yaml": s.documents()}); err != nil {
		return err
	}

	add := func(row string, sample float64) {
		progress("%s: %s: %s", column, row, number(sample))
		b.report.add(column, row, sample)
	}

	if s.isMesh {
		b.background.Go(func() { c.favourRelays(ctx, s.relays()) })
	}

	progress("%s: starting", column)
	started := time.Now()
	_, upErr := c.lab(ctx, "up", "--detach", "--nodes", strconv.Itoa(s.nodes), "--timeout", settleLimit.String(), c.dir)

	up, err := c.readCosts(s.nodes)
	if err != nil {
		return errors.Join(upErr, err)
	}
	if upErr != nil {
		add("not in sync after (s)", time.Since(started).Seconds())
	} else {
		add("in sync after (s)", time.Since(started).Seconds())
	}
	add("processor time until then (s)", up.processorTime())

	calm := calmTime
	if s.isMesh && s.nodes >= largeMesh {
		calm = meshCalmTime
	}
	wake.Wait(ctx, time.After(b.scaled(calm, 0)))

	before, errBefore := c.readCosts(s.nodes)
	wake.Wait(ctx, time.After(b.scaled(b.span, time.Second)))
	after, errAfter := c.readCosts(s.nodes)
	if err := errors.Join(ctx.Err(), errBefore, errAfter); err != nil {
		return err
	}

	span := after.at.Sub(before.at).Seconds()
	var rates []float64
	for node, sent := range after.sent {
		rates = append(rates, (sent-before.sent[node])/span/1000)
	}

	add("each node at rest (% of a core)", 100*(after.processorTime()-before.processorTime())/span/float64(s.nodes))
	add("the median node sends (kB/s)", quantile(rates, 0.5))
	add("the busiest node or relay sends (kB/s)", slices.Max(rates))
	add("false failures during the start (count)", float64(up.failures))
	add("false failures afterwards (count)", float64(after.failures-up.failures))
	if upErr != nil {
		return nil // its daemons would take minutes to answer
	}

	unhealthy, err := c.countUnhealthy(ctx)
	if err == nil {
		add("nodes that are not healthy at the end (count)", float64(unhealthy))
	}
	return err
}

// countUnhealthy counts the nodes that are not in sync, or have a critical problem.
func (c *cluster) countUnhealthy(ctx context.Context) (int, error) {
	text, err := c.lab(ctx, "status", "--output", "json")
	if err != nil {
		return 0, err
	}

	var all []api.Status
	err = json.Unmarshal(text, &all)
	return len(slices.DeleteFunc(all, func(s api.Status) bool { return s.Healthy })), err
}

// documents returns a Cluster, and for a mesh its nodes.
//
// A small mesh has two nodes at each site, and a large one has six sites.
// Two of their routers have random ports, so half of the pairs need a relay.
func (s shape) documents() string {
	const cluster = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: bench},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], overlay: {backend: %s}}}
`
	if !s.isMesh {
		return fmt.Sprintf(cluster, "vxlan")
	}

	sites, randomSites := s.nodes/2, 0
	if s.nodes >= largeMesh {
		sites = 6
		randomSites = 2
	}

	var text strings.Builder
	fmt.Fprintf(&text, cluster, "wireguard, mesh: true")

	for i := 1; i <= s.nodes; i++ {
		name := fmt.Sprint("node-", i)
		key := sha256.Sum256([]byte(name)) // the lab replaces it
		labels := fmt.Sprint("topology.kubernetes.io/zone: site", i%sites)
		spec := "publicKey: " + base64.StdEncoding.EncodeToString(key[:])

		switch {
		case i <= s.relays():
			labels = ""
			spec += fmt.Sprintf(", relay: true, addresses: [203.0.113.%d]", i)
		case i%sites < randomSites:
			labels += ", lab.poplin/router: random-ports"
		}

		fmt.Fprintf(&text, `--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: %[1]s, labels: {%[2]s}}, spec: {%[3]s}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: %[1]s}, spec: {node: %[1]s, cidrs: [10.244.%[4]d.0/24]}}
`, name, labels, spec, i)
	}
	return text.String()
}

// costs has what the nodes of a cluster have used since their start.
type costs struct {
	at        time.Time
	processor map[string]float64 // in seconds, by node
	sent      map[string]float64 // in bytes with Ethernet headers, likewise
	failures  int                // how often a node has taken another for failed
}

func (c costs) processorTime() (sum float64) {
	for _, seconds := range c.processor {
		sum += seconds
	}
	return sum
}

// processes returns the directories of the daemons in /proc, by node.
func (c *cluster) processes() map[string]string {
	out := map[string]string{}
	commands, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid

	for _, path := range commands {
		command, _ := os.ReadFile(path) // the process may have ended
		words := strings.Split(string(command), "\x00")

		isOwn := slices.ContainsFunc(words, func(word string) bool { return slices.Contains(strings.Split(word, "/"), c.name) })
		if i := slices.Index(words, "--node"); isOwn && i > 1 && words[0] == "poplin" && words[1] == "run" {
			out[words[i+1]] = filepath.Dir(path)
		}
	}
	return out
}

// favourRelays gives the daemons of the relays more processor time than others (sched(7), autogroup), as their own hosts would.
// They forward the packets of all others, and with an equal share a large mesh does not start on a small machine.
func (c *cluster) favourRelays(ctx context.Context, relays int) {
	for i := 1; i <= relays; i++ {
		var dir string
		for limit := time.Now().Add(settleLimit); dir == "" && time.Now().Before(limit); dir = c.processes()[fmt.Sprint("node-", i)] {
			if !wake.Wait(ctx, time.After(500*time.Millisecond)) {
				return
			}
		}

		if err := os.WriteFile(filepath.Join("/proc", filepath.Base(dir), "autogroup"), []byte("-12"), 0); err != nil {
			progress("the relay node-%d gets no priority: %v", i, err)
		}
	}
}

// readCosts reads the counters of all daemons from /proc. A command in each node would add to the load.
func (c *cluster) readCosts(nodes int) (costs, error) {
	out := costs{at: time.Now(), processor: map[string]float64{}, sent: map[string]float64{}}

	for node, dir := range c.processes() {
		// The columns are those of proc(5), counted after the name of the program or of the link.
		user, errUser := readColumn(filepath.Join(dir, "stat"), ") ", 11)
		kernel, errKernel := readColumn(filepath.Join(dir, "stat"), ") ", 12)
		sent, errSent := readColumn(filepath.Join(dir, "net/dev"), " eth0:", 8)
		if err := errors.Join(errUser, errKernel, errSent); err != nil {
			return out, err
		}

		const ticks = 100 // USER_HZ
		out.processor[node] = (user + kernel) / ticks
		out.sent[node] = sent
	}
	if len(out.sent) != nodes {
		return out, fmt.Errorf("%d of %d daemons run", len(out.sent), nodes)
	}

	directory, err := lab.OpenDirectory(c.name)
	for i := 1; i <= nodes && err == nil; i++ {
		var log []byte
		log, err = os.ReadFile(directory.Log(fmt.Sprint("node-", i)))
		out.failures += bytes.Count(log, []byte(`msg="peer failed"`))
	}
	return out, err
}

// readColumn returns a number of a file: the field with an index after a marker.
func readColumn(path, marker string, index int) (float64, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}

	_, rest, _ := strings.Cut(string(text), marker)
	fields := strings.Fields(rest)
	if index >= len(fields) {
		return 0, fmt.Errorf("%s has no column %d after %q", path, index, marker)
	}
	return strconv.ParseFloat(fields[index], 64)
}

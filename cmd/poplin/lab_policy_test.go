//go:build linux

package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// policiesCommand is
//
//	policies write DIR BACKEND
//	policies check DIR COUNT
//
// write creates the documents of newModelWorld. check needs a lab that follows them. It applies each
// scenario of testdata/policy_scenarios.yaml and COUNT random worlds, and compares real connections
// with the model.
func policiesCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 || args[0] != "write" && args[0] != "check" {
		ts.Fatalf("usage: policies write DIR BACKEND | policies check DIR COUNT")
	}
	l := &policyLab{ts: ts, dir: ts.MkAbs(args[1]), lastPort: map[string]int{}}

	if args[0] == "write" {
		ts.Check(os.MkdirAll(l.dir, 0o755))
		l.write("cluster.yaml", clusterDocuments(args[2]))
		l.write("world.yaml", newModelWorld().documents())
		return
	}

	count, err := strconv.ParseUint(args[2], 10, 32)
	ts.Check(err)
	l.prepareHosts()

	for _, s := range readPolicyScenarios(ts.Value(testingKey{}).(testing.TB)) {
		l.check(s.Name, s.world())
	}
	for seed := range count {
		l.check(fmt.Sprint("seed ", seed), randomWorld(seed))
	}
}

// policyLab is a lab with the pods of the model.
type policyLab struct {
	ts  *testscript.TestScript
	dir string
	// sources are the addresses from which nodes connect to the pods of other nodes. They depend on the backend.
	sources  map[int][2]netip.Addr
	lastPort map[string]int // the last source port of each client
}

// hostName returns the name of a node, or of the host outside of the cluster for 0.
func hostName(node int) string {
	if node == 0 {
		return "client"
	}

	return fmt.Sprint("node-", node)
}

func (l *policyLab) write(name, text string) {
	temporary := l.ts.MkAbs(name + ".new")
	l.ts.Check(os.WriteFile(temporary, []byte(text), 0o644))
	l.ts.Check(os.Rename(temporary, filepath.Join(l.dir, name)))
}

func (l *policyLab) run(node int, command ...string) (string, error) {
	out, text, err := run(l.ts, hostName(node), command...)
	if err != nil {
		err = fmt.Errorf("%s: %v: %w\n%s%s", hostName(node), command, err, out, text)
	}

	return out, err
}

// prepareHosts gives the outside host routes to the pods, and reads the source addresses of the nodes.
func (l *policyLab) prepareHosts() {
	l.sources = map[int][2]netip.Addr{0: outsideAddresses}

	for node := 1; node <= modelNodes; node++ {
		var sources [2]netip.Addr

		for family, subnet := range []string{"10.244.%d.0/24", "fd00:244:0:%d::/64"} {
			_, err := l.run(0, "ip", "route", "replace", fmt.Sprintf(subnet, node), "via", nodeAddresses(node)[family].String())
			l.ts.Check(err)

			remote := addressPair("10.244.%d.11", "fd00:244:0:%d::11", node%modelNodes+1)[family]
			route, err := l.run(node, "ip", "route", "get", remote.String())
			l.ts.Check(err)

			_, after, _ := strings.Cut(route, " src ")
			sources[family], err = netip.ParseAddr(strings.Fields(after + " ?")[0])
			l.ts.Check(err)
		}

		l.sources[node] = sources
	}
}

// labProbe is a probe with its meaning.
type labProbe struct {
	portProbe
	connection modelConnection
}

// acknowledge makes the nodes take a world with rules that Kubernetes accepts, although they have no effect. A node holds it
// back unless the last world had the same errors.
func (l *policyLab) acknowledge(tree source.Tree) {
	if config, _ := parser.New().Parse(tree.Files); config == nil || len(config.Unsafe) == 0 {
		return
	}

	const script = `until poplin ack "$0" || poplin wait revision "$0" --timeout 200ms; do :; done`
	for node := 1; node <= modelNodes; node++ {
		_, err := l.run(node, "timeout", "2m", "sh", "-c", script, tree.Digest)
		l.ts.Check(err)
	}
}

// check applies a world, and compares the probes of all hosts with the model.
func (l *policyLab) check(name string, w *modelWorld) {
	l.write("world.yaml", w.documents())
	tree, err := source.Read(l.dir)
	l.ts.Check(err)
	l.acknowledge(tree)
	_, err = l.run(1, "poplin", "wait", "revision", tree.Digest, "--all", "--timeout", "2m")
	l.ts.Check(err)

	var hosts errgroup.Group
	total, allowed := 0, 0
	for node := range modelNodes + 1 {
		list := l.probesOf(w, node)
		hosts.Go(func() error { return l.probe(node, list) })

		total += len(list)
		for _, p := range list {
			if p.Awaited {
				allowed++
			}
		}
	}

	if err := hosts.Wait(); err != nil {
		l.ts.Fatalf("%s: %v\n%s", name, err, w.documents())
	}
	l.ts.Logf("%s: %d of %d allowed", name, allowed, total)
}

// probesOf returns the probes of a host and of its pods.
func (l *policyLab) probesOf(w *modelWorld, node int) []labProbe {
	var out []labProbe
	add := func(c modelConnection, to netip.Addr, port int) {
		p := portProbe{UDP: c.protocol == "UDP", To: netip.AddrPortFrom(to, uint16(port)), Awaited: w.allows(c)}
		if c.from.pod != nil {
			p.Netns = c.from.pod.namespace + "_" + c.from.pod.name
		}

		const firstPort = 10000
		client := cmp.Or(p.Netns, hostName(node))
		l.lastPort[client]++
		p.SourcePort = firstPort + l.lastPort[client]
		out = append(out, labProbe{p, c})
	}

	for family := range 2 {
		clients := []modelEnd{{address: l.sources[node][family], node: node}}
		for _, p := range w.pods {
			if p.node == node && !p.hostNetwork {
				clients = append(clients, p.end(family))
			}
		}

		for _, from := range clients {
			for _, to := range w.pods {
				for _, port := range to.ports {
					c := modelConnection{from, to.end(family), port.Protocol, port.Number}
					add(c, c.to.address, c.port)
					if from.pod != nil && !to.hostNetwork {
						add(c, to.clusterIPs[family], c.port+servicePortOffset)
					}
				}
			}

			for _, port := range resolverPod.ports {
				if resolver := resolverAddresses[family]; from.pod != nil {
					add(modelConnection{from, modelEnd{address: resolver, node: node}, port.Protocol, port.Number}, resolver, port.Number)
				}
			}
		}
	}

	return out
}

// probe runs the probes of a host. Those that the model allows must be answered, and the others must
// get nothing, not even an error.
func (l *policyLab) probe(node int, list []labProbe) error {
	file := l.ts.MkAbs(hostName(node) + ".json")
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	if err := os.WriteFile(file, text, 0o644); err != nil {
		return err
	}

	out, err := l.run(node, "probes", file)
	if err != nil {
		return err
	}

	var results []portProbe
	if err := json.Unmarshal([]byte(out), &results); err != nil || len(results) != len(list) {
		return fmt.Errorf("%d results of %d probes: %v", len(results), len(list), err)
	}

	var wrong []string
	for i, p := range list {
		if outcome := results[i].Outcome; p.Awaited && outcome != probeAnswered || !p.Awaited && outcome != "" {
			outcome = cmp.Or(outcome, "silent")
			wrong = append(wrong, fmt.Sprintf("%s, sent to %s: allowed: %t, but %s", p.connection, p.To, p.Awaited, outcome))
		}
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%d wrong outcomes, among them:\n%s", len(wrong), strings.Join(wrong[:min(len(wrong), 10)], "\n"))
	}

	return nil
}

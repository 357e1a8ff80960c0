//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema/source"
)

// reviewLab is what the command reviewed remembers of a script's lab.
type reviewLab struct {
	ts *testscript.TestScript
	changer

	targets map[string]netip.AddrPort // all that have ever existed, by name
	working map[string]bool           // by the name of the connection
	port    int                       // the last source port
}

type reviewLabKey struct{}

// reviewClients are the places from which connections are tried.
var reviewClients = []struct{ name, host, netns string }{{"front", "node-1", "default_front"}, {"batch", "node-2", "default_batch"}}

// reviewedCommand is reviewed COMMAND [opens] [-RE|+RE]... It runs the command in the clone network, plans
// the edit with --base, and lets the lab follow it through the link current. It prints the plan as text.
//
// The expressions match the connections that stop and begin to work, such as "front 10.96.7.10:80",
// "front node port 30080" or "batch pod api". All others must work or fail as before. The plan must be
// harmful if and only if one stops or the word opens says that a restriction is lifted. It must name the addresses that
// come and go, and must have the nodes' decision.
func reviewedCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: reviewed COMMAND [opens] [-RE|+RE]...")
	}

	l := ts.Value(reviewLabKey{}).(*reviewLab)
	if l.ts == nil {
		l.open(ts)
	}
	before := l.findTargets()

	ts.Check(ts.Exec("sh", "-ec", "cd network; "+args[0]+"; git add --all"))
	ts.Check(ts.Exec("poplin", "plan", "--base", "HEAD", "--exit-code=false", "-o", "json", "network"))
	var plan api.Plan
	ts.Check(json.Unmarshal([]byte(ts.ReadFile("stdout")), &plan))

	l.follow(plan)
	after := l.findTargets()
	l.compareAddresses(plan, "no longer answers on", before, after)
	l.compareAddresses(plan, "now answers on", after, before)

	expressions, opens := args[1:], len(args) > 1 && args[1] == "opens"
	if opens {
		expressions = args[2:]
	}
	isHarmful := l.expect(expressions) || opens
	l.probe()

	err := ts.Exec("poplin", "plan", "--base", "HEAD^", "--fail-on", "harmful", "network")
	isPlanned := slices.ContainsFunc(plan.Consequences, func(c api.Consequence) bool { return c.Severity == api.Harmful })
	if isPlanned != isHarmful || (err != nil) != isHarmful {
		ts.Fatalf("connections stop or a restriction is lifted: %t, but the plan is harmful: %t, and ends with: %v", isHarmful, isPlanned, err)
	}
}

func (l *reviewLab) open(ts *testscript.TestScript) {
	*l = reviewLab{ts: ts, targets: map[string]netip.AddrPort{}, working: map[string]bool{}, port: 10_000}
	l.nodes = map[string]*api.Client{}

	client := labClient(ts)
	hosts, err := client.Hosts(context.Background())
	ts.Check(err)
	for _, h := range hosts {
		if len(h.Daemon) > 0 {
			l.nodes[h.Name] = client.Daemon(h)
		}
	}
}

// findTargets adds the pods and the addresses of services to the targets. It returns the latter.
func (l *reviewLab) findTargets() map[string]bool {
	ctx, node := context.Background(), l.nodes["node-1"]
	pods, err := node.Pods(ctx, api.ListQuery{})
	l.ts.Check(err)

	for _, p := range pods.Pods {
		if len(p.Addresses) > 0 && p.Name != "front" && p.Name != "batch" {
			l.targets["pod "+p.Name] = netip.AddrPortFrom(p.Addresses[0], 8080)
		}
	}

	status, err := node.StatusCounted(ctx)
	l.ts.Check(err)

	found := map[string]bool{}
	for _, s := range status.ServiceList {
		for _, f := range s.Frontends {
			to := netip.AddrPortFrom(f.Address, f.Port)
			name := to.String()
			if !f.Address.IsValid() {
				name, to = fmt.Sprint("node port ", f.Port), netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), f.Port)
			}
			l.targets[name], found[name] = to, true
		}
	}
	return found
}

// follow commits the edit, gives it to the nodes, and compares what they do with the plan.
func (l *reviewLab) follow(plan api.Plan) {
	l.count++
	next := fmt.Sprint("revision-", l.count)
	l.ts.Check(l.ts.Exec("sh", "-ec", fmt.Sprintf(
		"git -C network commit -qm edit; mkdir %s; cp network/*.yaml %[1]s; ln -s %[1]s next; mv -T next current", next)))

	tree, err := source.Read(l.ts.MkAbs(next))
	l.ts.Check(err)

	want := map[string]api.Outcome{"": api.OutcomeApplied, "at once": api.OutcomeApplied,
		"on probation": api.OutcomeConfirmed}[plan.Rollout]
	if plan.HeldBack != "" {
		want = api.OutcomeHeldBack
	}

	for _, name := range []string{"node-1", "node-2"} {
		if got := l.outcome(name, tree.Digest); got != want {
			l.ts.Fatalf("the outcome on %s is %q, but the plan has %q and is held back: %q", name, got, plan.Rollout, plan.HeldBack)
		}
	}

	for _, node := range l.nodes {
		if plan.HeldBack != "" {
			l.ts.Check(acknowledge(context.Background(), node))
		}
	}
	l.ts.Check(l.settle(context.Background(), tree.Digest))
}

// outcome waits until a node has decided about a revision.
func (l *reviewLab) outcome(node, digest string) api.Outcome {
	for deadline := time.Now().Add(changeTimeout); time.Now().Before(deadline); time.Sleep(retryPause) {
		h, err := l.nodes[node].History(context.Background())
		l.ts.Check(err)

		if newest := h.Revisions[0]; newest.Digest == digest && newest.Outcome != api.OutcomeProbation {
			return newest.Outcome
		}
	}
	return "none"
}

// compareAddresses checks that the addresses after a phrase in the plan are those that only the first set has.
func (l *reviewLab) compareAddresses(plan api.Plan, phrase string, first, second map[string]bool) {
	var planned []string
	for _, c := range plan.Consequences {
		if _, list, found := strings.Cut(c.What, " "+phrase+" "); found {
			planned = append(planned, strings.Split(list, ", ")...)
		}
	}
	slices.Sort(planned)

	happened := slices.DeleteFunc(slices.Sorted(maps.Keys(first)), func(name string) bool { return second[name] })
	if !slices.Equal(planned, happened) {
		l.ts.Fatalf("%s: planned %q, happened %q", phrase, planned, happened)
	}
}

// expect changes the connections that must work, and reports whether any has stopped.
func (l *reviewLab) expect(changes []string) (isHarmful bool) {
	for _, change := range changes {
		works, re, matches := change[0] == '+', regexp.MustCompile(change[1:]), 0

		for _, client := range reviewClients {
			for target := range l.targets {
				if name := client.name + " " + target; re.MatchString(name) && l.working[name] != works {
					l.working[name] = works
					matches++
				}
			}
		}

		if matches == 0 {
			l.ts.Fatalf("%s changes no connection", change)
		}
		isHarmful = isHarmful || !works
	}
	return isHarmful
}

// probe tries all connections.
func (l *reviewLab) probe() {
	targets := slices.Sorted(maps.Keys(l.targets))

	for _, client := range reviewClients {
		var list []portProbe
		for _, target := range targets {
			l.port++
			list = append(list, portProbe{
				Netns: client.netns, SourcePort: l.port, To: l.targets[target], Awaited: l.working[client.name+" "+target],
			})
		}

		file := l.ts.MkAbs("probes.json")
		l.ts.Check(os.WriteFile(file, []byte(asJSON(list)), 0o644))
		out, _, err := run(l.ts, client.host, "probes", file)
		l.ts.Check(err)
		l.ts.Check(json.Unmarshal([]byte(out), &list))

		for i, p := range list {
			if p.Awaited != (p.Outcome == probeAnswered) {
				l.ts.Fatalf("%s %s must work: %t, but its outcome is %q", client.name, targets[i], p.Awaited, p.Outcome)
			}
		}
	}
}

//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// labExpectation is a generated Expectation.
type labExpectation struct {
	// kind is allow, deny or only. The last one is allow with only: true.
	kind    string
	to      api.Dialed
	clients []string
	// failure is the message of `poplin validate`, or "".
	failure string
}

func (e labExpectation) spec() string {
	field := map[string]string{"allow": "allow", "deny": "deny", "only": "only: true, allow"}[e.kind]
	return fmt.Sprintf("{to: %q, %s: %s}", labTarget{Dialed: e.to}, field, asJSON(append([]string{}, e.clients...)))
}

// clientGroups stand for more clients than the lab has.
var clientGroups = []string{"internet", "nodes", "pods", "everybody"}

// randomExpectations returns Expectations about some of the connections.
func (c *reachedCheck) randomExpectations(all []labConnection) (list []*labExpectation) {
	const each = 4
	targets := targetsOf(c.current.Config)

	// An alias or an end that matches nothing always fails, and a proxy does not say its name.
	isProxy := func(server api.Dialed) bool { return strings.HasPrefix(server.Pod, "ingress/") }
	usable := lists.Filter(all, func(k labConnection) bool {
		return len(targets[k.to.Dialed]) > 0 && !slices.ContainsFunc(targets[k.to.Dialed], isProxy) && !isAlias(c.current.Config, k.to.Dialed)
	})
	// A denial is most in doubt where the way that it names is closed.
	closed := lists.Filter(usable, func(k labConnection) bool { return c.current.outcomes[k].verdict() == api.Fails })

	// For an outside client, allow takes the name of a Service for its public addresses.
	dialed := lists.Filter(usable, func(k labConnection) bool { return k.to.Service == "" || !isOutside(k.from) })

	for _, k := range sample(c.random, dialed, each) {
		list = append(list, &labExpectation{kind: "allow", to: k.to.Dialed, clients: []string{c.widen(k.from)}})
	}
	for _, k := range slices.Concat(sample(c.random, closed, each), sample(c.random, usable, 1)) {
		list = append(list, &labExpectation{kind: "deny", to: k.to.Dialed, clients: []string{c.widen(k.from)}})
	}
	for _, k := range sample(c.random, closed, each/2) {
		list = append(list, &labExpectation{kind: "only", to: k.to.Dialed, clients: c.admittedAt(k.to)})
	}
	return list
}

// widen returns a client itself, or at random some labels or a group that include it.
func (c *reachedCheck) widen(client string) string {
	switch n := c.random.IntN(8); {
	case n > 2:
		return client
	case n == 0:
		return "everybody"
	case n == 1 && isPodName(client):
		return "pods"
	case isPodName(client):
		return c.labelsOf(client)
	case slices.Contains(reachedNodes, client):
		return "nodes"
	}
	return "internet"
}

// labelsOf returns a selector for a pod and its like.
func (c *reachedCheck) labelsOf(pod string) string {
	p := lists.Search(c.current.Pods, nameOf(pod))
	if p.Labels["app"] == "" {
		return p.Namespace + "/*"
	}
	return p.Namespace + "/app=" + p.Labels["app"]
}

// admittedAt names the clients that get through to a target, pods by their labels.
func (c *reachedCheck) admittedAt(to labTarget) (out []string) {
	for _, from := range clientsOf(c.current.Config) {
		switch {
		case c.current.outcomes[labConnection{from, to}].verdict() != api.Passes:
		case isPodName(from):
			out = lists.AppendNew(out, c.labelsOf(from))
		default:
			out = append(out, from)
		}
	}
	return out
}

// membersOf returns the clients of the lab that the entries of allow or deny name.
func (c *reachedCheck) membersOf(entries []string) []string {
	return lists.Filter(clientsOf(c.current.Config), func(client string) bool {
		names := []string{client, "everybody"}
		switch {
		case isPodName(client):
			names = append(names, "pods", c.labelsOf(client))
		case slices.Contains(reachedNodes, client):
			names = append(names, "nodes")
		case client == "198.51.100.7":
			names = append(names, "internet")
		}
		return slices.ContainsFunc(entries, func(entry string) bool { return slices.Contains(names, entry) })
	})
}

// startValidate starts `poplin validate` on a copy of the documents with some Expectations, which the nodes never get.
// It returns a function that waits, and sets their failures.
func (c *reachedCheck) startValidate(list []*labExpectation) func() {
	const file = "expectations.yaml"
	var text strings.Builder
	for i, e := range list {
		fmt.Fprintf(&text, "--- {apiVersion: poplin/v1alpha1, kind: Expectation, metadata: {name: e%d}, spec: %s}\n", i, e.spec())
	}

	dir := c.current.dir + "-expected"
	c.ts.Check(os.CopyFS(dir, os.DirFS(c.current.dir)))
	c.ts.Check(os.WriteFile(filepath.Join(dir, file), []byte(text.String()), 0o644))

	read := c.startJSON("validate", dir)
	return func() {
		var result struct{ Diagnostics schema.Diagnostics }
		read(&result)
		for _, d := range result.Diagnostics {
			if d.Severity == schema.Error && strings.HasSuffix(d.File, file) {
				list[d.Line-1].failure += d.Message + ". "
			}
		}
	}
}

// checkExpectation compares the result of one Expectation with the packets. If it names more clients than the lab
// has, as `only` and a whole namespace do, then a failure needs no evidence.
func (c *reachedCheck) checkExpectation(e *labExpectation) {
	members, evidence := c.membersOf(e.clients), ""
	isNamed := e.kind != "only" && !slices.Contains(clientGroups, e.clients[0]) && !strings.HasSuffix(e.clients[0], "/*")

	// A denial also fails if only a closed port or a failed probe stops the client, and then no packet shows it.
	targets := targetsOf(c.current.Config)
	isBroken := func(server api.Dialed) bool {
		p := lists.Search(c.current.Pods, nameOf(server.Pod))
		return targets[server] == nil || p != nil && !passesProbes(p)
	}
	if e.kind == "deny" && e.failure != "" && slices.ContainsFunc(targets[e.to], isBroken) {
		isNamed = false
	}

	if e.kind != "deny" {
		evidence = c.findFailure(members, e.to)
	}
	if e.kind == "only" && evidence == "" && e.failure == "" {
		evidence = c.findLeak(lists.Without(clientsOf(c.current.Config), members), e.to, false)
	}
	if e.kind == "deny" && (isNamed || e.failure == "") {
		evidence = c.findLeak(members, e.to, e.failure != "")
	}

	switch prefix := "Expectations: " + e.kind; {
	case e.failure == "" && evidence == "":
		c.counts[prefix+" holds"]++
	case e.failure == "":
		c.disagree(prefix+" wrongly holds", "%s, but %s", e.spec(), evidence)
	case evidence != "" || !isNamed:
		c.counts[prefix+" fails"]++
	case strings.Contains(e.failure, " may "):
		c.counts[prefix+" cannot be proved"]++
	default:
		c.disagree(prefix+" wrongly fails", "%s: %s", e.spec(), e.failure)
	}
}

// findFailure describes a connection of some clients that does not get through to a target, or returns "".
func (c *reachedCheck) findFailure(clients []string, to api.Dialed) string {
	var needed []labConnection
	for _, from := range clients {
		if to.Service == "" || !isOutside(from) {
			needed = append(needed, labConnection{from, labTarget{Dialed: to}})
		}
		if to.Service != "" && isPodName(from) {
			resolver := api.Dialed{Address: reachedResolver.Addr(), Protocol: "tcp", Port: reachedResolver.Port()}
			needed = append(needed, labConnection{from, labTarget{Dialed: resolver}})
		}
	}

	c.try(c.current, needed)
	for _, k := range needed {
		if outcome := c.current.outcomes[k]; outcome.verdict() != api.Passes {
			return fmt.Sprintf("%s has %+v", k, outcome)
		}
	}
	return ""
}

// findLeak describes a connection of some clients that reaches a server of a target by any way, or returns "". No rule stops
// a pod's connection to itself, that of a server's own node, or that of a host to an outside server. Those count only with countsOwn.
func (c *reachedCheck) findLeak(clients []string, to api.Dialed, countsOwn bool) string {
	servers := targetsOf(c.current.Config)[to]
	var connections []labConnection
	for _, from := range clients {
		if to.URL != "" && strings.HasPrefix(from, "ingress/") && !countsOwn {
			continue // the proxies serve the URL
		}

		for _, way := range c.waysTo(servers, to.URL, from) {
			connections = append(connections, labConnection{from, way})
		}
	}
	c.try(c.current, connections)

	for _, server := range servers {
		own := []string{server.Pod, server.Node}
		if p := lists.Search(c.current.Pods, nameOf(server.Pod)); p != nil {
			own = append(own, p.NodeName)
		}

		for _, k := range connections {
			isUnstoppable := slices.Contains(own, k.from) || !isPodName(k.from) && slices.Contains(outsideServers, k.to.Dialed)
			if slices.Contains(c.current.outcomes[k].Servers, serverName(server)) && (countsOwn || !isUnstoppable) {
				return fmt.Sprintf("%s reaches %s", k, serverName(server))
			}
		}
	}
	return ""
}

// waysTo returns all that a client can dial to get to some servers. With a URL, requests must have its path.
func (c *reachedCheck) waysTo(servers []api.Dialed, url, from string) (out []labTarget) {
	for to, own := range targetsOf(c.current.Config) {
		if !slices.ContainsFunc(own, func(s api.Dialed) bool { return slices.Contains(servers, s) }) || isNameOnly(c.current.Config, to) {
			continue
		}

		if to.URL == "" {
			out = append(out, variantsOf(to, from)...)
			continue
		}

		if host, _ := splitURL(to.URL); url != "" {
			_, path := splitURL(url)
			to.URL = "http://" + host + path
		}
		for node, proxy := range reachedProxies {
			out = append(out, variantsOf(api.Dialed{URL: to.URL, Node: node, Protocol: "tcp", Port: 80}, from)...)
			out = append(out, variantsOf(api.Dialed{URL: to.URL, Pod: proxy, Protocol: "tcp", Port: 80}, from)...)
		}
	}

	// A server whose port no pod declares is at no target.
	for _, server := range servers {
		out = lists.AppendNew(out, variantsOf(server, from)...)
	}
	return out
}

// variantsOf returns a target at each address of its node, and for an outside client through each node.
func variantsOf(to api.Dialed, from string) []labTarget {
	out := []labTarget{{Dialed: to}}
	if to.Node != "" {
		out = append(out, labTarget{Dialed: to, isInner: true})
	}

	if routed := out[len(out)-1]; isOutside(from) && (to.Node == "" || routed.isInner) {
		for _, routed.via = range reachedNodes {
			out = append(out, routed)
		}
	}
	return out
}

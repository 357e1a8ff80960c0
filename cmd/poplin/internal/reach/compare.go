package reach

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxQuestions limits the time of a comparison to some seconds.
const maxQuestions = 400_000

// piecesPerQuestion is about the number of outside clients that can reuse an answer in the time of one question.
const piecesPerQuestion = 50

// maxFurtherWays limits the ways of all answers beyond their first. A question about a Service follows one for each endpoint.
const maxFurtherWays = 1_200_000

// Difference says that some clients get another verdict at a target.
type Difference struct {
	api.ConnectionChange
	Target Target
	// Cause is what stops the connections in the revision in which they fail.
	Cause Cause
	// IsIndirect says that the rule which stops them is the same in both revisions, and that the connections take another
	// way. No comparison of policies, firewalls or routes finds such a difference.
	IsIndirect bool
	// Exposes says that the internet now gets to a server that had no public port or route.
	// With Bypasses, it had some, but the new one leads around a restriction of theirs.
	Exposes, Bypasses bool
}

// Compare returns the connections that end or begin from one revision to the next. Those of a client that is added or
// removed do not count. isComplete is false if there are too many to try them all.
func Compare(before, after *Network) (_ []Difference, isComplete bool) {
	return newComparison(before, after).run()
}

func newComparison(before, after *Network) *comparison {
	c := &comparison{before: before, after: after, affected: findAffected(before, after), exposures: map[Server]exposure{}}
	c.waysLeft = maxFurtherWays
	c.findClients()
	return c
}

func (c *comparison) run() (_ []Difference, isComplete bool) {
	targets := c.findTargets()
	for _, isAffected := range []bool{true, false} {
		for _, d := range targets {
			if c.isCut || c.spent() > maxQuestions {
				return c.found, false
			}
			if d.isAffected == isAffected {
				c.compare(d)
			}
		}
	}

	isComplete = c.compareEgress() && !c.isCut
	return c.found, isComplete
}

// findTargets returns what clients dial in either revision. Each port of each node is a target, so it leaves out the affected
// ones that come too late for maxQuestions.
func (c *comparison) findTargets() (targets []dialed) {
	index := map[Target]int{}
	questions := 0 // those about the nodes as clients
	isFull := func() bool { return questions > maxQuestions+2*len(c.nodes) }

	add := func(d dialed) {
		if i, isKnown := index[d.Target]; isKnown {
			targets[i].isAffected = targets[i].isAffected || d.isAffected
			targets[i].isUnused = targets[i].isUnused && d.isUnused
		} else if !isFull() {
			index[d.Target], targets = len(targets), append(targets, d)
			if d.isAffected {
				questions += 2 * len(c.nodes)
			}
		}
	}

	hasClients := len(c.changedPods) > 0
	c.dialedIn(c.before, c.after, hasClients, add)
	c.dialedIn(c.after, c.before, hasClients, add)

	for _, host := range c.nodes {
		if (c.isAll || c.hosts || hasClients) && !isFull() {
			c.hostPorts(c.before, c.after, host, add)
		}
	}
	for _, d := range slices.Concat(c.before.resolverPorts(), c.after.resolverPorts()) {
		add(d)
	}
	return targets
}

// comparison has the clients that both revisions have, and collects the differences.
type comparison struct {
	before, after *Network
	affected

	pods, changedPods []schema.Name // sorted
	nodes             []string
	outsiders         []schema.AddrRange
	partition         partition // of outsiders

	exposures map[Server]exposure
	questions int
	// listed counts the pieces that the result has without a question of their own.
	listed int
	// waysLeft is what remains of maxFurtherWays. isCut says that a question was skipped because nothing remained.
	waysLeft int
	isCut    bool
	found    []Difference
}

// spent returns what counts against maxQuestions. It includes the listed pieces, so that the limit also bounds the result.
func (c *comparison) spent() int { return c.questions + c.listed }

func (c *comparison) findClients() {
	for name, p := range c.after.pods {
		if was := c.before.pods[name]; was != nil && !p.HostNetwork && !was.HostNetwork {
			c.pods = append(c.pods, name)
		}
	}
	slices.SortFunc(c.pods, schema.Name.Compare)
	c.changedPods = lists.Filter(c.pods, func(name schema.Name) bool { return c.clients[name] })

	c.nodes = lists.Filter(c.after.Nodes(), func(name string) bool { return c.before.node(name) != nil })

	cuts := slices.Concat(c.before.clientRanges(), c.before.innerRanges(), c.before.nodeAddresses())
	for _, family := range c.after.families() {
		c.outsiders = append(c.outsiders, c.after.Outsiders(netip.PrefixFrom(family.Wildcard(), 0), cuts...)...)
	}

	c.outsiders = slices.DeleteFunc(c.outsiders, func(piece schema.AddrRange) bool {
		client, host := c.before.locate(Client{Address: Sample(piece)})
		return client != nil || host != nil
	})
	c.partition = newPartition(c.outsiders, c.before, c.after)
}

// podsFor returns the pods whose verdict at a target may differ.
func (c *comparison) podsFor(d dialed) []schema.Name {
	pods := c.changedPods
	if d.isAffected || d.isResolver && c.isAll {
		pods = c.pods
	}
	if len(pods) == 0 {
		return nil
	}

	were, wasAll := c.before.Candidates(d.Target)
	are, isAll := c.after.Candidates(d.Target)
	if wasAll || isAll {
		return pods
	}

	candidates := slices.Concat(were, are)
	slices.SortFunc(candidates, schema.Name.Compare)
	return lists.Filter(slices.Compact(candidates), func(name schema.Name) bool {
		_, found := slices.BinarySearchFunc(pods, name, schema.Name.Compare)
		return found
	})
}

// compare asks both revisions about each client of a target. Clients with the same verdicts and cause share a difference.
func (c *comparison) compare(d dialed) {
	first := len(c.found)
	add := func(client Client, found finding) *Difference {
		i := slices.IndexFunc(c.found[first:], found.isLike)
		if i < 0 {
			i, c.found = len(c.found)-first, append(c.found, found.Difference)
		}
		if c.found[first+i].Reason == "" || client.Address == stranger {
			c.found[first+i].Reason = found.reason()
		}
		if found.Exposes {
			c.found[first+i].Exposes, c.found[first+i].Bypasses = true, found.Bypasses
		}
		return &c.found[first+i]
	}

	// The reason of a difference is that of a stranger, or else that of its first client.
	for piece, findings := range c.askOutsiders(d) {
		client := Client{Address: Sample(piece)}
		for _, found := range findings {
			shared := add(client, found)
			if last := len(shared.Addresses) - 1; last >= 0 && shared.Addresses[last].Last.Next() == piece.First {
				shared.Addresses[last].Last = piece.Last
			} else {
				shared.Addresses = append(shared.Addresses, api.AddressRange(piece))
			}
		}
	}

	for _, name := range c.podsFor(d) {
		if found, differs := c.ask(Client{Pod: name}, d); differs {
			shared := add(Client{Pod: name}, found)
			shared.Pods = append(shared.Pods, name.String())
		}
	}

	for _, name := range c.nodes {
		if !d.isAffected {
			break
		}
		if found, differs := c.ask(Client{Node: name}, d); differs {
			shared := add(Client{Node: name}, found)
			shared.Nodes = append(shared.Nodes, name)
		}
	}
}

// askOutsiders yields the pieces of the outside that have differences at a target. It asks about one piece of each class.
func (c *comparison) askOutsiders(d dialed) iter.Seq2[schema.AddrRange, []finding] {
	return func(yield func(schema.AddrRange, []finding) bool) {
		if !d.isAffected {
			return
		}

		mayRoute := c.mayRoute(d.Target)
		var classes []int
		known := map[int][]finding{}

		for i, piece := range c.outsiders {
			if !mayRoute(piece) {
				continue
			}
			if classes == nil {
				classes = c.partition.classesAt(d.Target, c.before, c.after)
				c.questions += len(classes) / piecesPerQuestion
			}

			findings, isKnown := known[classes[i]]
			if !isKnown {
				findings = c.askOutsider(Client{Address: Sample(piece)}, d)
				known[classes[i]] = findings
			}
			if len(findings) == 0 {
				continue
			}

			if isKnown {
				c.listed++
			}
			if !yield(piece, findings) {
				return
			}
		}
	}
}

// askOutsider returns the differences for an outside client. Its verdict is unknown if it depends on the node that gets
// the packets. That can be so in both revisions although a pod has left that node, so each node is then asked by itself.
func (c *comparison) askOutsider(client Client, d dialed) (out []finding) {
	overall, differs := c.ask(client, d)
	if overall.variesByEntry && d.URL.Path == "" {
		for _, d.Via = range c.nodes {
			if found, differs := c.ask(client, d); differs {
				out = append(out, found)
			}
		}
	}

	if differs && len(out) == 0 {
		return []finding{overall}
	}
	return out
}

// mayRoute returns a test of whether an outside host can get to a target in one of the revisions, as far as the Cluster is concerned.
func (c *comparison) mayRoute(t Target) func(schema.AddrRange) bool {
	if t.Address.IsValid() {
		return func(piece schema.AddrRange) bool { return t.Address.Is4() == piece.First.Is4() }
	}

	isOpen := t.Pod.Name == "" && t.Service.Name == ""
	var listed []netip.Prefix
	for _, n := range []*Network{c.before, c.after} {
		cluster := n.config.Cluster
		isOpen = isOpen || n.pods[t.Pod] != nil && n.pods[t.Pod].HostNetwork || !cluster.Masquerade.Enabled
		listed = slices.Concat(listed, cluster.ClientCIDRs, cluster.Masquerade.Exclude)
	}
	return func(piece schema.AddrRange) bool { return isOpen || view.Owns(listed, piece.First) }
}

// finding is the difference for one client.
type finding struct {
	Difference
	example Way
	exposed exposure
	// variesByEntry says that the node which gets the client's packets matters, and in each revision in another way.
	variesByEntry bool
}

func (f finding) reason() string {
	if f.Exposes {
		return f.exposed.reason
	}

	reason, _ := f.example.Reason()
	return reason
}

func (f finding) isLike(d Difference) bool {
	return f.Before == d.Before && f.After == d.After && f.Ends == d.Ends && f.To == d.To &&
		f.Incidental == d.Incidental && f.Cause == d.Cause && f.IsIndirect == d.IsIndirect
}

func variesByEntry(was, is Answer) bool {
	hasEntry := func(w Way) bool { return w.entry != "" }
	isSame := func(a, b Way) bool { return a.entry == b.entry && a.Verdict == b.Verdict && a.Cause == b.Cause }

	return (slices.ContainsFunc(was, hasEntry) || slices.ContainsFunc(is, hasEntry)) && !slices.EqualFunc(was, is, isSame)
}

// ask compares the answers for one client.
func (c *comparison) ask(client Client, d dialed) (_ finding, differs bool) {
	if c.isCut = c.waysLeft < 0; c.isCut {
		return finding{}, false
	}

	c.questions += 2
	was, is := c.before.askDialed(client, d), c.after.askDialed(client, d)
	c.waysLeft -= len(was) + len(is) - 2

	f := finding{Difference: Difference{Target: d.Target}}
	f.Before, f.After = was.Verdict(), is.Verdict()
	f.variesByEntry = variesByEntry(was, is)
	if was.rank() == is.rank() {
		return f, false
	}

	f.To = d.api()
	f.Ends = is.rank() < was.rank()

	better, working := c.after, is
	f.example = was.Worst()
	if f.Ends {
		better, working, f.example = c.before, was, is.Worst()
	}

	f.Cause = f.example.Cause
	f.IsIndirect = f.example.obstacle.stopsIn != nil && f.example.obstacle.stopsIn(better)
	f.Incidental = d.isUnused || !slices.ContainsFunc(working, func(w Way) bool {
		return w.Verdict != api.Fails && !w.IsUnstoppable && (client.Pod.Name == "" || w.Server.Pod != client.Pod)
	})
	if !f.Ends && !f.Incidental && d.URL.Path == "" && f.Cause == Missing && client.Address == stranger {
		for _, w := range is {
			if w.Verdict == api.Passes && !f.Exposes {
				f.exposed = c.exposureOf(w.Server)
				f.Exposes, f.Bypasses = f.exposed.reason != "", f.exposed.wasRestricted
			}
		}
	}
	return f, true
}

// askDialed is Ask. A node port or a host port that does not exist is no port of a program of the host, and an
// external IP that does not exist is no server outside of the cluster.
func (n *Network) askDialed(client Client, d dialed) Answer {
	if host := n.node(d.Node); host != nil && !d.isProgram {
		at := port{d.Protocol, d.Port}
		isUsed := slices.Contains(n.usedPorts(d.Node), portRange(at))

		if n.ownerIndex().nodePorts[at] == nil && n.hostPortsOf(host)[at] == nil && !isUsed {
			return Answer{Way{}.after(result(api.Fails, Missing, "no Service or pod has the port %s", d.Target))}
		}
	}

	isFrontend := d.Address.IsValid() && !d.outside.First.IsValid() && !d.isResolver
	if isFrontend && n.ownerIndex().services[d.Address] == nil && n.ownerIndex().nodes[d.Address] == nil {
		return Answer{Way{}.after(result(api.Fails, Missing, "no Service has the address %s", d.Address))}
	}
	return n.Ask(client, d.Target)
}

func (d dialed) api() api.Dialed {
	if d.URL.Path != "" {
		return api.Dialed{URL: d.URL.String()}
	}

	out := api.Dialed{Node: d.Node, Address: d.Address, Via: d.Via, Protocol: d.Protocol.NFT(), Port: d.Port, LastPort: d.lastPort}
	if d.outside.First.IsValid() {
		out.Address, out.Outside = netip.Addr{}, api.AddressRange(d.outside)
	}
	if d.Pod.Name != "" {
		out.Pod = d.Pod.String()
	}
	if d.Service.Name != "" {
		out.Service = d.Service.String()
	}
	return out
}

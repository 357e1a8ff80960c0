package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	firewallrules "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/access"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// world is a revision with stand-ins for its containers.
type world struct {
	config  *schema.Config
	network *reach.Network
	rules   *policy.Rules

	pods map[schema.Name]*schema.Pod
	// hostPods has the pods in the host's network, by node.
	hostPods map[string][]*schema.Pod
	// everybody is the result of clientsFor without ranges, or nil.
	everybody []reach.Client
}

func newWorld(c *schema.Config) *world {
	if len(c.Cluster.RuntimePods) > 0 {
		_, c = access.WithContainers(c, c)
	}

	w := &world{
		config: c, network: reach.Assume(c, firewallrules.FilterOf), rules: policy.NewRules(c),
		pods: map[schema.Name]*schema.Pod{}, hostPods: map[string][]*schema.Pod{},
	}
	for _, p := range c.Pods {
		w.pods[p.Meta.Name] = p
		if p.HostNetwork {
			w.hostPods[p.NodeName] = append(w.hostPods[p.NodeName], p)
		}
	}
	return w
}

// failure is a statement that does not hold.
type failure struct {
	place   schema.Place
	path    string
	message string
}

const pathTo = "spec.to"

// proof has what the statements of one Expectation share.
type proof struct {
	*world
	destination
	expectation *schema.Expectation
	allow, deny []entry
	clients     []reach.Client

	// ways and futures are nil until a statement needs them.
	ways    []way
	futures []reach.Client
}

// way is something that leads to one of the servers.
type way struct {
	reach.Target
	// candidates has the pods that may get through, or is nil for all.
	candidates map[schema.Name]bool
}

// prove returns the failures of an Expectation, at most one for each statement.
func (w *world) prove(e *schema.Expectation) (out []failure) {
	d, err := w.findDestination(e)
	if err != nil {
		return []failure{{e.To.Place, pathTo, fmt.Sprintf("to %s: %v", e.To.Text, err)}}
	}

	p := &proof{world: w, destination: d, expectation: e, clients: w.clientsFor(e)}
	p.allow, p.deny = w.entriesOf(e, e.Allow), w.entriesOf(e, e.Deny)

	check := func(field string, entries []entry, counterexample func(entry) string) {
		for i, entry := range entries {
			problem := "it matches no pod, node or address"
			if slices.ContainsFunc(p.clients, func(c reach.Client) bool { return w.matches(entry, c) != api.Fails }) {
				problem = counterexample(entry)
			}

			if problem != "" {
				out = append(out, failure{entry.Place, fmt.Sprintf("spec.%s[%d]", field, i), field + " " + entry.Text + ": " + problem})
			}
		}
	}
	check("allow", p.allow, p.checkAllowed)
	check("deny", p.deny, p.checkDenied)

	if e.Only {
		if problem := p.checkOnly(); problem != "" {
			out = append(out, failure{e.Place, "spec.only", "only: " + problem})
		}
	}
	return out
}

// checkAllowed returns a connection of an entry's clients that does not get through, or "".
func (p *proof) checkAllowed(e entry) string {
	clients := lists.Filter(p.clients, func(c reach.Client) bool { return p.matches(e, c) != api.Fails && !p.isException(p.deny, e, c) })

	// The range of a LAN or a VPN means its hosts, and not the nodes and pods whose addresses it also has.
	isOutside := func(c reach.Client) bool { return c.Address.IsValid() }
	if e.Range.IsValid() && slices.ContainsFunc(clients, isOutside) {
		clients = lists.Filter(clients, isOutside)
	}

	for _, c := range clients {
		if problem := p.checkClient(c, e.Group != ""); problem != "" {
			return problem
		}
	}
	return ""
}

// checkClient returns why a client does not get through, or "". The outside hosts of a group need only the families that
// the destination has.
func (p *proof) checkClient(c reach.Client, isOfGroup bool) string {
	targets := p.named
	if c.Address.IsValid() {
		if len(p.public) > 0 {
			targets = p.public
		}

		lacksFamily := func(t reach.Target) bool { return !p.network.HasFamily(t, schema.FamilyOf(c.Address)) }
		if usable := slices.DeleteFunc(slices.Clone(targets), lacksFamily); len(usable) > 0 || isOfGroup {
			targets = usable
		}
	}

	if lookup := p.network.Lookup(c); p.needsDNS && lookup.Verdict() != api.Passes {
		return fmt.Sprintf("%s cannot look up the name: %s", c, reasonOf(lookup.Worst()))
	}

	// With a traffic policy Local, clients use the node ports of the nodes that have an endpoint.
	answers := lists.Map(targets, func(t reach.Target) reach.Answer { return p.network.Ask(c, t) })
	hasEntrance := slices.ContainsFunc(answers, func(a reach.Answer) bool { return a.Verdict() != api.Fails })

	for i, answer := range answers {
		verb := map[api.Verdict]string{api.Fails: "cannot reach", api.Partly: "cannot reach all endpoints of", api.Unknown: "may not reach"}
		worst := answer.Worst()

		if answer.Verdict() != api.Passes && (!hasEntrance || worst.Cause != reach.NoLocalEndpoint || targets[i].Node == "") {
			return fmt.Sprintf("%s %s %s: %s", c, verb[answer.Verdict()], targets[i], reasonOf(worst))
		}
	}
	return ""
}

func reasonOf(w reach.Way) string {
	reason, remedy := w.Reason()
	return strings.TrimSuffix(reason+"; "+remedy, "; ")
}

// checkDenied returns a connection of an entry's clients that gets through, or "".
func (p *proof) checkDenied(e entry) string {
	isWide := e.Group == schema.AllPods || e.Group == schema.Everybody || e.Labels != nil && len(e.Labels) == 0

	return p.findIntruder(false, func(c reach.Client) bool {
		return (c.Future == nil || isWide) && p.matches(e, c) != api.Fails && !p.isException(p.allow, e, c)
	})
}

// checkOnly returns a connection that gets through although no entry of allow stands for its client, or "".
func (p *proof) checkOnly() string {
	// Whatever the internet may request from a proxy is no secret for others.
	isPublic := p.path != "" && slices.ContainsFunc(p.allow, func(e entry) bool { return e.Group == schema.Internet })

	return p.findIntruder(isPublic, func(c reach.Client) bool {
		return !slices.ContainsFunc(p.allow, func(e entry) bool { return p.matches(e, c) == api.Passes })
	})
}

// findIntruder tries each way to the servers with some clients. It returns a connection that gets through, or else one
// that may, or "".
func (p *proof) findIntruder(skipsRoutes bool, isUnwanted func(reach.Client) bool) (doubt string) {
	p.findWays()

	for _, c := range lists.Filter(slices.Concat(p.clients, p.futures), isUnwanted) {
		for _, w := range p.ways {
			if !p.mayDial(c, w) || skipsRoutes && w.URL.Path != "" {
				continue
			}

			for _, found := range p.network.Ask(c, w.Target) {
				switch {
				case !p.intrudes(c, found):
				case found.Verdict == api.Passes || found.Cause == reach.NotListening || found.Cause == reach.DoubtfulProbe:
					return fmt.Sprintf("%s gets through to %s: %s", c, p.describe(w.Target, found), p.network.Allowance(found))
				case doubt == "" && found.Depends != "":
					doubt = fmt.Sprintf("%s may get through to %s, depending on %s: %s",
						c, p.describe(w.Target, found), found.Depends, p.network.Allowance(found))
				case doubt == "":
					doubt = fmt.Sprintf("%s may get through to %s: %s", c, p.describe(w.Target, found), reasonOf(found))
				}
			}
		}
	}
	return doubt
}

func (p *proof) findWays() {
	if p.futures != nil {
		return
	}
	p.futures = p.futurePods(p.servers)

	seen := map[reach.Target]bool{}
	for _, server := range p.servers {
		for _, t := range p.network.WaysTo(server, p.path) {
			if seen[t] {
				continue
			}
			seen[t] = true

			w := way{Target: t}
			if names, isAll := p.network.Candidates(t); !isAll {
				w.candidates = map[schema.Name]bool{}
				for _, name := range names {
					w.candidates[name] = true
				}
			}
			p.ways = append(p.ways, w)
		}
	}
}

// mayDial reports whether a way is worth a question for a client.
func (p *proof) mayDial(c reach.Client, w way) bool {
	switch pod := p.pods[c.Pod]; {
	case c.Address.IsValid() && w.Address.IsValid():
		return c.Address.Is4() == w.Address.Is4()
	case c.Address.IsValid():
		return w.Family == schema.FamilyOf(c.Address)
	case w.Via != "" && p.network.IsAnnounced(w.Address), w.Family != 0 && !slices.Contains(p.network.Families(), w.Family):
		return false
	case pod != nil && p.path != "" && p.config.Cluster.Ingress.ClassOf(pod) != nil:
		return false // the proxies serve the URL
	case pod != nil && w.candidates != nil:
		return w.candidates[c.Pod]
	}
	return true
}

// intrudes reports whether a way may bring a client to one of the servers, although some rule could stop it.
func (p *proof) intrudes(c reach.Client, w reach.Way) bool {
	isItself := c.Pod.Name != "" && w.Server.Pod == c.Pod
	isOtherPath := p.path != "" && w.Path != "" && w.Path != p.path

	return w.Verdict != api.Fails && !w.IsUnstoppable && !isItself && !isOtherPath && slices.Contains(p.servers, w.Server)
}

// describe names a server, and the way to it unless that is its own address.
func (p *proof) describe(t reach.Target, w reach.Way) string {
	entrance := p.network.Entrance(t)
	if entrance == "" {
		return w.Server.String()
	}
	return fmt.Sprintf("%s by %s", w.Server, entrance)
}

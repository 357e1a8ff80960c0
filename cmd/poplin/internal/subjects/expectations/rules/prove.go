package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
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
	// families are those of the pods.
	families []schema.Family

	pods map[schema.Name]*schema.Pod
	// hostPods has the pods in the host's network, by node.
	hostPods map[string][]*schema.Pod
	// unknownPorts has an entry of ports for each container that publishes a port which only the hosts know.
	unknownPorts map[schema.Name]string
	// everybody is the result of clientsFor without ranges, or nil.
	everybody []reach.Client
	// followed counts the ways of all proofs.
	followed int
}

// maxWays limits the proofs of one revision to a few seconds. A node needs their result before it can accept the revision.
const maxWays = 1_000_000

// maxSearched is how many ways a statement follows in search of a counterexample if its proof cannot fit into maxWays.
const maxSearched = 10_000

// tooLarge is the problem of each statement that is not proven within maxWays.
const tooLarge = "the Expectations of these documents need more than 1,000,000 connections for their proof; " +
	"state fewer, or name the clients in deny instead of only"

// ask is reach.Network.Ask, and counts the work.
func (w *world) ask(c reach.Client, t reach.Target) reach.Answer {
	answer := w.network.Ask(c, t)
	w.followed += len(answer)
	return answer
}

// newWorld returns the world of a revision. published may be nil.
func newWorld(c *schema.Config, published consequence.Published) *world {
	var unknownPorts map[schema.Name]string
	if len(c.Cluster.RuntimePods) > 0 {
		_, c = access.WithContainers(c, c)
		unknownPorts = addProjects(c, published)
	}

	w := &world{
		config: c, network: reach.Assume(c, firewallrules.FilterOf), rules: policy.NewRules(c),
		pods: map[schema.Name]*schema.Pod{}, hostPods: map[string][]*schema.Pod{}, unknownPorts: unknownPorts,
	}
	w.families = w.network.Families()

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
	// isHarmless says that only the Expectation needs a correction, because a client that it names is gone.
	isHarmless bool
}

const pathTo = "spec.to"

// proof has what the statements of one Expectation share.
type proof struct {
	*world
	destination
	expectation *schema.Expectation
	allow, deny []entry
	clients     []reach.Client

	// futures is nil until a statement needs it.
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
	// Without this, admission would reject the revision, and so its revocations.
	if err := panics.Catch(func() error { out = w.findFailures(e); return nil }); err != nil {
		return []failure{{place: e.Place, path: pathTo, message: err.Error()}}
	}
	return out
}

func (w *world) findFailures(e *schema.Expectation) (out []failure) {
	d, err := w.findDestination(e)
	if err != nil {
		return []failure{{place: e.To.Place, path: pathTo, message: fmt.Sprintf("to %s: %v", e.To.Text, err)}}
	}

	p := &proof{world: w, destination: d, expectation: e, clients: w.clientsFor(e)}
	p.allow, p.deny = w.entriesOf(e, e.Allow, p.clients), w.entriesOf(e, e.Deny, p.clients)

	check := func(field string, entries []entry, counterexample func(entry) string) {
		for i, entry := range entries {
			f := failure{place: entry.Place, path: fmt.Sprintf("spec.%s[%d]", field, i), message: "it matches no pod, node or address"}
			if slices.ContainsFunc(p.clients, func(c reach.Client) bool { return w.matches(entry, c) != api.Fails }) {
				f.message = counterexample(entry)
			} else {
				f.isHarmless = field == "deny" || entry.Name != ""
			}

			if f.message != "" {
				f.message = field + " " + entry.Text + ": " + f.message
				out = append(out, f)
			}
		}
	}
	check("allow", p.allow, p.checkAllowed)
	check("deny", p.deny, p.checkDenied)

	if e.Only {
		if problem := p.checkOnly(); problem != "" {
			out = append(out, failure{place: e.Place, path: "spec.only", message: "only: " + problem})
		}
	}
	return out
}

// checkAllowed returns a connection of an entry's clients that does not get through, or "".
func (p *proof) checkAllowed(e entry) string {
	clients := lists.Filter(p.clients, func(c reach.Client) bool { return p.matches(e, c) != api.Fails && !p.isException(p.deny, e, c) })

	for _, c := range clients {
		if p.followed > maxWays {
			return tooLarge
		}

		// Nothing can be proven about the rules of an external node, so a group does not ask for that.
		isExternal := c.Node != "" && !slices.Contains(p.network.Nodes(), c.Node)
		if e.hasOutsiders && !c.Address.IsValid() || e.Group != "" && isExternal {
			continue
		}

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

	if !c.Address.IsValid() {
		targets = p.inEachFamily(targets)
	}

	if lookup := p.network.Lookup(c); p.needsDNS && lookup.Verdict() != api.Passes {
		return fmt.Sprintf("%s cannot look up the name: %s", c, reasonOf(lookup.Worst()))
	}

	// With a traffic policy Local, clients use the node ports of the nodes that have an endpoint.
	answers := lists.Map(targets, func(t reach.Target) reach.Answer { return p.ask(c, t) })
	hasEntrance := slices.ContainsFunc(answers, func(a reach.Answer) bool { return a.Verdict() != api.Fails })

	for i, answer := range answers {
		verb := map[api.Verdict]string{api.Fails: "cannot reach", api.Partly: "cannot reach all endpoints of", api.Unknown: "may not reach"}
		worst := answer.Worst()

		if answer.Verdict() != api.Passes && (!hasEntrance || worst.Cause != reach.NoLocalEndpoint || targets[i].Node == "") {
			family := consequence.Either(targets[i].Family == 0, "", " by "+targets[i].Family.String())
			return fmt.Sprintf("%s %s %s%s: %s", c, verb[answer.Verdict()], targets[i], family, reasonOf(worst))
		}
	}
	return ""
}

// inEachFamily returns the targets in each family that both they and the pods have.
func (p *proof) inEachFamily(targets []reach.Target) (out []reach.Target) {
	for _, t := range targets {
		families := lists.Filter(p.families, func(f schema.Family) bool { return p.network.HasFamily(t, f) })
		if len(families) < 2 {
			families = []schema.Family{0}
		}

		for _, t.Family = range families {
			out = append(out, t)
		}
	}
	return out
}

func reasonOf(w reach.Way) string {
	reason, remedy := w.Reason()
	return strings.TrimSuffix(reason+"; "+remedy, "; ")
}

package access

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	maxNames = 3 // in a list
	maxPorts = 8 // ranges in a list

	allPods = "all pods"
)

func (c *comparison) sentence(kind Kind, format string, args ...any) Change {
	if c.audit {
		format = "once enforced, " + format
	}
	return Change{Kind: kind, What: fmt.Sprintf(format, args...), IsHarmful: kind == Lost && !c.audit}
}

// harmful returns a sentence that is harmful once the policies are enforced.
func (c *comparison) harmful(kind Kind, format string, args ...any) Change {
	change := c.sentence(kind, format, args...)
	change.IsHarmful = !c.audit
	return change
}

// describePair returns a sentence such as "shop/web can no longer reach shop/db:5432".
func (c *comparison) describePair(kind Kind, d *difference) Change {
	from, _ := c.names(d.from, d.to)
	to, isOne := c.names(d.to, d.from)
	ports := c.ports.sets[d.ports]
	if kind == Lost && c.isUnused(d) {
		return c.sentence(kind, "%s can still reach %s, but only on port %s", from, to, portsText(policy.AllPorts().Without(ports)))
	}

	isRest := ports.Contains(policy.OtherProtocols, 0) // only a rule without ports allows these
	if kind == Gained && isRest && !ports.IsAll() {
		return c.sentence(kind, "%s can now reach %s on all ports, not only on %s", from, to, portsText(policy.AllPorts().Without(ports)))
	}

	verb, rest, every := "can now reach", " and all other ports", " on all ports"
	if kind == Lost {
		verb, rest, every = "can no longer reach", " or any other port", " on any port"
		to = strings.NewReplacer(allPods, "any pod", "all other pods", "any other pod").Replace(to)
	}

	switch declared := c.declared(d); {
	case !isRest && isOne:
		to += ":" + portsText(ports)
	case !isRest:
		to += " on port " + portsText(ports)
	case isOne && len(declared) > 0:
		to += ":" + portsText(declared) + rest
	default:
		to += every
	}

	if isRest && !ports.IsAll() {
		to += " except " + portsText(policy.AllPorts().Without(ports))
	}
	return c.sentence(kind, "%s %s %s", from, verb, to)
}

// portsText lists ports. TCP is implied, except for port 53, which readers take for UDP.
func portsText(p policy.Ports) string {
	var parts []string
	for _, r := range p[:min(len(p), maxPorts)] {
		text := r.String()
		if text == "53" {
			text += "/tcp"
		}
		parts = append(parts, text)
	}

	if len(p) > maxPorts {
		parts = append(parts, "…")
	}
	return strings.Join(parts, ",")
}

// names returns the words for one side of a difference, and whether they are the name of one pod or workload.
func (e *ends) names(side, other []int) (text string, isOne bool) {
	if !e.list[side[0]].isPod() {
		return e.rangeNames(side), false
	}

	// A pod always reaches itself, so it is neither listed nor an exception.
	self := -1
	if len(other) == 1 && len(e.list[other[0]].pods) == 1 {
		self = other[0]
	}

	listed := e.listPods(slices.DeleteFunc(slices.Clone(side), func(i int) bool { return i == self }))
	if len(listed) == 1 && !strings.HasPrefix(listed[0], allPods) {
		return listed[0], true
	}

	missing := slices.DeleteFunc(slices.Clone(e.existing), func(i int) bool {
		_, found := slices.BinarySearch(side, i)
		return found || i == self
	})

	switch exceptions := e.listPods(missing); {
	case len(missing) == 0 && self >= 0:
		return "all other pods", false
	case len(missing) == 0:
		return allPods, false
	case len(listed) > maxNames && len(exceptions) < len(listed):
		return allPods + " except " + join(exceptions), false
	}
	return join(listed), false
}

func (e *ends) podNames(groups []int) string {
	listed := e.listPods(groups)
	if len(groups) == len(e.groups) && len(listed) > 1 {
		return allPods
	}
	return join(listed)
}

// isOneWorkload reports whether some groups have one name.
func (e *ends) isOneWorkload(groups []int) bool {
	first := workloadOf(e.list[groups[0]].pods[0])
	return !slices.ContainsFunc(groups, func(i int) bool {
		return slices.ContainsFunc(e.list[i].pods, func(p *schema.Pod) bool { return workloadOf(p) != first })
	})
}

// listPods returns the sorted names of the pods of some groups. A whole namespace of several workloads,
// and all replicas of a workload, have one name.
func (e *ends) listPods(groups []int) []string {
	workloads, namespaces := map[schema.Name][]*schema.Pod{}, map[string]int{}
	for _, i := range groups {
		for _, p := range e.list[i].pods {
			name := workloadOf(p)
			workloads[name] = append(workloads[name], p)
			namespaces[p.Namespace]++
		}
	}

	var out []string
	for name, pods := range workloads {
		switch all := e.namespaces[name.Namespace]; {
		case namespaces[name.Namespace] == all && len(pods) < all:
			out = append(out, allPods+" of "+name.Namespace)
		case len(pods) > 1 && len(pods) == e.workloads[name]:
			out = append(out, name.String())
		default:
			for _, p := range pods {
				out = append(out, p.Meta.Name.String())
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// workloadOf returns the name that a pod shares with its replicas.
func workloadOf(p *schema.Pod) schema.Name {
	name := cmp.Or(p.Labels["app"], p.Labels["app.kubernetes.io/name"], p.Labels["com.docker.compose.service"], p.Meta.Name.Name)
	return schema.Name{Namespace: p.Namespace, Name: name}
}

// rangeNames returns the words for ranges of addresses: the outermost ones, and what they lack.
func (e *ends) rangeNames(ranges []int) string {
	has := map[*end]bool{}
	for _, i := range ranges {
		has[e.list[i]] = true
	}

	var roots, outer, lacking []string
	families := 0
	for _, r := range e.list[len(e.groups):] {
		if r.prefix.Bits() == 0 {
			families++
		}

		switch {
		case has[r] && r.prefix.Bits() == 0:
			roots = append(roots, schema.FamilyOf(r.prefix.Addr()).String())
		case has[r] && !has[r.parent]:
			outer = append(outer, r.prefix.String())
		case !has[r] && has[r.parent]:
			lacking = append(lacking, r.prefix.String())
		}
	}

	if len(roots) > 0 && len(roots) == families {
		outer = slices.Insert(outer, 0, "addresses outside the pod network")
	} else if len(roots) > 0 {
		outer = slices.Insert(outer, 0, roots[0]+" addresses outside the pod network")
	}
	if len(lacking) > 0 {
		return join(outer) + " (except " + join(lacking) + ")"
	}
	return join(outer)
}

// join returns "a, b and c", or "a, b, c and 4 more".
func join(names []string) string {
	switch n := len(names); {
	case n > maxNames+1:
		return text.JoinFirst(names, maxNames, ", ")
	case n > 1:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

// EgressLimits returns a clause that names the policies that limit the connections of a pod, or says why none does.
func EgressLimits(c *schema.Config, pod *schema.Pod) string {
	if c.PolicyMode() != schema.PolicyEnforce {
		return "it reaches all pods, because the Cluster does not enforce policies"
	}

	names := lists.Map(policy.NewRules(c).Isolating(policy.Egress, pod), (*schema.NetworkPolicy).String)

	if len(names) == 0 {
		return "it reaches all pods that admit it, because no egress policy in the namespace " + pod.Namespace + " selects it"
	}
	return "its egress is limited by NetworkPolicy " + strings.Join(names, ", ")
}

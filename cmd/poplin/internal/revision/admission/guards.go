package admission

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// The guards that concern all documents.
var (
	unsafeGuard  = guard.Guard{Kind: guard.Access, Check: checkUnsafe}
	listsGuard   = guard.Guard{Kind: guard.Loss, Check: checkLists}
	rosterGuard  = guard.Guard{Kind: guard.Loss, Check: checkRoster}
	numbersGuard = guard.Guard{Kind: guard.Loss, Check: checkNumbers}
)

// Check returns why a node with a history holds back the step from one revision to the next, whatever its host is like.
// Undoing its last step needs no acknowledgement, and neither does removing just what a recent revision has added.
// No history lets a mistake open a route.
func Check(subjects guard.Subjects, log history.Log, current, next Documents) guard.Reasons {
	return append(checkRestrictions(subjects, current, next), checkLosses(subjects, log, current, next)...)
}

// checkRestrictions returns the reasons why a mistake lets more clients in: an unsafe document, and the first of a subject.
func checkRestrictions(subjects guard.Subjects, current, next Documents) guard.Reasons {
	step := guard.Step{Before: current.Config, After: next.Config}
	return append(guard.All(step, unsafeGuard), guard.First(step, subjects.Guards(guard.Access)...)...)
}

// checkLosses returns a reason if documents or their numbers go in a way that is usually an accident.
func checkLosses(subjects guard.Subjects, log history.Log, current, next Documents) guard.Reasons {
	step := guard.Step{Before: current.Config, After: next.Config}
	limits, losses := subjects.Guards(guard.Limit), subjects.Guards(guard.Loss)

	all := slices.Concat([]guard.Guard{listsGuard, removalGuard(subjects)}, limits, []guard.Guard{rosterGuard, numbersGuard}, losses)
	reasons := guard.First(step, all...)
	switch {
	case len(reasons) == 0:
		return nil
	case log.Returns(current.Digest, next.Digest):
		return guard.First(step, rosterGuard)
	case log.Reverts(changes.Between(current.Config, next.Config)):
		step.IsRevert = true
		return guard.First(step, slices.Concat([]guard.Guard{listsGuard, rosterGuard, numbersGuard}, limits, losses)...)
	}
	return reasons
}

// checkLists returns a reason if a Service or Pod disappears together with a new error in a list.
// The parser ignores such a list instead of refusing the tree.
func checkLists(step guard.Step) string {
	before, after := step.Before, step.After
	i := slices.IndexFunc(after.ListErrors, func(e string) bool { return !slices.Contains(before.ListErrors, e) })
	if i < 0 {
		return ""
	}

	kept := map[string]bool{}
	for _, name := range listable(after) {
		kept[name] = true
	}
	for _, name := range listable(before) {
		if !kept[name] {
			return fmt.Sprintf("it removes %s, and a list has an error: %s", name, after.ListErrors[i])
		}
	}
	return ""
}

// listable names the documents that a ServiceList or PodList can have.
func listable(c *schema.Config) (names []string) {
	for _, s := range c.Services {
		names = append(names, "Service "+s.Name.String())
	}
	for _, p := range c.Pods {
		names = append(names, "Pod "+p.Name.String())
	}
	return names
}

// checkRoster returns a reason if a revision removes the last Node document.
// Without Node documents, nodes accept packets of the overlay from any host.
func checkRoster(step guard.Step) string {
	if len(step.Before.Nodes) == 0 || len(step.After.Nodes) > 0 {
		return ""
	}
	return "it has no Node documents any more, so that any host could send packets to pods"
}

// maxMovedNumbers is how many numbers checkNumbers names.
const maxMovedNumbers = 3

// checkNumbers returns a reason if clients of a service would no longer find it,
// because an automatic address or node port changes.
func checkNumbers(step guard.Step) string {
	before, after := step.Before, step.After
	var moved []string
	for was, now := range changes.Pairs(before.Services, after.Services, serviceName) {
		if was != nil && now != nil && len(now.Automatic) > 0 {
			moved = append(moved, movedNumbers(was, now, after.Cluster)...)
		}
	}
	return strings.Join(text.Shorten(moved, maxMovedNumbers), "; ")
}

// movedNumbers describes the numbers of a service that change although its
// document could specify the old ones.
func movedNumbers(before, after *schema.Service, c *schema.Cluster) []string {
	var out []string
	check := func(field, old, now string) {
		if slices.Contains(after.Automatic, now) {
			out = append(out, fmt.Sprintf("it changes the %s of %s from %s to %s; add `%s: %s` to keep it", field, after.Name, old, now, field, old))
		}
	}
	addresses := func(field string, old, now []netip.Addr, allowed func(netip.Addr) bool) {
		for _, a := range now {
			i := slices.IndexFunc(old, func(o netip.Addr) bool { return o.Is4() == a.Is4() })
			if i >= 0 && old[i] != a && allowed(old[i]) {
				check(field, old[i].String(), a.String())
			}
		}
	}
	addresses("clusterIP", before.ClusterIPs, after.ClusterIPs, func(a netip.Addr) bool {
		return slices.ContainsFunc(c.ServiceCIDRs, func(p netip.Prefix) bool { return p.Contains(a) })
	})
	addresses("loadBalancerIP", before.LoadBalancerIPs, after.LoadBalancerIPs, func(a netip.Addr) bool {
		return slices.ContainsFunc(c.LoadBalancerCIDRs, func(r schema.AddrRange) bool { return r.Contains(a) })
	})
	nodePort := func(field string, old, now uint16, p schema.Protocol) {
		if old != 0 && old != now && c.NodePortRange.Contains(old) {
			check(field, fmt.Sprint(old), fmt.Sprintf("%d/%s", now, p))
		}
	}
	for _, p := range after.Ports {
		i := slices.IndexFunc(before.Ports, func(o schema.ServicePort) bool { return o.Name == p.Name && o.Protocol == p.Protocol })
		if i >= 0 {
			nodePort("nodePort", before.Ports[i].NodePort, p.NodePort, p.Protocol)
		}
	}
	nodePort("healthCheckNodePort", before.HealthCheckNodePort, after.HealthCheckNodePort, schema.TCP)
	return out
}

// removalGuard holds back a revision that removes more documents than the Cluster's removalLimit, which is
// usually an accident. A changed annotation poplin/allow-removal allows that many.
func removalGuard(subjects guard.Subjects) guard.Guard {
	return guard.Guard{Kind: guard.Limit, Check: func(step guard.Step) string {
		removed, total := countRemoved(subjects, step.Before, step.After)
		if limit := changes.RemovalLimit(step.Before, step.After, total); removed > limit {
			return fmt.Sprintf("it removes %d of %d documents, and the limit is %d", removed, total, limit)
		}
		return ""
	}}
}

// countRemoved returns how many documents a later revision no longer has, and how
// many the earlier one has. The Cluster and Secrets do not count. A Pod with a nodeSelector
// counts once for each node.
func countRemoved(subjects guard.Subjects, before, after *schema.Config) (removed, total int) {
	total = len(before.Pods)
	for kind, n := range before.ByKind {
		if kind != "Cluster" && kind != "Pod" && kind != "Secret" {
			total += n
		}
	}
	removed = len(changes.Removed(before.Nodes, after.Nodes, func(n *schema.Node) schema.Name { return n.Meta.Name })) +
		len(changes.Removed(before.Subnets, after.Subnets, func(s *schema.Subnet) schema.Name { return s.Meta.Name })) +
		len(changes.Removed(before.Pods, after.Pods, func(p *schema.Pod) schema.Name { return p.Meta.Name })) +
		len(changes.Removed(before.Services, after.Services, serviceName))

	for _, rules := range subjects {
		if rules.CountRemoved != nil {
			removed += rules.CountRemoved(before, after)
		}
	}

	documents := map[schema.Name]bool{}
	for _, name := range changes.Removed(before.Slices, after.Slices, sliceName) {
		if document := documentName(name); !hasSlice(after.Slices, document) {
			documents[document] = true
		}
	}
	return removed + len(documents), total
}

func serviceName(s *schema.Service) schema.Name { return s.Meta.Name }

func sliceName(s *schema.EndpointSlice) schema.Name { return s.Meta.Name }

// documentName returns the name of a slice's document. An Endpoints document
// becomes one slice per subset, named NAME:SUBSET.
func documentName(slice schema.Name) schema.Name {
	name, _, _ := strings.Cut(slice.Name, ":")
	return schema.Name{Namespace: slice.Namespace, Name: name}
}

// hasSlice reports whether any slice in list comes from document.
func hasSlice(list []*schema.EndpointSlice, document schema.Name) bool {
	for _, prefix := range []string{document.Name, document.Name + ":"} {
		i, _ := slices.BinarySearchFunc(list, schema.Name{Namespace: document.Namespace, Name: prefix}, func(s *schema.EndpointSlice, n schema.Name) int {
			return s.Meta.Name.Compare(n)
		})
		if i < len(list) && documentName(list[i].Meta.Name) == document {
			return true
		}
	}
	return false
}

// CheckCluster rejects documents of another cluster. The node's existing
// objects are marked with the current cluster's name, and would be left behind.
func CheckCluster(before, after *schema.Config) schema.Diagnostics {
	oldName, newName := before.Cluster.Meta.Name.Name, after.Cluster.Meta.Name.Name
	if oldName == newName {
		return nil
	}
	return schema.Diagnostics{{
		Severity: schema.Error, File: after.Cluster.Place.File, Line: after.Cluster.Place.Line, Column: after.Cluster.Place.Column,
		Object: "Cluster " + newName, Path: "metadata.name",
		Message: fmt.Sprintf("this node belongs to cluster %q; to move it to %q, stop the daemon, run `poplin cleanup`, and start the daemon", oldName, newName),
	}}
}

// MayRevoke reports whether the step from one revision to the next revokes the nodes that it removes, even if it is held back.
// Only the guards against lost documents prevent that, because such an accident would split the cluster.
func MayRevoke(subjects guard.Subjects, log history.Log, current, next Documents) bool {
	step := guard.Step{Before: current.Config, After: next.Config}
	if checkRoster(step) != "" {
		return false
	}

	return removalGuard(subjects).Check(step) == "" ||
		log.Returns(current.Digest, next.Digest) ||
		log.Reverts(changes.Between(current.Config, next.Config))
}

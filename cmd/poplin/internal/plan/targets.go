package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/schema"
)

// compareTargets finds services whose selector or targetPort no longer leads to a pod. The number of
// endpoints does not show that if the pods are not ready, or if the port is a number.
func (c *comparison) compareTargets(before, after *schema.Config) {
	oldPods, newPods := podSelector{pods: before.Pods}, podSelector{pods: after.Pods}
	samePods := slices.Equal(before.Pods, after.Pods)

	for was, s := range keptServices(before, after) {
		sameSelector := maps.Equal(was.Selector, s.Selector)
		unchanged := samePods && sameSelector && slices.EqualFunc(was.Ports, s.Ports, sameTarget)
		if unchanged || len(was.Selector)+len(s.Selector) == 0 || s.Type == schema.ExternalName {
			continue
		}

		if was.ResetsConnections && !was.Headless && !sameSelector {
			c.Add(topology, "%s resets its open connections to the endpoints that it no longer selects", s.Meta.Name)
		}

		name, former, selected := s.Meta.Name, oldPods.selectFor(was), newPods.selectFor(s)
		switch {
		case len(s.Selector) == 0 && hasSlices(after, s):
			c.Add(topology, "%s takes its endpoints from EndpointSlices, and no longer selects pods", name)
		case len(s.Selector) == 0:
			c.Add(outage, "%s has no endpoints: it has neither a selector nor EndpointSlices", name)
		case len(selected) > 0:
			c.compareSelected(was, s, former, selected)
		case c.HidesContainers:
			c.compareUnknownTargets(was, s)
		case !sameSelector:
			c.Add(outage, "%s has no endpoints: its new selector %s matches no pod", name, schema.SelectorText(s.Selector))
		case len(former) > 0 && !c.emptied[name]:
			c.Add(outage, "%s has no endpoints: its selector %s no longer matches a pod", name, schema.SelectorText(s.Selector))
		}
	}
}

// compareSelected describes the changes of a service that selects some pods, and has selected the former ones.
func (c *comparison) compareSelected(was, s *schema.Service, former, selected []*schema.Pod) {
	isDropped := func(p *schema.Pod) bool { return !p.HasLabels(s.Selector) }
	if slices.ContainsFunc(former, isDropped) {
		c.Add(topology, "%s selects other pods: %s instead of %s",
			s.Meta.Name, schema.SelectorText(s.Selector), schema.SelectorText(was.Selector))
	}

	// Pods need not declare their ports, and other nodes do not publish the unnamed ones of containers.
	hasPorts := slices.ContainsFunc(selected, func(p *schema.Pod) bool { return len(p.Ports) > 0 })
	hasContainers := slices.ContainsFunc(selected, func(p *schema.Pod) bool { return p.Engine != "" })

	for _, port := range s.Ports {
		isNew := !slices.ContainsFunc(was.Ports, func(p schema.ServicePort) bool { return sameTarget(p, port) })
		isNamed := port.Target.Number == 0

		if !declares(selected, port) && (isNew || declares(former, port) && (hasPorts || isNamed)) {
			c.addMissingTarget(s, port, hasPort(was, port) && (isNamed || !hasContainers))
		}
	}
}

// compareUnknownTargets describes the changes of a service that can only select containers, which are not known.
func (c *comparison) compareUnknownTargets(was, s *schema.Service) {
	if !maps.Equal(was.Selector, s.Selector) {
		c.Add(topology, "%s has endpoints only if containers match its new selector %s", s.Meta.Name, schema.SelectorText(s.Selector))
	}

	for _, port := range s.Ports {
		if hasPort(was, port) && !slices.ContainsFunc(was.Ports, func(p schema.ServicePort) bool { return sameTarget(p, port) }) {
			target := fmt.Sprintf("%d/%s", port.Target.Number, port.Protocol)
			if port.Target.Number == 0 {
				target = "the port named " + port.Target.Name
			}
			c.Add(topology, "%s now sends port %d to %s, on which its containers must listen", s.Meta.Name, port.Port, target)
		}
	}
}

// hasPort reports whether a service answers on the number of a port.
func hasPort(s *schema.Service, port schema.ServicePort) bool {
	return slices.ContainsFunc(s.Ports, func(p schema.ServicePort) bool { return p.Port == port.Port && p.Protocol == port.Protocol })
}

// addMissingTarget reports a port that no selected pod declares.
func (c *comparison) addMissingTarget(s *schema.Service, port schema.ServicePort, takesAway bool) {
	level := consequence.HarmfulIf(takesAway)
	if port.Target.Number == 0 {
		c.Add(level, "%s has no endpoints for port %d: no selected pod has a %s port named %s",
			s.Meta.Name, port.Port, port.Protocol, port.Target.Name)
		return
	}
	c.Add(level, "%s sends port %d to %d/%s, which no selected pod declares", s.Meta.Name, port.Port, port.Target.Number, port.Protocol)
}

func sameTarget(a, b schema.ServicePort) bool {
	return a.Target == b.Target && a.Protocol == b.Protocol
}

// declares reports whether one of the pods lists the target of a service's port.
func declares(pods []*schema.Pod, port schema.ServicePort) bool {
	isTarget := func(p schema.ContainerPort) bool {
		return p.Protocol == port.Protocol && (p.Port == port.Target.Number || port.Target.Number == 0 && p.Name == port.Target.Name)
	}
	return slices.ContainsFunc(pods, func(p *schema.Pod) bool { return slices.ContainsFunc(p.Ports, isTarget) })
}

// podSelector finds the pods of services. It builds its index when it is first asked.
type podSelector struct {
	pods    []*schema.Pod
	byLabel map[podLabel][]*schema.Pod
}

type podLabel struct{ namespace, key, value string }

func (x *podSelector) selectFor(s *schema.Service) []*schema.Pod {
	if x.byLabel == nil {
		x.byLabel = map[podLabel][]*schema.Pod{}
		for _, p := range x.pods {
			for key, value := range p.AllLabels() {
				label := podLabel{p.Namespace, key, value}
				x.byLabel[label] = append(x.byLabel[label], p)
			}
		}
	}

	for key, value := range s.Selector { // any of the labels narrows the search
		candidates := slices.Clone(x.byLabel[podLabel{s.Namespace, key, value}])
		return slices.DeleteFunc(candidates, func(p *schema.Pod) bool { return !p.HasLabels(s.Selector) })
	}
	return nil
}

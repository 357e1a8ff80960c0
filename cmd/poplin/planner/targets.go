package planner

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// compareTargets finds services whose changed selector or targetPort leads to no pod. The number of
// endpoints does not show that if the pods are not ready, or if the port is a number.
func (c *comparison) compareTargets(before, after *schema.Config) {
	old := make(map[schema.Name]*schema.Service, len(before.Services))
	for _, s := range before.Services {
		old[s.Meta.Name] = s
	}
	oldPods, newPods := podSelector{pods: before.Pods}, podSelector{pods: after.Pods}

	for _, s := range after.Services {
		was := old[s.Meta.Name]
		if was == nil || len(s.Selector) == 0 || s.Type == schema.ExternalName {
			continue
		}

		sameSelector := maps.Equal(was.Selector, s.Selector)
		if sameSelector && slices.EqualFunc(was.Ports, s.Ports, sameTarget) {
			continue
		}

		selected := newPods.selectFor(s)
		if len(selected) == 0 && !sameSelector {
			c.add(outage, "%s has no endpoints: its new selector %s matches no pod", s.Meta.Name, selectorText(s.Selector))
		}
		if len(selected) == 0 {
			continue
		}

		for _, port := range s.Ports {
			isNew := !slices.ContainsFunc(was.Ports, func(p schema.ServicePort) bool { return sameTarget(p, port) })
			if !declares(selected, port) && (isNew || declares(oldPods.selectFor(was), port)) {
				c.addMissingTarget(s, port)
			}
		}
	}
}

func (c *comparison) addMissingTarget(s *schema.Service, port schema.ServicePort) {
	if port.Target.Number == 0 {
		c.add(outage, "%s has no endpoints for port %d: no selected pod has a %s port named %s",
			s.Meta.Name, port.Port, port.Protocol, port.Target.Name)
		return
	}
	c.add(outage, "%s sends port %d to %d/%s, which no selected pod declares", s.Meta.Name, port.Port, port.Target.Number, port.Protocol)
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

func selectorText(selector map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(selector)) {
		pairs = append(pairs, fmt.Sprintf("%s=%s", key, selector[key]))
	}
	return strings.Join(pairs, ",")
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
			for key, value := range p.Labels {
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

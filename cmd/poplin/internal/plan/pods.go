package plan

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

func podName(p *schema.Pod) schema.Name { return p.Meta.Name }

// comparePods finds the pods that move to another host, and those whose probes ask a port on which they may not listen.
func (c *comparison) comparePods(before, after *schema.Config) {
	var probes podsByText
	var ending []string // the nodes that lose a network namespace
	selector := podSelector{pods: after.Pods}

	for was, now := range changes.Pairs(before.Pods, after.Pods, podName) {
		if was != nil && hasNamespace(was) && (now == nil || now.NodeName != was.NodeName || now.HostNetwork) {
			ending = lists.AppendNew(ending, was.NodeName)
		}
		if now == nil || now.Engine != "" {
			continue
		}

		if was != nil && was.NodeName != now.NodeName {
			c.addMove(was, now, &selector)
		}

		for _, port := range strayProbePorts(after, now) {
			if was == nil || !slices.Contains(strayProbePorts(before, was), port) {
				what := fmt.Sprintf("Pods: %%d may never be ready: the readinessProbe asks port %d, which is not in ports", port)
				probes.add(consequence.HarmfulIf(was != nil && len(servicesOf(after, now)) > 0), what, now)
			}
		}
	}
	probes.report(c)

	if len(ending) > 0 {
		slices.Sort(ending)
		c.Add(other, "systemd units that run in a removed or moved Pod stop with it on %s", record.JoinNames(ending))
	}
}

// hasNamespace reports whether Poplin creates a network namespace for a pod.
func hasNamespace(p *schema.Pod) bool { return p.Engine == "" && !p.HostNetwork && !p.IsClient() }

// addMove describes a pod that gets another host. Its data stays behind, so the move is harmful unless replicas stay where they are.
func (c *comparison) addMove(was, now *schema.Pod, selector *podSelector) {
	what := fmt.Sprintf("pod %s moves from %s to %s", now.Meta.Name, was.NodeName, now.NodeName)

	stays := func(p *schema.Pod) bool {
		i, found := slices.BinarySearchFunc(c.Before.Config.Pods, p, schema.ComparePods)
		return found && c.Before.Config.Pods[i].NodeName == p.NodeName
	}
	selecting := servicesOf(c.After.Config, now)
	alone := lists.First(selecting, func(s *schema.Service) bool { return !slices.ContainsFunc(selector.selectFor(s), stays) })

	switch {
	case alone != nil:
		c.Add(outage, "%s, and %s has no pod that stays: its programs and data do not move with it", what, alone.Meta.Name)
	case len(selecting) == 0 && len(was.Ports) > 0:
		c.Add(outage, "%s: its programs and data do not move with it", what)
	default:
		c.Add(topology, "%s", what)
	}
}

// servicesOf returns the Services that select a pod.
func servicesOf(c *schema.Config, p *schema.Pod) []*schema.Service {
	return lists.Filter(c.Services, func(s *schema.Service) bool {
		return s.Namespace == p.Namespace && len(s.Selector) > 0 && p.HasLabels(s.Selector)
	})
}

// strayProbePorts returns the ports that the probes of a pod ask, although it does not declare them and no Service sends to them.
func strayProbePorts(c *schema.Config, p *schema.Pod) []uint16 {
	var out []uint16
	for _, probe := range p.Probes {
		port := probePort(&probe)
		isDeclared := func(own schema.ContainerPort) bool { return own.Port == port && own.Protocol == schema.TCP }
		if port != 0 && !slices.ContainsFunc(p.Ports, isDeclared) {
			out = lists.AppendNew(out, port)
		}
	}
	if len(out) == 0 {
		return nil
	}

	for _, s := range servicesOf(c, p) {
		for _, port := range s.Ports {
			out = slices.DeleteFunc(out, func(asked uint16) bool { return port.Protocol == schema.TCP && port.Target.Number == asked })
		}
	}
	return out
}

// probePort returns the port that a probe asks at its own endpoint, or 0. probe may be nil.
func probePort(probe *schema.Probe) uint16 {
	isOwn := func(host netip.Addr) bool { return !host.IsValid() || host.IsLoopback() }

	switch {
	case probe == nil:
	case probe.TCP != nil && isOwn(probe.TCP.Host):
		return probe.TCP.Port
	case probe.HTTP != nil && isOwn(probe.HTTP.Host):
		return probe.HTTP.Port
	}
	return 0
}

// podFields has the names that documents give to the fields of schema.Pod. The fields that it lacks are annotations, or no part of
// a document.
var podFields = map[string]string{
	"Labels": "labels", "Annotations": "annotations", "NodeName": "nodeName", "HostNetwork": "hostNetwork", "Hostname": "hostname",
	"Subdomain": "subdomain", "DNSPolicy": "dnsPolicy", "DNSConfig": "dnsConfig", "Ports": "ports", "HostPorts": "ports",
	"Probes": "readinessProbe", "Sysctls": "sysctls",
}

// addChangedPods lists the changed pods by the fields that differ.
func (c *comparison) addChangedPods() {
	var changed podsByText

	for was, now := range changes.Pairs(c.Before.Config.Pods, c.After.Config.Pods, podName) {
		if was == nil || now == nil {
			continue
		}

		differing := changes.ChangedFields(was, now)
		fields := map[string]bool{}
		for _, field := range differing {
			if name := podFields[field]; name != "" {
				fields[name] = true
			}
		}

		switch {
		case len(fields) > 0:
			changed.add(other, "Pods: %d changed in "+strings.Join(slices.Sorted(maps.Keys(fields)), ", "), now)
		case len(differing) > 0:
			changed.add(other, "Pods: %d changed", now)
		}
	}
	changed.report(c)
}

// podsByText collects the pods that share a consequence, such as the replicas of one document.
type podsByText struct {
	order []podsText
	names map[podsText][]string
}

// podsText has a format with a %d for the number of pods.
type podsText struct {
	importance consequence.Importance
	format     string
}

func (t *podsByText) add(importance consequence.Importance, format string, p *schema.Pod) {
	key := podsText{importance, format}
	if t.names == nil {
		t.names = map[podsText][]string{}
	}
	if t.names[key] == nil {
		t.order = append(t.order, key)
	}
	t.names[key] = append(t.names[key], p.Meta.Name.String())
}

func (t *podsByText) report(c *comparison) {
	for _, key := range t.order {
		c.AddNames(key.importance, key.format, t.names[key])
	}
}

package rules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// The labels that compose gives its containers.
const (
	projectLabel = "com.docker.compose.project"
	serviceLabel = "com.docker.compose.service"
)

// isOf reports whether a stand-in is a container of a Project.
func isOf(p *schema.Project, container *schema.Pod) bool {
	return container.Namespace == p.Meta.Name.Namespace && container.Labels[projectLabel] == p.NameOnHost()
}

// addProjects adds a stand-in for each service that a Project makes a pod, unless a selector has led to one. If the
// service publishes ports, it also gets a pod with these ports and its labels on each node of the Project. published may be nil.
// It returns an entry of ports for each such pod whose container port only the hosts know.
func addProjects(c *schema.Config, published consequence.Published) (unknownPorts map[schema.Name]string) {
	c.PodsByNode, unknownPorts = nil, map[schema.Name]string{}
	for _, p := range c.Projects {
		var all []consequence.PublishedPort
		if published != nil && len(p.Pods) > 0 {
			all = published(p)
		}

		for _, service := range p.Pods {
			labels := map[string]string{projectLabel: p.NameOnHost(), serviceLabel: service}
			name := schema.Name{Namespace: p.Meta.Name.Namespace, Name: "{" + schema.SelectorText(labels) + "}"}

			isSame := func(pod *schema.Pod) bool {
				return pod.Namespace == p.Meta.Name.Namespace && maps.Equal(pod.Labels, labels)
			}
			if !slices.ContainsFunc(c.Pods, isSame) {
				c.Pods = append(c.Pods, &schema.Pod{Meta: schema.Meta{Name: name, Labels: labels}})
			}

			ports := lists.Filter(all, func(port consequence.PublishedPort) bool { return port.Service == service })
			if len(ports) == 0 {
				continue
			}

			meta := schema.Meta{Name: name, Labels: withLabels(labels, ports[0].Labels), Place: p.Meta.Place}
			unknown := lists.First(ports, func(port consequence.PublishedPort) bool { return port.Targets.First == 0 })
			for _, node := range p.Nodes {
				meta.Name.Name = fmt.Sprintf("{%s of %s on %s}", service, p.NameOnHost(), node)
				c.Pods = append(c.Pods, &schema.Pod{Meta: meta, Engine: schema.Docker, NodeName: node, HostPorts: hostPorts(ports)})
				unknownPorts[meta.Name] = unknown.Entry
			}
		}
	}
	return unknownPorts
}

// withLabels returns the labels that compose sets, together with those of its files.
func withLabels(own map[string]string, pairs []string) map[string]string {
	out := map[string]string{}
	for _, pair := range pairs {
		if key, value, _ := strings.Cut(pair, "="); key != "" {
			out[key] = value
		}
	}

	maps.Copy(out, own)
	return out
}

// hostPorts returns a port of the host for each published port of a container. One that Docker chooses gets a number
// that no document is likely to name.
func hostPorts(published []consequence.PublishedPort) (out []schema.HostPort) {
	const firstChosen, chosenPorts = 49153, 16000

	for _, p := range published {
		for target := int(p.Targets.First); target > 0 && target <= int(p.Targets.Last); target++ {
			number := firstChosen + len(out)%chosenPorts
			if p.Ports.First != 0 {
				number = min(int(p.Ports.First)+target-int(p.Targets.First), int(p.Ports.Last))
			}

			port := schema.HostPort{Address: p.Address, Port: uint16(number), ContainerPort: uint16(target), Protocol: p.Ports.Protocol}
			out = append(out, port)
		}
	}
	return out
}

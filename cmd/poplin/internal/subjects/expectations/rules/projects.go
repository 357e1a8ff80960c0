package rules

import (
	"fmt"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/schema"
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
// service publishes ports, it also gets a pod with these ports on each node of the Project. published may be nil.
func addProjects(c *schema.Config, published consequence.Published) {
	c.PodsByNode = nil
	for _, p := range c.Projects {
		var ports []consequence.PublishedPort
		if published != nil && len(p.Pods) > 0 {
			ports = published(p)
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

			for _, node := range p.Nodes {
				name.Name = fmt.Sprintf("{%s of %s on %s}", service, p.NameOnHost(), node)
				pod := &schema.Pod{Meta: schema.Meta{Name: name, Labels: labels, Place: p.Meta.Place}, Engine: schema.Docker, NodeName: node}
				if pod.HostPorts = hostPorts(ports, service); len(pod.HostPorts) > 0 {
					c.Pods = append(c.Pods, pod)
				}
			}
		}
	}
}

// hostPorts returns the ports that a service publishes. Of a range, the first one stands for all. A port that Docker
// chooses gets a number that no document is likely to name.
func hostPorts(published []consequence.PublishedPort, service string) (out []schema.HostPort) {
	const chosenByDocker = 49153

	for _, p := range published {
		if p.Service == service && p.Target != 0 {
			port := schema.HostPort{Address: p.Address, Port: p.Ports.First, ContainerPort: p.Target, Protocol: p.Ports.Protocol}
			if port.Port == 0 {
				port.Port = chosenByDocker + uint16(len(out))
			}
			out = append(out, port)
		}
	}
	return out
}

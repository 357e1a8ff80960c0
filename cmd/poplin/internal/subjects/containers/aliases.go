package containers

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Labels that compose gives to containers.
const (
	composeProject = "com.docker.compose.project"
	composeService = "com.docker.compose.service"
	composeOneOff  = "com.docker.compose.oneoff" // True after `docker compose run`
)

// dockerName is a name for which Docker's DNS answers on a network, without asking the cluster.
type dockerName struct{ network, name string }

// IsLocalName tells the DNS server whether a pod of a Project means one of the project's own containers by a name.
// It reads the names each time, because a deployment can change them without an event for a running container.
func (d *Docker) IsLocalName(client netip.Addr, name string) bool {
	d.mu.Lock()
	labels := d.senders[client].labels
	d.mu.Unlock()

	if labels[deploy.DigestLabel] == "" {
		return false
	}

	names := deploy.ReadLocalNames(d.deployerDir, labels[composeProject])
	return slices.Contains(names[labels[composeService]], strings.ToLower(strings.TrimSuffix(name, ".")))
}

// isLocalToProject reports whether a name is a plain one on a network of one Project alone. Its pods never mean a Service by it.
func (n dockerName) isLocalToProject(all []docker.Container, shared string) bool {
	if n.network == shared || strings.Contains(n.name, ".") {
		return false
	}

	members := slices.DeleteFunc(slices.Clone(all), func(c docker.Container) bool {
		return !slices.ContainsFunc(c.Endpoints, func(e docker.Endpoint) bool { return e.Network == n.network })
	})
	isDeployed := func(c docker.Container) bool { return c.Labels[deploy.DigestLabel] != "" }
	isOfOther := func(c docker.Container) bool { return c.Labels[composeProject] != members[0].Labels[composeProject] }

	return slices.ContainsFunc(members, isDeployed) && !slices.ContainsFunc(members, isOfOther)
}

// nameProblems reports the names and aliases of containers that lead clients to the wrong server.
func nameProblems(all []docker.Container, shared string, c *schema.Config) []record.Problem {
	owners := map[dockerName][]docker.Container{}
	clients := map[string][]string{} // the namespaces of the pods on each network
	for _, container := range all {
		for _, e := range container.Endpoints {
			for _, name := range e.Names {
				key := dockerName{e.Network, name}
				owners[key] = append(owners[key], container)
			}
			if namespace := Namespace(container.Labels); len(container.Addresses) > 0 && !slices.Contains(clients[e.Network], namespace) {
				clients[e.Network] = append(clients[e.Network], namespace)
			}
		}
	}
	if len(clients) == 0 {
		return nil
	}

	services := make(map[schema.Name]*schema.Service, len(c.Services))
	for _, s := range c.Services {
		if c.Cluster.DNS.Enabled {
			services[s.Meta.Name] = s
		}
	}

	var out []record.Problem
	for _, key := range slices.SortedFunc(maps.Keys(owners), dockerName.compare) {
		meant := key.services(clients[key.network], c.Cluster.DNS.Domain)
		hidden := slices.DeleteFunc(meant, func(s schema.Name) bool {
			if services[s] == nil {
				return true
			}

			// On its own network, a compose project means its own containers by their name.
			return selectsAll(services[s], owners[key]) && (key.network != shared || onlyForwards(services[s], c.Pods))
		})
		onShared := owners[dockerName{shared, key.name}]

		switch {
		case len(hidden) > 0 && !key.isLocalToProject(all, shared):
			out = append(out, hidesService(key, owners[key], hidden, shared))
		case key.network == shared && !sameProject(owners[key]):
			out = append(out, nameShared(key, owners[key]))
		case len(onShared) > 0 && !sameProject(slices.Concat(owners[key], onShared)) && isOnBoth(all, key.network, shared):
			out = append(out, nameShadowed(key, owners[key], onShared, shared))
		}
	}
	return out
}

// selectsAll reports whether some containers are pods with the labels that a Service selects, on whichever node.
func selectsAll(s *schema.Service, all []docker.Container) bool {
	return len(s.Selector) > 0 && !slices.ContainsFunc(all, func(c docker.Container) bool {
		pod := schema.Pod{Meta: schema.Meta{Labels: c.Labels}, NodeName: s.Selector[schema.NodeLabel]}
		return len(c.Addresses) == 0 || Namespace(c.Labels) != s.Namespace || !pod.HasLabels(s.Selector)
	})
}

// onlyForwards reports whether a Service has one pod and changes no port, so that the address of the pod is as good as its own.
func onlyForwards(s *schema.Service, pods []*schema.Pod) bool {
	selected := lists.Count(pods, func(p *schema.Pod) bool { return p.Namespace == s.Namespace && p.HasLabels(s.Selector) })
	return selected <= 1 && !slices.ContainsFunc(s.Ports, func(p schema.ServicePort) bool { return p.Target.Number != p.Port })
}

func (n dockerName) compare(o dockerName) int {
	return slices.Compare([]string{n.name, n.network}, []string{o.name, o.network})
}

// services returns the Services that pods of some namespaces could mean by the name.
func (n dockerName) services(namespaces []string, domain string) []schema.Name {
	if len(namespaces) == 0 {
		return nil
	}

	short := strings.TrimSuffix(strings.TrimSuffix(n.name, "."+domain), ".svc")
	if name, namespace, qualified := strings.Cut(short, "."); qualified {
		return []schema.Name{{Namespace: namespace, Name: name}}
	}

	var out []schema.Name
	for _, namespace := range append(slices.Clone(namespaces), n.network) { // Docker also answers NAME.NETWORK
		out = append(out, schema.Name{Namespace: namespace, Name: n.name})
	}
	return out
}

// isOnBoth reports whether a container is on two networks.
func isOnBoth(all []docker.Container, a, b string) bool {
	return slices.ContainsFunc(all, func(c docker.Container) bool {
		on := func(network string) bool {
			return slices.ContainsFunc(c.Endpoints, func(e docker.Endpoint) bool { return e.Network == network })
		}
		return on(a) && on(b)
	})
}

func sameProject(all []docker.Container) bool {
	first := all[0].Labels
	return !slices.ContainsFunc(all, func(c docker.Container) bool {
		return Namespace(c.Labels) != Namespace(first) || c.Labels[composeProject] != first[composeProject]
	})
}

func hidesService(n dockerName, owners []docker.Container, services []schema.Name, shared string) record.Problem {
	names := lists.Map(services, schema.Name.String)

	remedy := "change its hostname, alias or compose service; compose adds no alias with `network_mode: " + shared + "`"
	if strings.EqualFold(owners[0].Name, n.name) {
		remedy = "rename the container; in compose, remove `container_name`"
	}

	return record.Problem{
		Code: "container-hides-service", Subject: "container " + owners[0].Name, Remedy: remedy,
		What: fmt.Sprintf("on network %s, Docker answers the name %s with %s, and not with Service %s",
			n.network, n.name, describe(owners), record.JoinNames(names)),
	}
}

// nameShadowed reports a name on a private network that containers of another project have on the shared one.
func nameShadowed(n dockerName, owners, onShared []docker.Container, shared string) record.Problem {
	return record.Problem{
		Code: "container-name-shared", Subject: "container " + onShared[0].Name,
		What: fmt.Sprintf("to containers on both %s and %s, Docker may answer the name %s with %s instead of %s",
			n.network, shared, n.name, describe(onShared), describe(owners)),
		Remedy: fmt.Sprintf("rename one of them, or use the name %s.%s", n.name, n.network),
	}
}

func nameShared(n dockerName, owners []docker.Container) record.Problem {
	return record.Problem{
		Code: "container-name-shared", Subject: "container " + owners[0].Name,
		What: fmt.Sprintf("on network %s, Docker answers the name %s with %s, which belong to different projects or namespaces",
			n.network, n.name, describe(owners)),
		Remedy: fmt.Sprintf("write `network_mode: %s` instead of `networks`, and give each project a namespace with its own Services",
			n.network),
	}
}

func describe(all []docker.Container) string {
	if len(all) == 1 {
		return "container " + all[0].Name
	}

	var names []string
	for _, c := range all {
		names = append(names, c.Name)
	}
	return "containers " + record.JoinNames(names)
}

package project

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
)

// dnsNames are the names that Docker's DNS knows of a project that has pods.
//
// All pods of a host share one Docker network. If a pod is called db there, the pods of other projects find it in place of
// their own service db. So pods join that network without the alias of their service, and other such names are refused.
type dnsNames struct {
	services []string // on the project's own networks
	shared   []string // on the network of pods
}

func (p *preparation) checkDNSNames() error {
	mine, hasPods := p.dnsNames()

	p.host.mu.Lock()
	defer p.host.mu.Unlock()

	delete(p.host.prepared, p.name)
	if !hasPods {
		return nil
	}

	for _, others := range []map[string]dnsNames{p.existingDNSNames(), p.host.prepared} {
		for _, other := range slices.Sorted(maps.Keys(others)) {
			theirs := others[other]
			if err := cmp.Or(checkHidden(p.name, mine, other, theirs), checkHidden(other, theirs, p.name, mine)); err != nil {
				return err
			}
		}
	}

	if p.host.prepared == nil {
		p.host.prepared = map[string]dnsNames{}
	}
	p.host.prepared[p.name] = mine
	return nil
}

func checkHidden(owner string, owners dnsNames, client string, clients dnsNames) error {
	for _, name := range owners.shared {
		if slices.Contains(clients.services, name) {
			return conflict(fmt.Sprintf("a pod of %s is called %s, so %s would reach it in place of its own service %[2]s", owner, name, client),
				"change that pod's container_name or hostname. If its `networks` name Poplin's network, use spec.pods instead")
		}
	}
	return nil
}

func (p *preparation) dnsNames() (names dnsNames, hasPods bool) {
	for name, s := range p.services() {
		for key, attachment := range s.Networks {
			aliases := append([]string{name}, attachment.Aliases...)
			names.services = append(names.services, aliases...)

			if p.config.Networks[key].Name == p.target.Network {
				names.shared = append(names.shared, aliases...)
			}
		}

		if p.isPod(name) {
			hasPods = true
			names.shared = append(names.shared, s.ContainerName, s.Hostname)
		}
	}
	return names, hasPods
}

// localNames returns the names that each pod finds on the networks of its compose file.
func (p *preparation) localNames() deploy.LocalNames {
	onNetwork := map[string][]string{}
	for name, s := range p.services() {
		for key, attachment := range s.Networks {
			onNetwork[key] = slices.Concat(onNetwork[key], []string{name, s.ContainerName, s.Hostname}, attachment.Aliases)
		}
	}

	out := deploy.LocalNames{}
	for name, s := range p.services() {
		visible := map[string]bool{}
		for key := range s.Networks {
			for _, other := range onNetwork[key] {
				visible[strings.ToLower(other)] = true
			}
		}
		for _, link := range s.Links {
			_, alias, _ := strings.Cut(link, ":")
			visible[strings.ToLower(alias)] = true
		}

		delete(visible, "")
		if p.isPod(name) {
			out[name] = slices.Sorted(maps.Keys(visible))
		}
	}
	return out
}

// existingDNSNames returns the names of the other projects. A container without a project counts as one.
func (p *preparation) existingDNSNames() map[string]dnsNames {
	out := map[string]dnsNames{}
	for _, c := range p.existing {
		owner := cmp.Or(c.Project(), nameOf(c))
		names := out[owner]

		for network, endpoint := range c.NetworkSettings.Networks {
			names.services = append(names.services, endpoint.Aliases...)
			if network == p.target.Network {
				names.shared = append(append(names.shared, nameOf(c), c.Config.Hostname), endpoint.Aliases...)
			}
		}

		if c.Project() != p.name {
			out[owner] = names
		}
	}

	maps.DeleteFunc(out, func(_ string, names dnsNames) bool { return len(names.shared) == 0 })
	return out
}

// isPod reports whether a service is on the network of pods, by spec.pods or by its own settings.
func (p *preparation) isPod(name string) bool {
	s := p.config.Services[name]
	for key := range s.Networks {
		if p.config.Networks[key].Name == p.target.Network {
			return true
		}
	}
	return slices.Contains(p.spec.Pods, name) || (s.NetworkMode != "" && s.NetworkMode == p.target.Network)
}

// forget drops the prepared names and mounts of a project. From then on, its containers tell them.
func (h *Host) forget(project string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	delete(h.prepared, project)
	delete(h.claimed, project)
}

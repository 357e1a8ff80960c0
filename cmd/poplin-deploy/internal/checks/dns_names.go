package checks

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
)

// dnsNames are the names that Docker's DNS knows of a project that has pods.
//
// All pods of a host share one Docker network. If a pod is called db there, the pods of other projects find it in place of
// their own service db. So pods join that network without the alias of their service, and other such names are refused.
type dnsNames struct {
	services []string // on the project's own networks
	shared   []string // on the network of pods
}

// ClaimNames refuses a version whose pods would hide a service of another project, or the reverse. Otherwise it reserves its names.
// containers are all that Docker has.
func (r *Reservations) ClaimNames(v *version.Version, containers []docker.Container) error {
	mine, hasPods := dnsNamesOf(v)

	r.mu.Lock()
	defer r.mu.Unlock()

	delete(r.names, v.Name)
	if !hasPods {
		return nil
	}

	for _, others := range []map[string]dnsNames{existingDNSNames(v, containers), r.names} {
		for _, other := range slices.Sorted(maps.Keys(others)) {
			theirs := others[other]
			if err := cmp.Or(checkHidden(v.Name, mine, other, theirs), checkHidden(other, theirs, v.Name, mine)); err != nil {
				return err
			}
		}
	}

	if r.names == nil {
		r.names = map[string]dnsNames{}
	}
	r.names[v.Name] = mine
	return nil
}

func checkHidden(owner string, owners dnsNames, client string, clients dnsNames) error {
	for _, name := range owners.shared {
		if slices.Contains(clients.services, name) {
			return conflict(
				fmt.Sprintf("a pod of %s is called %s, so %s would reach it in place of its own service %[2]s", owner, name, client),
				"change that pod's container_name or hostname. If its `networks` name Poplin's network, use spec.pods instead")
		}
	}
	return nil
}

func dnsNamesOf(v *version.Version) (names dnsNames, hasPods bool) {
	for name, s := range v.Services() {
		for key, attachment := range s.Networks {
			aliases := append([]string{name}, attachment.Aliases...)
			names.services = append(names.services, aliases...)

			if v.Config.Networks[key].Name == v.Target.Network {
				names.shared = append(names.shared, aliases...)
			}
		}

		if v.IsPod(name) {
			hasPods = true
			names.shared = append(names.shared, s.ContainerName, s.Hostname)
		}
	}
	return names, hasPods
}

// existingDNSNames returns the names of the other projects. A container without a project counts as one.
func existingDNSNames(v *version.Version, containers []docker.Container) map[string]dnsNames {
	out := map[string]dnsNames{}
	for _, c := range containers {
		owner := cmp.Or(c.Project(), c.PlainName())
		names := out[owner]

		for network, endpoint := range c.NetworkSettings.Networks {
			names.services = append(names.services, endpoint.Aliases...)
			if network == v.Target.Network {
				names.shared = append(append(names.shared, c.PlainName(), c.Config.Hostname), endpoint.Aliases...)
			}
		}

		if c.Project() != v.Name {
			out[owner] = names
		}
	}

	maps.DeleteFunc(out, func(_ string, names dnsNames) bool { return len(names.shared) == 0 })
	return out
}

package checks

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/schema/lists"
)

// neighbours checks that a version fits among all else that the host has: networks, volumes, names of containers, and ports.
type neighbours struct {
	version   *version.Version
	resources []version.Resource
	docker    docker.Snapshot
	feed      deploy.Feed
	// definitions is state.State.Definitions.
	definitions map[string]string
}

func (nb neighbours) isChanged(r version.Resource) bool {
	before, isKnown := nb.definitions[r.String()]
	return isKnown && !r.External && before != r.Definition
}

// checkResources refuses missing networks and volumes, and changed volumes. Depending on its version, compose would
// ignore such a change, or offer to delete the volume.
func (nb neighbours) checkResources() error {
	if len(nb.version.Spec().Pods) > 0 && !docker.HasResource(nb.docker.Networks, nb.version.Target.Network) {
		return conflict("Docker has no network "+nb.version.Target.Network+" yet", "`poplin status` on the host says why")
	}

	for _, r := range nb.resources {
		switch {
		case r.External && !r.Exists:
			return conflict(fmt.Sprintf("the external %s does not exist", r),
				fmt.Sprintf("deploy the project that makes it, or run `docker %s create %s`", r.Kind, r.Name))
		case r.Kind == "volume" && r.Exists && nb.isChanged(r):
			return deploy.Error{
				What: "Docker cannot change the " + r.String(), Remedy: "undo the change, or give it another `name` and copy its data",
			}
		}
	}
	return nil
}

// checkNetworks returns the networks that the turn has to remove. Docker can neither change a network, nor give its subnet to another.
func (nb neighbours) checkNetworks() (stale []string, err error) {
	for _, r := range lists.Filter(nb.resources, func(r version.Resource) bool { return r.Kind == "network" && !r.External }) {
		if r.Exists && !nb.isChanged(r) {
			continue
		}

		for _, n := range lists.Filter(nb.docker.Networks, func(n docker.Resource) bool { return n.Name == r.Name || hasSubnetOf(n, r) }) {
			what := fmt.Sprintf("the subnet of the %s overlaps that of %s, which ", r, n.Name)
			if n.Name == r.Name {
				what = fmt.Sprintf("cannot change the %s, which ", r)
			}
			remedy := "give it another name and subnet in the compose file"

			if n.Labels[docker.ProjectLabel] != nb.version.Name {
				return nil, conflict(what+"is not this project's", remedy)
			}
			staysOn := func(c docker.Container) bool { return c.IsOn(n.Name) && !nb.isReplaced(c) }
			if i := slices.IndexFunc(nb.docker.Containers, staysOn); i >= 0 {
				return nil, conflict(what+ownerOf(nb.docker.Containers[i])+" uses", remedy)
			}
			losesVolume := func(c docker.Container) bool { return c.IsOn(n.Name) && nb.hasUnrecordedVolume(c) }
			if slices.ContainsFunc(nb.docker.Of(nb.version.Name), losesVolume) {
				return nil, deploy.Error{What: what + "has replicas that would lose their anonymous volumes", Remedy: remedy}
			}

			stale = append(stale, n.ID)
		}
	}
	return stale, nil
}

func hasSubnetOf(n docker.Resource, wanted version.Resource) bool {
	for _, used := range n.IPAM.Config {
		for _, pool := range wanted.Pools {
			a, _ := netip.ParsePrefix(used.Subnet) // an invalid prefix overlaps nothing
			b, _ := netip.ParsePrefix(pool.Subnet)
			if a.Overlaps(b) {
				return true
			}
		}
	}
	return false
}

// hasUnrecordedVolume reports whether only compose can pass an anonymous volume of a container on.
// The deployer records volumes by service, and replicas must not share one.
func (nb neighbours) hasUnrecordedVolume(c docker.Container) bool {
	return nb.version.Config.Services[c.Service()].Replicas() > 1 && slices.ContainsFunc(c.Mounts, docker.Mount.IsAnonymous)
}

// isReplaced reports whether the turn may replace or remove a container.
func (nb neighbours) isReplaced(c docker.Container) bool {
	_, isActive := nb.version.Config.Services[c.Service()]
	return c.Project() == nb.version.Name && (isActive || c.IsOurs())
}

func (nb neighbours) checkContainerNames() error {
	for name, s := range nb.version.Services() {
		other, shares := strings.CutPrefix(s.NetworkMode, "container:")

		for _, c := range nb.docker.Containers {
			if c.PlainName() == s.ContainerName && !nb.isReplaced(c) {
				return conflict(fmt.Sprintf("the container_name %s of service %s is taken by %s", s.ContainerName, name, ownerOf(c)),
					"choose another name, or remove that container. To adopt its project, set spec.composeName")
			}
			shares = shares && c.PlainName() != other
		}

		if shares {
			return conflict(fmt.Sprintf("service %s needs the network of the container %s, which does not exist", name, other),
				"start that container, or correct network_mode")
		}
	}
	return nil
}

func ownerOf(c docker.Container) string {
	if c.Project() == "" {
		return "the container " + c.PlainName()
	}
	return "the compose project " + c.Project()
}

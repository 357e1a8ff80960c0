package project

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// noFreeSubnet matches the errors of Docker 26 and 28 for one network too many.
var noFreeSubnet = regexp.MustCompile(`non-overlapping IPv4 address pool|address pools have been fully subnetted`)

// checkNetworks finds the networks that the turn has to remove. Docker can neither change a network, nor give its subnet to another.
func (p *preparation) checkNetworks() error {
	for _, r := range lists.Filter(p.resources(), func(r resource) bool { return r.kind == "network" && !r.external }) {
		if r.exists && !p.isChanged(r) {
			continue
		}

		for _, n := range lists.Filter(p.networks, func(n docker.Resource) bool { return n.Name == r.name || hasSubnetOf(n, r) }) {
			what := fmt.Sprintf("the subnet of the %s overlaps that of %s, which ", r, n.Name)
			if n.Name == r.name {
				what = fmt.Sprintf("cannot change the %s, which ", r)
			}
			remedy := "give it another name and subnet in the compose file"

			if n.Labels[docker.ProjectLabel] != p.name {
				return conflict(what+"is not this project's", remedy)
			}
			if i := slices.IndexFunc(p.existing, func(c docker.Container) bool { return isOn(c, n.Name) && !p.isReplaced(c) }); i >= 0 {
				return conflict(what+ownerOf(p.existing[i])+" uses", remedy)
			}
			if slices.ContainsFunc(p.own(), func(c docker.Container) bool { return isOn(c, n.Name) && p.hasUnrecordedVolume(c) }) {
				return deploy.Error{What: what + "has replicas that would lose their anonymous volumes", Remedy: remedy}
			}

			p.staleNetworks = append(p.staleNetworks, n.ID)
		}
	}
	return nil
}

func hasSubnetOf(n docker.Resource, wanted resource) bool {
	for _, used := range n.IPAM.Config {
		for _, pool := range wanted.pools {
			a, _ := netip.ParsePrefix(used.Subnet) // an invalid prefix overlaps nothing
			b, _ := netip.ParsePrefix(pool.Subnet)
			if a.Overlaps(b) {
				return true
			}
		}
	}
	return false
}

// removeStaleNetworks removes networks with their containers. Compose creates the new ones.
func (t *turn) removeStaleNetworks(ctx context.Context) error {
	networks, err := t.host.Docker.Networks(ctx)
	if err != nil {
		return err
	}

	for _, n := range lists.Filter(networks, func(n docker.Resource) bool { return slices.Contains(t.plan.StaleNetworks, n.ID) }) {
		containers, err := t.containers(ctx)
		if err != nil {
			return err
		}

		if err := t.drain(ctx, t.pods(containers)); err != nil {
			return err
		}
		if err := t.removeInOrder(ctx, lists.Filter(containers, func(c docker.Container) bool { return isOn(c, n.Name) })); err != nil {
			return err
		}
		if err := t.docker(ctx, "network", "rm", n.ID); err != nil {
			return err
		}
	}
	return nil
}

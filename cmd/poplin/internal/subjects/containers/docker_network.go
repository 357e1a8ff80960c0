package containers

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// DockerSocket is where the Docker daemon listens.
const DockerSocket = "/run/docker.sock"

// DockerNetwork tells Docker which network to keep, and admits its containers to their addresses.
type DockerNetwork struct {
	source  *Docker
	engines *Engines
	nft     *nft.Target
	log     *slog.Logger
	kick    func()
	retry   *time.Timer // of the next round for a port that has to wait
}

// NewDockerNetwork returns a DockerNetwork that requests rounds with kick.
func NewDockerNetwork(e *Engines, tables *nft.Target, kick func()) *DockerNetwork {
	return &DockerNetwork{source: e.o.Docker, engines: e, nft: tables, log: e.o.Log, kick: kick}
}

// ListDocker asks Docker once for its containers, and changes nothing there.
func ListDocker(ctx context.Context, c *schema.Cluster, log *slog.Logger) *Docker {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	source := NewDocker(DockerSocket, log, func() {})
	go func() { _ = source.Run(ctx) }() // it has no errors
	source.AwaitCluster(c)
	return source
}

// AwaitCluster waits for the containers the first time that a Cluster allows them.
func (d *Docker) AwaitCluster(c *schema.Cluster) {
	if network := NetworkName(c); network != "" {
		d.AwaitFirstList(network)
	}
}

// NetworkName returns the name of the Docker network whose containers can be pods, or "".
func NetworkName(c *schema.Cluster) string {
	switch {
	case !slices.Contains(c.RuntimePods, schema.Docker):
		return ""
	case c.DockerBridge == schema.DockerDefaultBridge:
		return docker.DefaultNetwork
	}
	return "poplin"
}

// Prepare gives Docker the part of the node's subnet that is reserved for it.
func (s *DockerNetwork) Prepare(in round.Inputs, result round.Result) {
	cluster := in.Revision.Config.Cluster
	if NetworkName(cluster) == "" {
		s.source.Configure(DockerSettings{})
		s.nft.SetDockerSubnets(nil)
		return
	}

	settings := DockerSettings{Ranges: result.View.PodRanges(compile.ClusterRanges(cluster, result.View.Self.FormerDNS))}
	settings.Egress = egressPoliciesOf(in.Revision.Config, in.Node)

	for _, subnet := range result.Subnets {
		if !subnet.Docker {
			continue
		}
		n := &docker.Network{Name: NetworkName(cluster), Subnets: subnet.Prefixes, Gateways: subnet.Gateways, MTU: result.MTU}
		if subnet.Bridge != schema.DockerDefaultBridge {
			n.Bridge = subnet.Bridge
		}
		settings.Network = n
	}
	if settings.Network != nil {
		s.source.Configure(settings)
		s.nft.SetDockerSubnets(settings.Network.Subnets)
	}
}

// bindsDockerAddresses reports whether Docker's containers are bound to their addresses.
func bindsDockerAddresses(in round.Inputs) bool {
	c := in.Revision.Config
	return c.PolicyMode() == schema.PolicyEnforce && NetworkName(c.Cluster) != "" && compile.Isolates(c) && !in.NoBridgeRules
}

// AddTo adds to inputs what policies need to know about the containers of Docker.
func (p *Ports) AddTo(in *round.Inputs, all []round.Container) {
	c := in.Revision.Config
	if NetworkName(c.Cluster) == "" || !compile.Isolates(c) {
		return
	}

	_, err := os.Stat("/proc/sys/net/ipv6")
	in.HasIPv6 = err == nil

	in.DockerPorts = UnboundPorts(all)
	if bindsDockerAddresses(*in) {
		observed := func() []compile.DockerPort { return compile.ObservedDockerPorts(in.Observed) }
		in.DockerPorts = p.List(c.Cluster.DockerBridge, all, observed)
	}
}

// Finish tells the containers that may use their addresses from now on.
func (s *DockerNetwork) Finish(snap round.Snapshot) {
	var ports []compile.DockerPort
	if bindsDockerAddresses(snap.Inputs) {
		ports = snap.Inputs.DockerPorts
	}

	round := snap.LastRound
	admitted, retry := s.engines.ports.Record(ports, round.Desired.Complete && round.Finished(reconciler.KindElement))
	for _, port := range admitted {
		if err := Introduce(snap.Inputs.Revision.Config.Cluster.DockerBridge, port, snap.Inputs.BridgeNetfilter); err != nil {
			s.log.Debug("cannot announce the address of a container", "port", port.Link, "error", err)
		}
	}

	if s.retry != nil {
		s.retry.Stop()
	}
	if retry > 0 {
		s.retry = time.AfterFunc(retry, s.kick)
	}
}

// formerDockerNetwork reports whether Docker's bridge has an address in a subnet of pods.
// Docker keeps the network when the Cluster does not allow its containers any more.
func formerDockerNetwork(subnets []compile.Subnet) bool {
	bridge, err := netlink.LinkByName(schema.DockerNetworkBridge) // package net would list the links of all pods
	if err != nil {
		return false
	}
	addresses, _ := netlink.AddrList(bridge, netlink.FAMILY_ALL)
	return slices.ContainsFunc(addresses, func(a netlink.Addr) bool {
		p, err := netip.ParsePrefix(a.IPNet.String())
		return err == nil && slices.ContainsFunc(subnets, func(s compile.Subnet) bool { return !s.Docker && s.Assignable(p.Addr()) })
	})
}

// Problems reports why containers cannot join, and names that mislead them.
func (s *DockerNetwork) Problems(snap round.Snapshot) []record.Problem {
	result := snap.Result
	out := s.source.Mistakes(snap.Inputs.Revision.Config)
	if bindsDockerAddresses(snap.Inputs) {
		out = append(out, s.engines.ports.Problems()...)
	}
	if formerDockerNetwork(result.Subnets) {
		out = append(out, record.Problem{
			Code: "docker-network", Subject: "docker",
			What:   "Docker still has the network poplin, with addresses that pods of this node can get",
			Remedy: "docker network rm poplin; or add docker to spec.runtimePods of the Cluster",
		})
	}

	for _, c := range s.engines.Last() {
		isPod := func(p record.Pod) bool { return p.Name == c.Name && p.Namespace == c.Namespace }
		if c.Engine == schema.Docker && !slices.ContainsFunc(result.View.Self.Pods, isPod) {
			out = append(out, notJoined(c, result.View.Self.Subnets))
		}
	}
	return out
}

// notJoined says why a container of Docker is no pod.
func notJoined(c round.Container, subnets []netip.Prefix) record.Problem {
	p := record.Problem{
		Code: "container-not-joined", Subject: "container " + c.ContainerName,
		What:   fmt.Sprintf("container %s did not become pod %s", c.ContainerName, c.PodName()),
		Remedy: "use another name if a Pod document has this one, or shorter labels: those in selectors may have 500 bytes",
	}

	switch {
	case !ledger.ValidName(c.Namespace):
		p.What += fmt.Sprintf(": %q is no name of a namespace", c.Namespace)
		p.Remedy = "use only a-z, 0-9 and hyphens in the label " + round.LabelNamespace + ", and in a compose project whose name it has"
	case !view.Owns(subnets, c.Addresses[0]):
		p.What += fmt.Sprintf(": its address %s is not in a subnet of this node", c.Addresses[0])
		p.Remedy = "wait until the node has a subnet; if Docker's network has another one, create the container again"
	}
	return p
}

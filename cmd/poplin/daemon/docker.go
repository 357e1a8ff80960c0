package daemon

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/containers"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// dockerSocket is where the Docker daemon listens.
const dockerSocket = "/run/docker.sock"

// dockerNetwork is the component that tells Docker which network to keep.
type dockerNetwork struct {
	passive
	source  *containers.Docker
	engines *engines
	nft     *nft.Target
}

// listDockerContainers asks Docker once, and changes nothing there.
func listDockerContainers(ctx context.Context, o Options, c *schema.Cluster) *containers.Docker {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	s := dockerNetwork{source: containers.NewDocker(dockerSocket, o.Log, func() {})}
	go func() { _ = s.source.Run(ctx) }() // it has no errors
	s.awaitFirstList(c)
	return s.source
}

// awaitFirstList waits for the containers the first time that the Cluster allows them.
func (s *dockerNetwork) awaitFirstList(c *schema.Cluster) {
	if network := networkOf(c); network != "" {
		s.source.AwaitFirstList(network)
	}
}

// networkOf returns the name of the Docker network whose containers can be pods, or "".
func networkOf(c *schema.Cluster) string {
	switch {
	case !slices.Contains(c.RuntimePods, schema.Docker):
		return ""
	case c.DockerBridge == schema.DockerDefaultBridge:
		return docker.DefaultNetwork
	}
	return "poplin"
}

// Prepare implements preparer. It gives Docker the part of the node's subnet that is reserved for it.
func (s *dockerNetwork) Prepare(in inputs, result planner.Result) {
	cluster := in.Revision.Config.Cluster
	if networkOf(cluster) == "" {
		s.source.Configure(containers.DockerSettings{})
		s.nft.SetDockerSubnets(nil)
		return
	}

	settings := containers.DockerSettings{Ranges: result.View.PodRanges(compile.ClusterRanges(cluster, result.View.Self.FormerDNS))}
	for _, subnet := range result.Subnets {
		if !subnet.Docker {
			continue
		}
		n := &docker.Network{Name: networkOf(cluster), Subnets: subnet.Prefixes, Gateways: subnet.Gateways, MTU: result.MTU}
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

// formerDockerNetwork reports whether Docker's bridge has an address in a subnet of pods.
// Docker keeps the network when the Cluster does not allow its containers any more.
func formerDockerNetwork(subnets []compile.Subnet) bool {
	bridge, err := net.InterfaceByName(schema.DockerNetworkBridge)
	if err != nil {
		return false
	}
	addresses, _ := bridge.Addrs()
	return slices.ContainsFunc(addresses, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && slices.ContainsFunc(subnets, func(s compile.Subnet) bool { return !s.Docker && s.Assignable(p.Addr()) })
	})
}

// Problems implements component. It reports why containers cannot join, and names that mislead them.
func (s *dockerNetwork) Problems(snap report.Snapshot) []view.Problem {
	result := snap.Result
	out := s.source.NameProblems(snap.Inputs.Revision.Config)
	if formerDockerNetwork(result.Subnets) {
		out = append(out, view.Problem{
			Code: "docker-network", Subject: "docker",
			What:   "Docker still has the network poplin, with addresses that pods of this node can get",
			Remedy: "docker network rm poplin; or add docker to spec.runtimePods of the Cluster",
		})
	}
	running := slices.DeleteFunc(slices.Clone(s.engines.Last()), func(c containers.Container) bool { return c.Engine != schema.Docker })
	for _, c := range running {
		name := c.Pod.Name
		if !slices.ContainsFunc(result.View.Self.Pods, func(p record.Pod) bool { return p.Name == name }) {
			out = append(out, view.Problem{
				Code: "container-not-joined", Subject: "container " + c.Name,
				What:   fmt.Sprintf("container %s did not become pod %s", c.Name, name),
				Remedy: "use another name if there is a Pod document with this one, shorter labels, and a plain name as " + planner.LabelNamespace,
			})
		}
	}
	return out
}

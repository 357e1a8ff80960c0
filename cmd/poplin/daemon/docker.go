package daemon

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// dockerSocket is where the Docker daemon listens.
const dockerSocket = "/run/docker.sock"

// dockerStart is how long the first round waits for the containers. Otherwise other
// nodes would lose endpoints while this daemon restarts.
const dockerStart = 2 * time.Second

// dockerContainers is the component that follows the containers on Docker's network.
type dockerContainers struct {
	client *docker.Client
	node   string
	first  sync.Once
}

func newDockerContainers(o Options, changed func()) *dockerContainers {
	return &dockerContainers{client: docker.New(dockerSocket, o.Log, changed), node: o.Node}
}

// listDockerContainers asks Docker once, and changes nothing there.
func listDockerContainers(ctx context.Context, o Options, c *schema.Cluster) *dockerContainers {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	s := newDockerContainers(o, func() {})
	go func() { _ = s.Run(ctx) }() // it has no errors
	s.awaitFirstList(c)
	return s
}

// Run implements component.
func (s *dockerContainers) Run(ctx context.Context) error { return s.client.Run(ctx) }

// awaitFirstList waits for the containers the first time that the Cluster allows them.
func (s *dockerContainers) awaitFirstList(c *schema.Cluster) {
	if network := networkOf(c); network != "" {
		s.first.Do(func() {
			s.client.SetNetwork(&docker.Network{Name: network})
			s.client.WaitForList(dockerStart)
		})
	}
}

// pods returns the containers, and adds their network namespaces to namespaces.
func (s *dockerContainers) pods(namespaces map[string]uint64) []planner.Container {
	var out []planner.Container
	for _, c := range s.client.Containers() {
		name := containerPod(c.Name, c.Labels, s.node)
		out = append(out, planner.Container{
			Pod:   record.Pod{Namespace: name.Namespace, Name: name.Name, Engine: schema.Docker, Addresses: c.Addresses, Labels: c.Labels},
			Ports: c.Ports, Health: c.Health,
		})

		var file unix.Stat_t
		if unix.Stat(c.Netns, &file) == nil {
			namespaces[netnsOf(name)] = file.Ino
		}
	}
	return out
}

// enterFunc runs fn in the network namespace with a name.
type enterFunc = func(netns string, fn func() error) error

// enterOr returns a function that enters the namespaces of containers, and leaves others to enterPod.
func (s *dockerContainers) enterOr(enterPod enterFunc) enterFunc {
	return func(netns string, fn func() error) error {
		for _, c := range s.client.Containers() {
			if netnsOf(containerPod(c.Name, c.Labels, s.node)) == netns {
				return linux.EnterPath(c.Netns, fn)
			}
		}
		return enterPod(netns, fn)
	}
}

// networkOf returns the name of the Docker network whose containers can be pods, or "".
func networkOf(c *schema.Cluster) string {
	switch {
	case !slices.Contains(c.RuntimePods, schema.Docker):
		return ""
	case c.DockerBridge == schema.DockerDefaultBridge:
		return "bridge" // Docker's default network
	}
	return "poplin"
}

// Prepare implements preparer. It gives Docker the part of the node's subnet that is reserved for it.
func (s *dockerContainers) Prepare(in inputs, result planner.Result) {
	cluster := in.Revision.Config.Cluster
	if networkOf(cluster) == "" {
		s.client.SetNetwork(nil)
		return
	}
	for _, subnet := range result.Subnets {
		if !subnet.Docker {
			continue
		}
		n := &docker.Network{Name: networkOf(cluster), Subnets: subnet.Prefixes, Gateways: subnet.Gateways, MTU: result.MTU}
		if subnet.Bridge != schema.DockerDefaultBridge {
			n.Bridge = subnet.Bridge
		}
		s.client.SetNetwork(n)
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

// Problems implements component. It reports why containers cannot join or reach each other.
func (s *dockerContainers) Problems(snap report.Snapshot) []view.Problem {
	result := snap.Result
	var out []view.Problem
	if p := s.client.Problem(); p.What != "" {
		out = append(out, view.Problem{Code: "docker-network", Subject: "docker", What: p.What, Remedy: p.Remedy})
	}
	if formerDockerNetwork(result.Subnets) {
		out = append(out, view.Problem{
			Code: "docker-network", Subject: "docker",
			What:   "Docker still has the network poplin, with addresses that pods of this node can get",
			Remedy: "docker network rm poplin; or add docker to spec.runtimePods of the Cluster",
		})
	}
	containers := s.client.Containers()
	for _, c := range containers {
		out = append(out, planner.LabelProblems(c.Name, c.Labels)...)
		name := podName(c.Name, result.View.Self.Name)
		if !slices.ContainsFunc(result.View.Self.Pods, func(p record.Pod) bool { return p.Name == name }) {
			out = append(out, view.Problem{
				Code: "container-not-joined", Subject: "container " + c.Name,
				What:   fmt.Sprintf("container %s did not become pod %s", c.Name, name),
				Remedy: "use another name if there is a Pod document with this one, shorter labels, and a plain name as " + planner.LabelNamespace,
			})
		}
	}
	if len(containers) > 1 && !result.Host.BridgeNetfilter {
		out = append(out, view.Problem{
			Code: "no-bridge-netfilter", Subject: "docker", Critical: true,
			What:   "containers of this node cannot reach each other through Services, because the kernel module br_netfilter is missing",
			Remedy: "modprobe br_netfilter; list it in /etc/modules-load.d/ for the next boot",
		})
	}
	return out
}

package daemon

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// dockerSocket is where the Docker daemon listens.
const dockerSocket = "/run/docker.sock"

// dockerStart is how long the first round waits for the containers. Otherwise other
// nodes would lose endpoints while this daemon restarts.
const dockerStart = 2 * time.Second

// containers are the containers of this node that can be pods.
type containers struct {
	docker *docker.Client
	first  sync.Once

	// config is the last one, and selected has the label keys in its selectors. Only
	// the loop's goroutine uses them.
	config   *schema.Config
	selected map[string]bool
	last     []docker.Container // whose bridge ports have the flag hairpin

	mu    sync.Mutex
	netns map[string]string // paths of network namespaces, by the names that pods' have
}

func newContainers(o Options, changed func()) *containers {
	return &containers{docker: docker.New(dockerSocket, o.Log, changed)}
}

// pods returns the containers on Docker's network, and adds their network namespaces to
// namespaces.
func (s *containers) pods(c *schema.Config, node string, namespaces map[string]uint64) []planner.Container {
	network := networkOf(c.Cluster)
	if network == "" {
		return nil
	}
	s.first.Do(func() {
		s.docker.SetNetwork(&docker.Network{Name: network})
		s.docker.WaitForList(dockerStart)
	})
	running := s.docker.Containers()
	if !slices.EqualFunc(running, s.last, func(a, b docker.Container) bool { return a.Netns == b.Netns }) {
		if err := linux.EnableHairpin(c.Cluster.DockerBridge); err == nil {
			s.last = running
		}
	}
	var out []planner.Container
	paths := map[string]string{}
	for _, container := range running {
		p := planner.Container{Ports: container.Ports, Health: container.Health, Pod: s.pod(c, containerPod(container.Name, container.Labels, node), container.Labels)}
		p.Engine, p.Addresses = schema.Docker, container.Addresses
		out = append(out, p)
		netns := object.NamespaceName(p.Namespace, p.Name)
		var file unix.Stat_t
		if unix.Stat(container.Netns, &file) == nil {
			paths[netns], namespaces[netns] = container.Netns, file.Ino
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.netns = paths
	return out
}

// pod returns the pod of a container, with the labels that other nodes need.
func (s *containers) pod(c *schema.Config, name schema.Name, labels map[string]string) record.Pod {
	p := record.Pod{Namespace: name.Namespace, Name: name.Name, Labels: map[string]string{}}
	for key, value := range labels {
		if s.isNeeded(c, key) {
			p.Labels[key] = value
		}
	}
	return p
}

// containerPod returns the name of a container's pod.
func containerPod(container string, labels map[string]string, node string) schema.Name {
	return schema.Name{Namespace: cmp.Or(labels[planner.LabelNamespace], "default"), Name: podName(container, node)}
}

// isNeeded reports whether other nodes need to know a label: if a Service selects pods
// by it, or if it describes the pod.
func (s *containers) isNeeded(c *schema.Config, key string) bool {
	if c != s.config {
		s.config, s.selected = c, map[string]bool{}
		for _, service := range c.Services {
			for selected := range service.Selector {
				s.selected[selected] = true
			}
		}
	}
	return s.selected[key] || planner.DescribesPod(key)
}

// podName returns the name of a container's pod. Containers of different nodes can have
// the same name, so that of the node is added. Peers accept the pod only with this suffix.
// The result fits into a DNS label, unless the node's name alone fills one.
func podName(container, node string) string {
	const maxLabel = 63
	length := maxLabel - len("-"+node)
	if length < 1 {
		length = maxLabel
	}

	name := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, strings.ToLower(container))
	return strings.Trim(name[:min(len(name), length)], "-") + "-" + node
}

// enter runs fn in the network namespace of a pod or of a container.
func (d *Daemon) enter(netns string, fn func() error) error {
	d.containers.mu.Lock()
	path := d.containers.netns[netns]
	d.containers.mu.Unlock()
	if path != "" {
		return linux.EnterPath(path, fn)
	}
	return d.targets.linux.Enter(netns, fn)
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

// configure gives Docker the part of the node's subnet that is reserved for it.
func (s *containers) configure(cluster *schema.Cluster, result planner.Result) {
	if networkOf(cluster) == "" {
		s.docker.SetNetwork(nil)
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
		s.docker.SetNetwork(n)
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

// problems reports why containers cannot join or reach each other.
func (s *containers) problems(result planner.Result) []view.Problem {
	var out []view.Problem
	if p := s.docker.Problem(); p.What != "" {
		out = append(out, p)
	}
	if formerDockerNetwork(result.Subnets) {
		out = append(out, view.Problem{
			What:   "Docker still has the network poplin, with addresses that pods of this node can get",
			Remedy: "docker network rm poplin; or add docker to spec.runtimePods of the Cluster",
		})
	}
	containers := s.docker.Containers()
	for _, c := range containers {
		out = append(out, planner.LabelProblems(c.Name, c.Labels)...)
		name := podName(c.Name, result.View.Self.Name)
		if !slices.ContainsFunc(result.View.Self.Pods, func(p record.Pod) bool { return p.Name == name }) {
			out = append(out, view.Problem{
				What:   fmt.Sprintf("container %s did not become pod %s", c.Name, name),
				Remedy: "use another name if there is a Pod document with this one, shorter labels, and a plain name as " + planner.LabelNamespace,
			})
		}
	}
	if len(containers) > 1 && !result.Host.BridgeNetfilter {
		out = append(out, view.Problem{
			What:   "containers of this node cannot reach each other through Services, because the kernel module br_netfilter is missing",
			Remedy: "modprobe br_netfilter; list it in /etc/modules-load.d/ for the next boot",
		})
	}
	return out
}

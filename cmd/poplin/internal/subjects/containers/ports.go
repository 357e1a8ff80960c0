package containers

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// quarantine is how long no port may use an address after its container has gone. Meanwhile other nodes
	// take its rights away.
	quarantine = 500 * time.Millisecond
	// portRetry is the interval in which a missing port is looked for, and after which it is a problem.
	portRetry = 5 * time.Second
	// A port without a container is looked for in intervals that double from shortestLook to longestLook.
	shortestLook = 50 * time.Millisecond
	longestLook  = time.Minute
)

// Ports decides which port of Docker's bridge may use which address while policies are enforced. It is safe
// for concurrent use.
type Ports struct {
	bridge bridgeReader
	now    func() time.Time

	mu       sync.Mutex
	owners   map[netip.Addr]owner   // nil until the kernel's are known
	links    map[string]string      // by Container.Endpoint
	missing  map[string]missingPort // by Container.Endpoint
	unlisted map[string]time.Time   // since when ports have no container, by link
}

// owner is the last port that was allowed to use an address.
type owner struct {
	compile.DockerPort
	left time.Time // when it lost the address; zero while it has it
}

type missingPort struct {
	container string
	since     time.Time
	err       error
}

// bridgeReader reads the ports of a bridge.
type bridgeReader interface {
	// ports returns the names of the ports, each with the ID of the network namespace at its other end.
	ports(bridge string) (map[string]int, error)
	namespaceID(path string) (int, error)
}

// NewPorts returns the ports of this host.
func NewPorts() *Ports { return &Ports{bridge: kernelBridge{}, now: time.Now} }

// UnboundPorts returns the ports of Docker's containers without their links.
func UnboundPorts(all []round.Container) []compile.DockerPort {
	return lists.Map(lists.Filter(all, isOfDocker), dockerPort)
}

func dockerPort(c round.Container) compile.DockerPort {
	return compile.DockerPort{MAC: c.MAC, Addresses: c.Addresses, Published: c.Published, OtherNetworks: c.OtherNetworks}
}

// List returns the ports of Docker's containers. A port that has had its addresses keeps them while it exists,
// even if Docker does not list the container. observed returns the ports that an earlier process has allowed.
func (p *Ports) List(bridge string, all []round.Container, observed func() []compile.DockerPort) []compile.DockerPort {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.owners == nil {
		p.owners = map[netip.Addr]owner{}
		p.own(observed())
	}

	all = lists.Filter(all, isOfDocker)
	read := sync.OnceValues(func() (map[string]int, error) { return p.bridge.ports(bridge) })
	p.findLinks(all, read)

	var out []compile.DockerPort
	claims, listed := map[netip.Addr]int{}, map[string]bool{}
	for _, c := range all {
		listed[p.links[c.Endpoint]] = true
		for _, a := range c.Addresses {
			claims[a]++
		}
	}

	for _, c := range all {
		port, link := dockerPort(c), p.links[c.Endpoint]
		if !slices.ContainsFunc(c.Addresses, func(a netip.Addr) bool { return !p.mayUse(link, a, claims[a]) }) {
			port.Link = link
		}
		out = append(out, port)
	}

	for _, a := range slices.SortedFunc(maps.Keys(p.owners), netip.Addr.Compare) {
		o := p.owners[a]
		if !o.left.IsZero() || listed[o.Link] || slices.ContainsFunc(o.Addresses, func(a netip.Addr) bool { return claims[a] > 0 }) {
			continue
		}

		ports, err := read()
		if _, exists := ports[o.Link]; exists || err != nil {
			listed[o.Link] = true
			out = append(out, o.DockerPort)
		}
	}
	return out
}

// mayUse reports whether a port may use an address that some number of containers have. With several, the
// end of one is not known yet, and the address may still have its rights.
func (p *Ports) mayUse(link string, a netip.Addr, containers int) bool {
	o, used := p.owners[a]
	if used && o.Link == link {
		return true
	}
	return containers == 1 && (!used || !o.left.IsZero() && p.now().Sub(o.left) >= quarantine)
}

// findLinks finds the ports of new containers. It asks only the host, because a container can change its own links.
func (p *Ports) findLinks(all []round.Container, read func() (map[string]int, error)) {
	links, missing := map[string]string{}, map[string]missingPort{}
	for _, c := range all {
		link, err := p.links[c.Endpoint], error(nil)
		if link == "" {
			link, err = p.findLink(c, read)
		}
		if err == nil {
			links[c.Endpoint] = link
			continue
		}

		m, known := p.missing[c.Endpoint]
		if !known {
			m.since = p.now()
		}
		m.container, m.err = c.ContainerName, err
		missing[c.Endpoint] = m
	}
	p.links, p.missing = links, missing
}

func (p *Ports) findLink(c round.Container, read func() (map[string]int, error)) (string, error) {
	ports, err := read()
	if err != nil {
		return "", err
	}
	id, err := p.bridge.namespaceID(c.Netns)
	if err != nil {
		return "", err
	}

	for link, peer := range ports {
		if peer == id && id >= 0 {
			return link, nil
		}
	}
	return "", errors.New("no port leads to its network namespace")
}

// own makes ports the owners of their addresses. It returns the ports that did not have them.
func (p *Ports) own(ports []compile.DockerPort) (admitted []compile.DockerPort) {
	for _, port := range ports {
		if port.Link == "" || len(port.Addresses) == 0 {
			continue
		}

		if o := p.owners[port.Addresses[0]]; o.Link != port.Link || !o.left.IsZero() {
			admitted = append(admitted, port)
		}
		for _, a := range port.Addresses {
			p.owners[a] = owner{DockerPort: port}
		}
	}
	return admitted
}

// Record takes note of the ports of a round. complete says that the round has removed all others from the kernel,
// and that other nodes learn of it. Record returns the ports that are newly allowed, and when List may have
// another result, or 0.
func (p *Ports) Record(ports []compile.DockerPort, complete bool) (admitted []compile.DockerPort, retry time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.owners == nil {
		return nil, 0
	}
	admitted = p.own(ports)

	allowed := map[string]bool{}
	for _, port := range ports {
		allowed[port.Link] = true
	}
	for a, o := range p.owners {
		if complete && o.left.IsZero() && !allowed[o.Link] {
			o.left = p.now()
			p.owners[a] = o
		}
		if !o.left.IsZero() && p.now().Sub(o.left) >= 2*quarantine {
			delete(p.owners, a)
		}
	}

	return admitted, p.nextLook(ports)
}

// nextLook returns when the ports that wait for something should be looked at again, or 0 if there are none.
// No event starts a round when Docker deletes a port, which is usually just after its container has ended.
func (p *Ports) nextLook(ports []compile.DockerPort) time.Duration {
	listed := map[string]bool{}
	for _, link := range p.links {
		listed[link] = true
	}

	var delays []time.Duration
	unlisted := map[string]time.Time{}
	for _, port := range ports {
		switch {
		case port.Link == "":
			delays = append(delays, p.wait(port))
		case !listed[port.Link]:
			since := cmp.Or(p.unlisted[port.Link], p.now())
			unlisted[port.Link] = since
			delays = append(delays, min(max(p.now().Sub(since), shortestLook), longestLook))
		}
	}

	p.unlisted = unlisted
	if len(delays) == 0 {
		return 0
	}
	return slices.Min(delays)
}

// wait returns how long it takes until a port that is not allowed should be looked at again.
func (p *Ports) wait(port compile.DockerPort) time.Duration {
	for _, a := range port.Addresses {
		// The quarantine may have ended during the round.
		if o := p.owners[a]; !o.left.IsZero() {
			return max(quarantine-p.now().Sub(o.left), shortestLook)
		}
	}
	return portRetry
}

// Problems reports the containers that stay without a network, because their port is unknown.
func (p *Ports) Problems() []record.Problem {
	p.mu.Lock()
	defer p.mu.Unlock()

	var out []record.Problem
	for _, m := range p.missing {
		if p.now().Sub(m.since) >= portRetry {
			out = append(out, record.Problem{
				Code: "container-port-unknown", Subject: "container " + m.container,
				What: fmt.Sprintf("container %s has no network, because policies need its port of Docker's bridge: %v",
					m.container, m.err),
				Remedy: text.Command("docker restart -- %s", m.container),
			})
		}
	}

	slices.SortFunc(out, func(a, b record.Problem) int { return cmp.Compare(a.Subject, b.Subject) })
	return out
}

// kernelBridge is the bridgeReader of this host.
type kernelBridge struct{}

func (kernelBridge) ports(bridge string) (map[string]int, error) {
	links, err := netlink.LinkList()
	for range 3 {
		if errors.Is(err, netlink.ErrDumpInterrupted) {
			links, err = netlink.LinkList()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("links: %w", err)
	}

	out := map[string]int{}
	i := slices.IndexFunc(links, func(l netlink.Link) bool { return l.Attrs().Name == bridge })
	for _, l := range links {
		if a := l.Attrs(); i >= 0 && a.MasterIndex == links[i].Attrs().Index {
			out[a.Name] = a.NetNsID
		}
	}
	return out, nil
}

func (kernelBridge) namespaceID(path string) (int, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()

	return netlink.GetNetNsIdByFd(int(f.Fd()))
}

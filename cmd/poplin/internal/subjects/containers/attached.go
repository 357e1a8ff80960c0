package containers

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Attached are the containers to which this daemon gave a network, because a plugin of
// their engine asked for it. They are pods like those with a document, except that the
// engine creates and deletes the network namespace.
type Attached struct {
	spool   *durable.Spool
	mu      sync.Mutex
	all     map[string]api.Attachment // by ID; replaced, never changed
	options map[string]savedOptions   // as in the file
}

// savedAttachment is an entry of containers.json: an api.Attachment with the keys that the file has had since version 1 of the state.
type savedAttachment struct {
	Namespace    string            `json:"namespace,omitempty"`
	Inode        uint64            `json:"inode,omitempty"`
	ID           string            `json:"id"`
	Name         string            `json:"name"`
	Engine       string            `json:"engine"`
	Network      string            `json:"network,omitempty"`
	Netns        string            `json:"netns"`
	Labels       map[string]string `json:"labels,omitempty"`
	LabelsFollow bool              `json:"labelsFollow,omitempty"`
	IPs          []netip.Addr      `json:"ips,omitempty"`
	Ports        []api.PortMapping `json:"-"`
	MAC          string            `json:"-"`
}

// savedOptions are the other fields of an api.Attachment. They count only for the same network namespace,
// because their file is saved apart from containers.json, and may be older.
type savedOptions struct {
	Netns string            `json:"netns"`
	Inode uint64            `json:"inode"`
	Ports []api.PortMapping `json:"ports,omitempty"`
	MAC   string            `json:"mac,omitempty"`
}

func (s savedOptions) equal(o savedOptions) bool {
	return s.Netns == o.Netns && s.Inode == o.Inode && slices.Equal(s.Ports, o.Ports) && s.MAC == o.MAC
}

// OpenAttached reads the containers from the state directory.
func OpenAttached(spool *durable.Spool) (*Attached, error) {
	a := &Attached{spool: spool, all: map[string]api.Attachment{}}
	var saved map[string]savedAttachment
	err := cmp.Or(spool.Load(durable.Containers, &saved), spool.Load(durable.ContainerOptions, &a.options))
	if err != nil {
		return nil, err
	}

	for id, c := range saved {
		if p := a.options[id]; p.Netns == c.Netns && p.Inode == c.Inode {
			c.Ports, c.MAC = p.Ports, p.MAC
		}
		a.all[id] = api.Attachment(c)
	}
	return a, nil
}

// List returns the containers, sorted by ID.
func (a *Attached) List() []api.Attachment {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(maps.Values(a.all), func(a, b api.Attachment) int { return strings.Compare(a.ID, b.ID) })
}

// Get returns the container with an ID.
func (a *Attached) Get(id string) (c api.Attachment, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	c, known = a.all[id]
	return c, known
}

// Update saves the containers after a change.
func (a *Attached) Update(change func(all map[string]api.Attachment)) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	next := maps.Clone(a.all)
	change(next)

	saved, options := map[string]savedAttachment{}, map[string]savedOptions{}
	for id, c := range next {
		saved[id] = savedAttachment(c)
		if len(c.Ports) > 0 || c.MAC != "" {
			options[id] = savedOptions{c.Netns, c.Inode, c.Ports, c.MAC}
		}
	}

	// Options come first, so that a crash leaves no new container without its ports.
	if !maps.EqualFunc(options, a.options, savedOptions.equal) {
		if err := a.spool.Save(durable.ContainerOptions, options); err != nil {
			return err
		}
		a.options = options
	}

	if err := a.spool.Save(durable.Containers, saved); err != nil {
		return err
	}
	a.all = next
	return nil
}

// KeepAddresses makes the addresses of a container static, because its engine knows them.
func (a *Attached) KeepAddresses(id string, n api.ContainerNetwork) error {
	return a.Update(func(all map[string]api.Attachment) {
		if c, known := all[id]; known {
			c.IPs = lists.Map(n.Addresses, netip.Prefix.Addr)
			if c.MAC == n.MAC { // `podman network reload` asks for the address that the container had
				c.MAC = ""
			}
			all[id] = c
		}
	})
}

// Remove forgets a container.
func (a *Attached) Remove(id string) error {
	return a.Update(func(all map[string]api.Attachment) { delete(all, id) })
}

// FromPlugin returns the container that a plugin describes.
func FromPlugin(c api.Attachment) round.Container {
	out := round.Container{
		Pod: record.Pod{Namespace: c.Namespace, Engine: c.Engine, Addresses: c.IPs, Labels: c.Labels},
		ID:  c.ID, ContainerName: c.Name, Netns: c.Netns, Inode: c.Inode,
	}
	out.HostPorts, _ = HostPorts(c.Ports) // the daemon refuses a container with an invalid one

	if c.LabelsFollow {
		out.Health, out.LabelsPending = "starting", true
	}
	return out
}

// HostPorts converts the ports that a plugin asks for. It leaves out repeated ones.
func HostPorts(ports []api.PortMapping) ([]schema.HostPort, error) {
	protocols := map[string]schema.Protocol{"": schema.TCP, "tcp": schema.TCP, "udp": schema.UDP, "sctp": schema.SCTP}
	seen := map[schema.HostPort]bool{}

	var out []schema.HostPort
	for _, p := range ports {
		protocol, known := protocols[strings.ToLower(p.Protocol)]
		if !known {
			return nil, fmt.Errorf("cannot publish port %d: the protocol %q is not tcp, udp or sctp", p.HostPort, p.Protocol)
		}
		if p.HostPort == 0 || p.ContainerPort == 0 {
			return nil, fmt.Errorf("cannot publish %d:%d: ports must be between 1 and 65535", p.HostPort, p.ContainerPort)
		}

		port := schema.HostPort{Address: p.HostIP.Unmap(), Port: p.HostPort, ContainerPort: p.ContainerPort, Protocol: protocol}
		if !seen[port] {
			seen[port] = true
			out = append(out, port)
		}
	}
	return out, nil
}

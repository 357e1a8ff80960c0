package containers

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Attached are the containers to which this daemon gave a network, because a plugin of
// their engine asked for it. They are pods like those with a document, except that the
// engine creates and deletes the network namespace.
type Attached struct {
	dir string // state directory
	mu  sync.Mutex
	all map[string]api.Container // by ID; replaced, never changed
}

// OpenAttached reads the containers from the state directory.
func OpenAttached(dir string) (*Attached, error) {
	a := &Attached{dir: dir}
	return a, durable.Load(dir, durable.Containers, &a.all)
}

// List returns the containers, sorted by ID.
func (a *Attached) List() []api.Container {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(maps.Values(a.all), func(a, b api.Container) int { return strings.Compare(a.ID, b.ID) })
}

// Update saves the containers after a change.
func (a *Attached) Update(change func(all map[string]api.Container)) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	next := maps.Clone(a.all)
	if next == nil {
		next = map[string]api.Container{}
	}
	change(next)

	if err := durable.Save(a.dir, durable.Containers, next); err != nil {
		return err
	}
	a.all = next
	return nil
}

// KeepAddresses makes the addresses of a container static, because its engine knows them.
func (a *Attached) KeepAddresses(id string, n api.ContainerNetwork) error {
	return a.Update(func(all map[string]api.Container) {
		if c, known := all[id]; known {
			c.IPs = nil
			for _, p := range n.Addresses {
				c.IPs = append(c.IPs, p.Addr())
			}
			all[id] = c
		}
	})
}

// Remove forgets a container.
func (a *Attached) Remove(id string) error {
	return a.Update(func(all map[string]api.Container) { delete(all, id) })
}

// Plugins is the Source of the attached containers.
type Plugins struct {
	attached *Attached
	inodes   InodeReader
	log      *slog.Logger

	mu sync.Mutex
	// ended have lost their namespace while the daemon did not run, or without a call of the plugin.
	ended []api.Container
}

// InodeReader returns the inodes of the network namespaces at paths, 0 if there is none.
type InodeReader func(paths ...string) (map[string]uint64, error)

// NewPlugins returns the source of the attached containers.
func NewPlugins(attached *Attached, inodes InodeReader, log *slog.Logger) *Plugins {
	return &Plugins{attached: attached, inodes: inodes, log: log}
}

// Run implements Source.
func (p *Plugins) Run(context.Context) error { return nil }

// Problems implements Source.
func (p *Plugins) Problems() []view.Problem { return nil }

// Containers implements Source. It returns the containers whose network namespace still exists.
func (p *Plugins) Containers() []Container {
	all := p.attached.List()
	var paths []string
	for _, c := range all {
		paths = append(paths, c.Netns)
	}

	inodes, err := p.inodes(paths...)
	if err != nil {
		p.log.Warn("cannot tell which containers have ended", "error", err)
	}

	var running []Container
	var ended []api.Container
	for _, c := range all {
		if inode, known := inodes[c.Netns]; known && inode != c.Inode {
			ended = append(ended, c)
		} else {
			running = append(running, FromPlugin(c))
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = ended
	return running
}

// ForgetEnded removes the containers that the last call of Containers left out, and returns them.
func (p *Plugins) ForgetEnded() []Container {
	p.mu.Lock()
	ended := p.ended
	p.ended = nil
	p.mu.Unlock()

	var out []Container
	for _, c := range ended {
		out = append(out, FromPlugin(c))
		if err := p.attached.Remove(c.ID); err != nil {
			p.log.Warn("cannot save the list of containers", "error", err)
		}
	}
	return out
}

// FromPlugin returns the container that a plugin describes.
func FromPlugin(c api.Container) Container {
	out := Container{
		Engine: c.Engine, ID: c.ID, Name: c.Name, Pod: schema.Name{Namespace: c.Namespace},
		Labels: c.Labels, Addresses: c.IPs, Netns: c.Netns, Inode: c.Inode,
	}
	if c.LabelsFollow {
		out.Health = "starting"
	}
	return out
}

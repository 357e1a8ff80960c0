package containers

import (
	"context"
	"log/slog"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Docker is the Source of the containers on Docker's network.
type Docker struct {
	Client *docker.Client
}

// NewDocker returns the source for the Docker daemon at a socket. It calls changed after a change.
func NewDocker(socket string, log *slog.Logger, changed func()) *Docker {
	return &Docker{Client: docker.New(socket, log, changed)}
}

// Run implements Source.
func (d *Docker) Run(ctx context.Context) error { return d.Client.Run(ctx) }

// Containers implements Source.
func (d *Docker) Containers() []Container {
	var out []Container
	for _, c := range d.Client.Containers() {
		var netns unix.Stat_t
		_ = unix.Stat(c.Netns, &netns) // without a namespace, the inode is 0

		out = append(out, Container{
			Engine: schema.Docker, ID: c.Name, Name: c.Name, Pod: schema.Name{Namespace: Namespace(c.Labels)},
			Labels: c.Labels, Addresses: c.Addresses, Health: c.Health, Netns: c.Netns, Inode: netns.Ino,
		})
	}
	return out
}

// Problems implements Source.
func (d *Docker) Problems() []view.Problem {
	if p := d.Client.Problem(); p.What != "" {
		return []view.Problem{{Code: "docker-network", Subject: "docker", What: p.What, Remedy: p.Remedy}}
	}
	return nil
}

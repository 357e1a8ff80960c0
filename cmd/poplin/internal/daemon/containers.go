package daemon

import (
	"context"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/reconciler"
)

// newEngines returns the attached containers and those of Docker.
func newEngines(o Options, saved *savedState, t targets, docker *containers.Docker) *containers.Engines {
	return containers.NewEngines(containers.Options{
		Node: o.Node, RunDir: o.RunDir, Attached: saved.attached, Docker: docker, Addresses: saved.addresses, Linux: t.linux, Log: o.Log,
	})
}

// newAttacher connects the requests of plugins to the rounds.
func (d *Daemon) newAttacher() *containers.Attacher {
	return &containers.Attacher{
		Attached: d.saved.attached, Current: d.documents.Current, LastRound: d.status.snapshot, Kick: d.kick,
		Engines: func() *containers.Engines {
			if n := d.node.Load(); n != nil {
				return n.engines
			}
			return nil
		},
		BetweenRounds: func(f func()) { d.node.Load().loop.BetweenRounds(func(*reconciler.Engine) { f() }) },
	}
}

// AttachContainer implements api.Backend.
func (d *Daemon) AttachContainer(ctx context.Context, c api.Attachment) (api.ContainerNetwork, error) {
	return d.attacher.Attach(ctx, c)
}

// DetachContainer implements api.Backend.
func (d *Daemon) DetachContainer(id string) error { return d.attacher.Detach(id) }

// LabelContainer implements api.Backend.
func (d *Daemon) LabelContainer(id string, labels map[string]string) error {
	return d.attacher.Label(id, labels)
}

// LabelsFailed implements api.Backend.
func (d *Daemon) LabelsFailed(id, cause string) { d.attacher.LabelsFailed(id, cause) }

// Containers implements api.Backend.
func (d *Daemon) Containers(engine string) ([]api.Attachment, error) { return d.attacher.List(engine) }

// ContainerNetwork implements api.Backend.
func (d *Daemon) ContainerNetwork(id string) (api.ContainerNetwork, error) {
	return d.attacher.Network(id)
}

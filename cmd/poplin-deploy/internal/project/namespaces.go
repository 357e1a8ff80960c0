package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// A container joins a namespace of another one, its owner, when it starts. If the owner stops, the container keeps running in
// the old namespace, without a network. The owner may belong to another project, or to none.

// ownerFate is what has happened to an owner since a container has joined it.
type ownerFate string

const (
	ownerRemoved   ownerFate = "was replaced or removed"
	ownerStopped   ownerFate = "does not run"
	ownerRestarted ownerFate = "has restarted"
)

// lostNamespace returns the key in the compose file of a namespace that a container has lost, and why; or "".
func (h *Host) lostNamespace(ctx context.Context, c docker.Container) (string, ownerFate) {
	for _, shared := range []struct{ key, mode string }{
		{"network_mode", c.HostConfig.NetworkMode}, {"ipc", c.HostConfig.IpcMode}, {"pid", c.HostConfig.PidMode},
	} {
		name, ok := strings.CutPrefix(shared.mode, "container:")
		if !ok {
			continue
		}

		switch owner, err := h.Docker.Container(ctx, name); {
		case errors.Is(err, fs.ErrNotExist):
			return shared.key, ownerRemoved
		case err != nil || !c.Runs():
		case owner.State.Status == docker.Exited:
			return shared.key, ownerStopped
		case owner.Runs() && owner.State.StartedAt.After(c.State.StartedAt) && !owner.State.StartedAt.After(time.Now()):
			return shared.key, ownerRestarted
		}
	}
	return "", ""
}

// cutOff returns the IDs of the running containers that have lost a namespace.
func (h *Host) cutOff(ctx context.Context, containers []docker.Container) (ids []string) {
	for _, c := range lists.Filter(containers, docker.Container.Runs) {
		if _, fate := h.lostNamespace(ctx, c); fate != "" {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// rejoin repairs the containers that have lost a namespace, and returns the fault of the first that has to wait.
// Docker saves the ID of the owner, so only a new container, and thus a turn, can join the owner's successor.
func (p *Project) rejoin(ctx context.Context, containers []docker.Container) (first deploy.Error) {
	for _, s := range p.state.Servers() {
		for _, c := range lists.Filter(s.Among(containers), func(c docker.Container) bool { return c.Runs() || c.State.Error != "" }) {
			key, fate := p.host.lostNamespace(ctx, c)

			switch {
			case fate == "":
				continue
			case fate == ownerRemoved, fate == ownerRestarted && p.hasPostStart(s):
				p.state.Lost = p.state.Broken == ""
			case fate == ownerRestarted:
				p.log.Info("restarting, because the container of its "+key+" has restarted", "container", c.PlainName())
				if p.docker(ctx, "restart", c.ID) == nil {
					continue
				}
			}

			first = cmp.Or(first, deploy.Error{
				What:   fmt.Sprintf("service %s is cut off, because the container of its %s %s", s.Name, key, fate),
				Remedy: "start that container; the host then connects the service again",
			})
		}
	}
	return first
}

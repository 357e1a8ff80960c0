package docker

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/schema/lists"
)

// Project returns the name of the container's compose project, or "".
func (c Container) Project() string { return c.Config.Labels[ProjectLabel] }

// Service returns the name of the container's compose service, or "".
func (c Container) Service() string { return c.Config.Labels[ServiceLabel] }

// Runs reports whether the container's process runs.
func (c Container) Runs() bool { return c.State.Status == Running }

// HasEnded reports whether the container has no process, and Docker is not about to restart it.
func (c Container) HasEnded() bool { return c.State.Status == Exited || c.State.Status == Created }

// Restarts reports whether Docker may start the container by itself.
func (c Container) Restarts() bool { return c.HostConfig.RestartPolicy.String() != "no" }

// HasWritableMount reports whether the container can change files that outlast it.
func (c Container) HasWritableMount() bool {
	return slices.ContainsFunc(c.Mounts, func(m Mount) bool { return m.RW && m.Type != "tmpfs" })
}

// PublishedPorts returns the ports of a running container as compose writes them, such as 8080:80/tcp. There may be duplicates.
func (c Container) PublishedPorts() (ports []string) {
	for target, bindings := range c.NetworkSettings.Ports {
		for _, b := range bindings {
			published := b.HostPort
			if ip := net.ParseIP(b.HostIP); ip != nil && !ip.IsUnspecified() {
				published = net.JoinHostPort(b.HostIP, b.HostPort)
			}
			ports = append(ports, published+":"+target)
		}
	}
	return ports
}

// IsOneOff reports whether the container is that of a hook, or of `docker compose run`.
func (c Container) IsOneOff() bool {
	return c.Config.Labels[oneOffLabel] == "True" || c.Config.Labels[HookLabel] != ""
}

// Succeeded reports whether the container has ended with exit code 0.
func (c Container) Succeeded() bool { return c.State.Status == Exited && c.State.ExitCode == 0 }

// PlainName returns the name of the container without its leading slash.
func (c Container) PlainName() string { return strings.TrimPrefix(c.Name, "/") }

// IsOurs reports whether the deployer has made the container.
func (c Container) IsOurs() bool { return c.Config.Labels[deploy.DigestLabel] != "" }

// Works reports whether the container runs, and is not unhealthy.
func (c Container) Works() bool { return c.Runs() && c.State.Health.Status != Unhealthy }

// IsOn reports whether the container is connected to a network.
func (c Container) IsOn(network string) bool {
	_, ok := c.NetworkSettings.Networks[network]
	return ok
}

// IsAnonymous reports whether the mount is an anonymous volume.
func (m Mount) IsAnonymous() bool { return m.Type == "volume" && IsAnonymousName(m.Name) }

// IDs returns the IDs of containers.
func IDs(containers []Container) (out []string) {
	for _, c := range containers {
		out = append(out, c.ID)
	}
	return out
}

// HasResource reports whether one of some networks or volumes has a name.
func HasResource(all []Resource, name string) bool {
	return slices.ContainsFunc(all, func(r Resource) bool { return r.Name == name })
}

// Snapshot is all that Docker has at one moment.
type Snapshot struct {
	Containers        []Container
	Networks, Volumes []Resource
}

// Of returns the containers of a compose project.
func (s Snapshot) Of(project string) []Container {
	return lists.Filter(s.Containers, func(c Container) bool { return c.Project() == project })
}

// RunFunc runs the docker command in a directory, as Client.Run does.
type RunFunc func(ctx context.Context, dir string, args ...string) (Output, error)

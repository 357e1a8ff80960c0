package containers

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// Mistakes reports what keeps containers from working as their users expect, although Docker answers.
func (d *Docker) Mistakes(c *schema.Config) []record.Problem {
	d.mu.Lock()
	network := d.settings.Network
	d.mu.Unlock()

	if network == nil {
		return nil
	}

	all := d.client.Connected()
	out := nameProblems(all, network.Name, c)
	for _, container := range all {
		if len(container.Addresses) == 0 {
			out = append(out, wrongNetwork(container, network.Name)...)
		} else if dns := c.Cluster.DNS; dns.Enabled && len(dns.Addresses) > 0 && asksFromHost(container) {
			out = append(out, record.Problem{
				Code: "container-dns", Subject: "container " + container.Name,
				What: fmt.Sprintf("container %s cannot resolve short names of Services: Docker sends its queries from the host",
					container.Name),
				Remedy: fmt.Sprintf("start it with `--dns %s`, or `dns: %[1]s` in compose", dns.Addresses[0]),
			})
		}
	}
	return out
}

// wrongNetwork reports a container that is not on the network, but is meant to be a pod.
func wrongNetwork(c docker.Container, network string) []record.Problem {
	p := record.Problem{Code: "container-not-joined", Subject: "container " + c.Name}
	own := c.Labels[composeProject] + "_" + network
	isOurs := func(key string) bool { return strings.HasPrefix(key, "poplin/") }

	switch {
	case slices.ContainsFunc(c.Endpoints, func(e docker.Endpoint) bool { return e.Network == own }):
		p.What = fmt.Sprintf("container %s is no pod: it is on %s, a network that compose has created, and not on %s",
			c.Name, own, network)
		p.Remedy = fmt.Sprintf("write `%s: {external: true}` under the top-level `networks` of the compose file", network)
	case slices.ContainsFunc(slices.Collect(maps.Keys(c.Labels)), isOurs):
		p.What = fmt.Sprintf("container %s has labels of Poplin, but is no pod: it is not on the network %s", c.Name, network)
		p.Remedy = text.Command("start it with `--network %s`", network) + ", or `network_mode: " + network + "` in compose"
	default:
		return nil
	}
	return []record.Problem{p}
}

// hostServers matches the comment in which Docker 26 and newer say that their DNS forwards from the host.
// Nothing else tells: the setting may come from the container, from daemon.json or from the host.
var hostServers = regexp.MustCompile(`(?m)^# ExtServers: \[host\(`)

// asksFromHost reports whether Docker is known to send the queries of a container from the host.
func asksFromHost(c docker.Container) bool {
	file, err := os.OpenFile(c.ResolvConf, os.O_RDONLY|unix.O_NONBLOCK, 0) // users may mount anything there
	if err != nil {
		return false
	}
	defer file.Close()

	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return false
	}
	text, _ := io.ReadAll(io.LimitReader(file, 1<<12))
	return hostServers.Match(text)
}

// onlyRootlessDocker reports that the only Docker of the host belongs to a user. run is the directory /run.
func onlyRootlessDocker(run fs.FS) []record.Problem {
	if _, err := fs.Lstat(run, "docker.sock"); err == nil {
		return nil
	}

	sockets, _ := fs.Glob(run, "user/*/docker.sock") // the pattern is valid
	for _, path := range sockets {
		if info, err := fs.Lstat(run, path); err == nil && info.Mode().Type() == fs.ModeSocket { // that of podman is a link
			return []record.Problem{{
				Code: "docker-rootless", Subject: "docker",
				What:   "this host has only rootless Docker (/run/" + path + "), whose containers cannot be pods",
				Remedy: "run the containers with the system's Docker: systemctl enable --now docker",
			}}
		}
	}
	return nil
}

// withoutDocker reports containers that have outlived Docker, as they do with live-restore.
func withoutDocker(network *docker.Network) []record.Problem {
	name := cmp.Or(network.Bridge, schema.DockerDefaultBridge)
	bridge, err := netlink.LinkByName(name)
	if err != nil {
		return nil
	}

	links, _ := netlink.LinkList()
	leadsToContainer := func(l netlink.Link) bool {
		return l.Attrs().MasterIndex == bridge.Attrs().Index && l.Attrs().RawFlags&unix.IFF_LOWER_UP != 0
	}
	if !slices.ContainsFunc(links, leadsToContainer) {
		return nil
	}

	return []record.Problem{{
		Code: "docker-not-answering", Subject: "docker",
		What:   "Docker does not run, but has left containers on " + name + ": they resolve no names, and may be out of their Services",
		Remedy: "systemctl start docker",
	}}
}

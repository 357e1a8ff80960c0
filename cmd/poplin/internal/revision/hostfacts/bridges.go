package hostfacts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/schema/lists"
)

// podmanNetworks is where podman keeps the networks of root.
const podmanNetworks = "/etc/containers/networks"

// The names that the programs give their bridges, and that Docker gives the ports of its bridges.
var (
	engineBridge = regexp.MustCompile(`^(docker0|docker_gwbridge|br-[0-9a-f]{12}|(cni-)?podman[0-9]+)$`)
	guestBridge  = regexp.MustCompile(`^(virbr|lxcbr|lxdbr|incusbr)[0-9]+$`)
	dockerPort   = regexp.MustCompile(`^veth[0-9a-f]{7}$`)
)

// EngineBridges returns the names of the bridges of Docker and podman among some links.
func EngineBridges(links []netlink.Link) []string {
	engines, _ := LocalBridges(links)
	return engines
}

// LocalBridges returns the names of the bridges of containers and of guests among some links, sorted.
func LocalBridges(links []netlink.Link) (engines, guests []string) {
	return localBridges(links, readPodmanBridges(podmanNetworks))
}

// localBridges returns the bridges of containers and of guests, sorted. One with a port that may lead to other machines is neither.
// A user can choose the name of a bridge: then Docker's ports tell, or ofPodman.
func localBridges(links []netlink.Link, ofPodman []string) (engines, guests []string) {
	ports := map[int][]netlink.Link{}
	for _, l := range links {
		ports[l.Attrs().MasterIndex] = append(ports[l.Attrs().MasterIndex], l)
	}

	leavesHost := func(l netlink.Link) bool { return !slices.Contains([]string{"veth", "tuntap", "dummy"}, l.Type()) }
	isOfDocker := func(l netlink.Link) bool { return dockerPort.MatchString(l.Attrs().Name) }

	for _, l := range links {
		name, own := l.Attrs().Name, ports[l.Attrs().Index]
		hasOnlyDocker := len(own) > 0 && lists.Count(own, isOfDocker) == len(own)

		switch {
		case l.Type() != "bridge" || strings.HasPrefix(name, "poplin") || slices.ContainsFunc(own, leavesHost):
		case guestBridge.MatchString(name):
			guests = append(guests, name)
		case engineBridge.MatchString(name) || hasOnlyDocker || slices.Contains(ofPodman, name):
			engines = append(engines, name)
		}
	}

	slices.Sort(engines)
	slices.Sort(guests)
	return engines, guests
}

// readPodmanBridges returns the bridges that podman creates for the networks in a directory. It skips what it cannot read, as podman does.
func readPodmanBridges(dir string) []string {
	files, _ := filepath.Glob(filepath.Join(dir, "*.json")) // fails for bad patterns only

	var out []string
	for _, file := range files {
		var network struct {
			Driver  string `json:"driver"`
			Bridge  string `json:"network_interface"`
			Options struct {
				Mode string `json:"mode"` // unmanaged for a bridge of the host
			} `json:"options"`
		}

		text, _ := os.ReadFile(file)
		if json.Unmarshal(text, &network) == nil && network.Driver == "bridge" && network.Options.Mode != "unmanaged" {
			out = append(out, network.Bridge)
		}
	}
	return out
}

// WatchBridges calls changed whenever a bridge or one of Docker's ports changes, until ctx ends or events are lost.
func WatchBridges(ctx context.Context, changed func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the socket

	updates := make(chan netlink.LinkUpdate)
	if err := netlink.LinkSubscribe(updates, ctx.Done()); err != nil {
		return fmt.Errorf("events of links: %w", err)
	}

	for u := range updates {
		if u.Link.Type() == "bridge" || dockerPort.MatchString(u.Attrs().Name) {
			changed()
		}
	}
	return errors.New("events of links: the subscription has ended")
}

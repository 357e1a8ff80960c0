package host

import "github.com/vishvananda/netlink"

// EngineBridges returns the names of the bridges of Docker and podman among some links.
func EngineBridges(links []netlink.Link) []string {
	engines, _ := localBridges(links, readPodmanBridges(podmanNetworks))
	return engines
}

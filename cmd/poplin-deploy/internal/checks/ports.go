package checks

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// checkPorts refuses ports that are taken. Docker would notice that only after the old container has stopped.
func (nb neighbours) checkPorts() error {
	var earlier []compose.Port

	for name, s := range nb.version.Services() {
		for _, port := range lists.Filter(s.Ports, isFixed) {
			what := fmt.Sprintf("service %s cannot publish port %s/%s: ", name, port.Published, port.Protocol)
			if s.Replicas() > 1 || slices.ContainsFunc(earlier, func(other compose.Port) bool { return overlap(port, other) }) {
				return deploy.Error{What: what + "several containers of the project want it", Remedy: "publish each port only once"}
			}

			if nb.hidesClusterDNS(port) && s.NetworkMode != "host" {
				return deploy.Error{
					What:   what + "Poplin's DNS for pods has that port on one of the host's addresses",
					Remedy: fmt.Sprintf(`publish it on one address, as in "LAN-ADDRESS:53:%s/%s"`, port.Target, port.Protocol),
				}
			}
			if err := nb.checkPort(port); err != nil && s.NetworkMode != "host" {
				return conflict(what+err.Error(), "choose another port or address, or stop what uses it")
			}
		}

		if !nb.version.IsJob(name) {
			earlier = append(earlier, s.Ports...)
		}
	}
	return nil
}

// hidesClusterDNS reports whether a port overlaps the daemon's DNS server. A container that was there first keeps its port.
func (nb neighbours) hidesClusterDNS(port compose.Port) bool {
	var taken []compose.Port
	for _, address := range nb.feed.DNS {
		taken = append(taken, compose.Port{HostIP: address.String(), Published: "53", Protocol: port.Protocol})
	}

	isFirst := slices.ContainsFunc(nb.docker.Containers, func(c docker.Container) bool {
		return slices.ContainsFunc(taken, func(server compose.Port) bool { return publishes(c, server) })
	})
	return !isFirst && slices.ContainsFunc(taken, func(server compose.Port) bool { return overlap(port, server) })
}

func (nb neighbours) checkPort(port compose.Port) error {
	address, _ := netip.ParseAddr(port.HostIP)
	for _, h := range nb.feed.HostPorts {
		taken := compose.Port{HostIP: h.Address.String(), Published: fmt.Sprint(h.Port), Protocol: strings.ToLower(h.Protocol.String())}
		if overlap(port, taken) && !address.IsLoopback() {
			return errors.New("it is the hostPort of a Pod, such as the proxy for Ingresses")
		}
	}

	for _, c := range lists.Filter(nb.docker.Containers, func(c docker.Container) bool { return publishes(c, port) }) {
		if !nb.isReplaced(c) {
			return errors.New(ownerOf(c) + " has it")
		}
	}

	mayHavePort := func(c docker.Container) bool { return publishes(c, port) || (c.Runs() && c.IsOn("host")) }
	if slices.ContainsFunc(nb.docker.Of(nb.version.Name), mayHavePort) {
		port.Published = "0" // only the address can be checked
	}

	var socket io.Closer
	var err error
	switch address := net.JoinHostPort(port.HostIP, port.Published); port.Protocol {
	case "tcp":
		socket, err = net.Listen("tcp", address)
	case "udp":
		socket, err = net.ListenPacket("udp", address)
	default:
		return nil
	}

	if err != nil {
		return err
	}
	return socket.Close()
}

func publishes(c docker.Container, port compose.Port) bool {
	for inner, bindings := range c.NetworkSettings.Ports {
		_, protocol, _ := strings.Cut(inner, "/")
		for _, b := range bindings {
			if overlap(port, compose.Port{HostIP: b.HostIP, Published: b.HostPort, Protocol: protocol}) {
				return true
			}
		}
	}
	return false
}

func overlap(a, b compose.Port) bool {
	if a.Published != b.Published || a.Protocol != b.Protocol {
		return false
	}

	x, errX := netip.ParseAddr(a.HostIP)
	y, errY := netip.ParseAddr(b.HostIP)
	return errX != nil || errY != nil || x == y || (x.Is4() == y.Is4() && (x.IsUnspecified() || y.IsUnspecified()))
}

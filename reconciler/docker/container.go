package docker

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/dockerapi"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/healthcheck"
)

// Container is a running container as Docker describes it, with all its networks. It can be a pod only
// if it has Addresses.
type Container struct {
	Name       string // without the slash
	Labels     map[string]string
	Addresses  []netip.Addr           // on the network, at most one per family
	Ports      []schema.ContainerPort // exposed by the image or --expose; sorted
	Health     string                 // "", starting, healthy, unhealthy or stopping
	Netns      string                 // path of the network namespace
	ID         string
	ResolvConf string     // path on the host
	Endpoints  []Endpoint // on all its networks, sorted by network
	// Published are the ports of the host that lead to it, sorted. Each has an address, which may be unspecified.
	Published []schema.HostPort
}

// Endpoint is the connection of a container to a network.
type Endpoint struct {
	Network   string
	ID        string       // changes whenever the container is connected
	Addresses []netip.Addr // at most one per family
	Names     []string     // for which Docker's DNS answers with Addresses on this network; sorted, in lower case
	MAC       [6]byte
}

// DefaultNetwork is the network of docker0. Docker's DNS does not answer there.
const DefaultNetwork = "bridge"

// maxPorts is how many exposed ports of a container are reported. With more, for example a whole range, none are.
const maxPorts = 64

// endpoints are the networks of a container in Docker's API, by name.
type endpoints map[string]struct {
	EndpointID, MacAddress       string
	IPAddress, GlobalIPv6Address netip.Addr
	Aliases, DNSNames            []string // the latter since Docker 25
}

// convert returns the endpoints that have an address.
func (all endpoints) convert(container string) []Endpoint {
	var out []Endpoint
	for _, network := range slices.Sorted(maps.Keys(all)) {
		given := all[network]
		e := Endpoint{Network: network, ID: given.EndpointID}
		mac, _ := net.ParseMAC(given.MacAddress) // some drivers have none
		copy(e.MAC[:], mac)

		for _, a := range []netip.Addr{given.IPAddress, given.GlobalIPv6Address} {
			if a.IsValid() {
				e.Addresses = append(e.Addresses, a)
			}
		}

		if network != DefaultNetwork {
			for _, name := range slices.Concat([]string{container}, given.Aliases, given.DNSNames) {
				e.Names = append(e.Names, strings.ToLower(name))
			}
			slices.Sort(e.Names)
			e.Names = slices.Compact(e.Names)
		}

		if len(e.Addresses) > 0 {
			out = append(out, e)
		}
	}
	return out
}

// addressesOn returns the addresses on a network.
func addressesOn(all []Endpoint, network string) []netip.Addr {
	for _, e := range all {
		if e.Network == network {
			return e.Addresses
		}
	}
	return nil
}

// summary is a container in Docker's list. Docker keeps that list apart from the containers, so it
// answers even if it is stuck with one of them.
type summary struct {
	ID              string
	Names           []string // with a slash; those of links have two
	State           string
	Status          string // "Up 5 seconds (healthy)"
	NetworkSettings struct{ Networks endpoints }
}

func (s summary) running() bool { return s.State != "paused" && s.State != "restarting" }

func (s summary) name() string {
	for _, name := range s.Names {
		if name = strings.TrimPrefix(name, "/"); !strings.Contains(name, "/") {
			return name
		}
	}
	return s.ID
}

func (s summary) health() string {
	_, health, _ := strings.Cut(s.Status, " (")
	return strings.TrimPrefix(strings.TrimSuffix(health, ")"), "health: ")
}

// describes reports whether a container is as the summary says. Summaries have no aliases.
func (s summary) describes(c Container) bool {
	same := func(a, b Endpoint) bool {
		return a.Network == b.Network && a.ID == b.ID && slices.Equal(a.Addresses, b.Addresses)
	}
	return s.name() == c.Name && slices.EqualFunc(s.NetworkSettings.Networks.convert(c.Name), c.Endpoints, same)
}

// details is what inspect finds out about a running container.
type details struct {
	Container
	started     string // changes with each start
	stopSignal  unix.Signal
	stopTimeout time.Duration
	// dockerHealth is the status that Docker has given. It differs from Health after a pause.
	dockerHealth string
}

// defaultStopTimeout is how long `docker stop` waits before it kills a container.
const defaultStopTimeout = 10 * time.Second

// inspect returns a container, or nil if it does not run. It has no endpoints if it is in the
// network namespace of the host or of another container.
func (c *Client) inspect(ctx context.Context, id string) (*details, error) {
	var info struct {
		Name, ResolvConfPath string
		State                struct {
			Status, StartedAt string
			Health            healthcheck.State
		}
		Config struct {
			Labels       map[string]string
			ExposedPorts map[string]struct{}
			Healthcheck  healthcheck.Config
			StopSignal   string
			StopTimeout  int // seconds
		}
		NetworkSettings struct {
			SandboxKey string
			Networks   endpoints
			Ports      bindings
		}
	}
	err := c.call(ctx, http.MethodGet, "/containers/"+id+"/json", nil, &info)
	if dockerapi.IsNotFound(err) || err == nil && info.State.Status != "running" {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	name := strings.TrimPrefix(info.Name, "/")
	health := info.State.Health.WithoutPause(info.Config.Healthcheck)
	return &details{
		Container: Container{
			ID: id, Name: name, Labels: info.Config.Labels, Health: health, Netns: info.NetworkSettings.SandboxKey,
			Endpoints: info.NetworkSettings.Networks.convert(name), Ports: parsePorts(info.Config.ExposedPorts),
			ResolvConf: info.ResolvConfPath, Published: info.NetworkSettings.Ports.convert(),
		},
		dockerHealth: info.State.Health.Status,
		started:      info.State.StartedAt,
		stopSignal:   parseSignal(info.Config.StopSignal),
		stopTimeout:  max(time.Duration(info.Config.StopTimeout)*time.Second, defaultStopTimeout),
	}, nil
}

var protocols = map[string]schema.Protocol{"tcp": schema.TCP, "udp": schema.UDP, "sctp": schema.SCTP}

// bindings are the published ports of a container in Docker's API, by keys such as 80/tcp.
type bindings map[string][]struct{ HostIP, HostPort string }

func (all bindings) convert() []schema.HostPort {
	var out []schema.HostPort
	for text, list := range all {
		number, protocol, _ := strings.Cut(text, "/")
		inside, _ := strconv.ParseUint(number, 10, 16)

		for _, b := range list {
			address, err := netip.ParseAddr(cmp.Or(b.HostIP, "0.0.0.0"))
			outside, _ := strconv.ParseUint(b.HostPort, 10, 16)
			if err == nil && inside != 0 && outside != 0 && protocols[protocol] != 0 {
				out = append(out, schema.HostPort{
					Address: address.Unmap().WithZone(""), Protocol: protocols[protocol],
					Port: uint16(outside), ContainerPort: uint16(inside),
				})
			}
		}
	}

	slices.SortFunc(out, func(a, b schema.HostPort) int {
		return cmp.Or(cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol), a.Address.Compare(b.Address))
	})
	return out
}

// parsePorts parses keys such as 80/tcp.
func parsePorts(exposed map[string]struct{}) []schema.ContainerPort {
	if len(exposed) > maxPorts {
		return nil
	}

	var out []schema.ContainerPort
	for text := range exposed {
		number, protocol, _ := strings.Cut(text, "/")
		if port, err := strconv.ParseUint(number, 10, 16); err == nil {
			out = append(out, schema.ContainerPort{Port: uint16(port), Protocol: protocols[protocol]})
		}
	}

	slices.SortFunc(out, func(a, b schema.ContainerPort) int {
		return cmp.Or(cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol))
	})
	return out
}

// parseSignal parses a signal as Docker accepts it: 3, QUIT, SIGQUIT or SIGRTMIN+3. The default is SIGTERM.
func parseSignal(text string) unix.Signal {
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	if number, err := strconv.Atoi(name); err == nil {
		return unix.Signal(number)
	}

	for prefix, base := range map[string]int{"RTMIN": 34, "RTMAX": 64} {
		if rest, found := strings.CutPrefix(name, prefix); found {
			offset, _ := strconv.Atoi(rest) // 0 without one
			return unix.Signal(base + offset)
		}
	}
	return cmp.Or(unix.SignalNum("SIG"+name), unix.SIGTERM)
}

package plugin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
)

// netavark implements the commands of netavark's interface for plugins, version 1.0.0.
type netavark struct {
	daemon
	release string
}

// netavarkInput is what netavark writes to the standard input of setup and teardown.
type netavarkInput struct {
	ID      string      `json:"container_id"`
	Name    string      `json:"container_name"`
	Ports   []portRange `json:"port_mappings"`
	Network struct {
		Name string `json:"name"`
	} `json:"network"`
	Options struct {
		Interface string            `json:"interface_name"`
		IPs       []netip.Addr      `json:"static_ips"`
		MAC       string            `json:"static_mac"`
		Options   map[string]string `json:"options"`
	} `json:"network_options"`
}

// portRange publishes consecutive ports.
type portRange struct {
	HostIP        netip.Addr `json:"host_ip"`
	HostPort      uint16     `json:"host_port"`
	ContainerPort uint16     `json:"container_port"`
	Count         uint16     `json:"range"`
	Protocols     string     `json:"protocol"` // separated by commas
}

// status is the output of setup.
type status struct {
	Search     []string        `json:"dns_search_domains"`
	Servers    []string        `json:"dns_server_ips"`
	Interfaces map[string]nets `json:"interfaces"`
}

type nets struct {
	MAC     string   `json:"mac_address"`
	Subnets []subnet `json:"subnets"`
}

type subnet struct {
	Gateway netip.Addr   `json:"gateway"`
	Address netip.Prefix `json:"ipnet"`
}

func runNetavark(release string, d daemon) {
	answer, err := netavark{d, release}.run(os.Args[1:])
	if err != nil {
		answer = map[string]string{"error": err.Error()}
	}
	if answer != nil {
		err = errors.Join(err, json.NewEncoder(os.Stdout).Encode(answer))
	}
	if err != nil {
		os.Exit(1)
	}
}

func (n netavark) run(args []string) (any, error) {
	var command, argument string
	if len(args) > 0 {
		command = args[0]
	}
	if len(args) > 1 {
		argument = args[1]
	}
	switch command {
	case "info":
		return map[string]string{"version": n.release, "api_version": "1.0.0"}, nil
	case "create":
		return createNetwork()
	case "setup":
		return n.setup(argument)
	case "teardown":
		c, err := readNetavarkInput()
		if err == nil && c.Options.Interface == link {
			err = n.detach(c.ID, argument)
		}
		return nil, err
	}
	return nil, fmt.Errorf("unknown command %q", command)
}

func readNetavarkInput() (c netavarkInput, err error) {
	err = json.NewDecoder(os.Stdin).Decode(&c)
	return c, err
}

// createNetwork completes the description of a new network: Poplin selects the addresses
// and answers DNS.
func createNetwork() (any, error) {
	var n map[string]any
	if err := json.NewDecoder(os.Stdin).Decode(&n); err != nil {
		return nil, err
	}
	if subnets, _ := n["subnets"].([]any); len(subnets) > 0 {
		return nil, errors.New("a network of Poplin has no subnet of its own: each node uses the subnet that it has")
	}
	n["subnets"], n["ipam_options"], n["dns_enabled"] = nil, map[string]string{"driver": "none"}, false
	return n, nil
}

func (n netavark) setup(netns string) (any, error) {
	c, err := readNetavarkInput()
	if err != nil {
		return nil, err
	}
	if os.Getenv("_CONTAINERS_ROOTLESS_UID") != "" || os.Geteuid() != 0 {
		return nil, errors.New("rootless containers cannot join: only root can connect a network namespace to the node; run podman as root")
	}
	r, err := c.request(netns)
	if err != nil {
		return nil, err
	}

	got, err := n.attach(r)
	if err != nil {
		return nil, err
	}

	resolver := resolver(got)
	out := status{Search: resolver.Search, Servers: resolver.Servers, Interfaces: map[string]nets{}}
	s := nets{MAC: got.MAC}
	for i, p := range got.Addresses {
		s.Subnets = append(s.Subnets, subnet{got.Gateways[i], p})
	}
	out.Interfaces[link] = s
	return out, startLabels(r.Attachment, callingPodman())
}

// request returns what podman asks for.
func (c netavarkInput) request(netns string) (r request, err error) {
	r.link = c.Options.Interface
	r.Attachment = api.Attachment{
		ID: c.ID, Name: c.Name, Engine: schema.Podman, Network: c.Network.Name, Netns: netns,
		IPs: c.Options.IPs, Labels: map[string]string{}, LabelsFollow: true,
	}
	for key, value := range c.Options.Options {
		if label, ok := strings.CutPrefix(key, "label."); ok {
			r.Labels[label] = value
		}
	}

	for _, p := range c.Ports {
		count := cmp.Or(p.Count, 1)
		if max(p.HostPort, p.ContainerPort) > math.MaxUint16-(count-1) {
			return r, fmt.Errorf("cannot publish %d ports from %d:%d: the last port is 65535", count, p.HostPort, p.ContainerPort)
		}

		for protocol := range strings.SplitSeq(p.Protocols, ",") {
			for i := range count {
				port := api.PortMapping{HostIP: p.HostIP, HostPort: p.HostPort + i, ContainerPort: p.ContainerPort + i, Protocol: protocol}
				r.Ports = append(r.Ports, port)
			}
		}
	}

	r.MAC, err = parseMAC(c.Options.MAC)
	return r, err
}

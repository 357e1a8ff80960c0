package plugin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/schema"
)

// network is the configuration of a network that uses this plugin.
type network struct {
	types.PluginConf
	Labels        map[string]string `json:"labels"` // of all its containers
	RuntimeConfig struct {
		addresses
		PortMappings []api.PortMapping `json:"portMappings"`
	} `json:"runtimeConfig"`
	Args struct {
		CNI addresses `json:"cni"`
	} `json:"args"`
}

// addresses are those that an engine asks for.
type addresses struct {
	IPs []string `json:"ips"`
	MAC string   `json:"mac"`
}

// readNetwork parses a configuration with the result of the plugin before this one.
func readNetwork(stdin []byte) (network, error) {
	var n network
	if err := json.Unmarshal(stdin, &n); err != nil {
		return n, types.NewError(types.ErrDecodingFailure, "invalid network configuration", err.Error())
	}

	err := version.ParsePrevResult(&n.PluginConf)
	return n, err
}

// request returns what an engine says about a container. CNI has no labels, but free
// arguments: poplin_label_app=web.
func (n network) request(args *skel.CmdArgs, engine process) (r request, err error) {
	values, labels := map[string]string{}, map[string]string{}
	maps.Copy(labels, n.Labels)
	for pair := range strings.SplitSeq(args.Args, ";") {
		key, value, _ := strings.Cut(pair, "=")
		values[key] = value
		if label, ok := strings.CutPrefix(key, "poplin_label_"); ok {
			labels[label] = value
		}
	}

	// Podman and buildah pass the name of the container as its namespace.
	namespace := values["K8S_POD_NAMESPACE"]
	if namespace != "" && labels[round.LabelNamespace] == "" && !engine.is("podman") && !engine.is("buildah") {
		labels[round.LabelNamespace] = namespace
	}

	r.link = args.IfName
	r.Attachment = api.Attachment{
		ID: args.ContainerID, Name: cmp.Or(values["K8S_POD_NAME"], args.ContainerID), Engine: schema.CNI, Network: n.Name,
		Netns: args.Netns, Labels: labels, LabelsFollow: engine.is("podman"), Ports: n.RuntimeConfig.PortMappings,
	}

	if r.IPs, err = parseIPs(n.RuntimeConfig.IPs, n.Args.CNI.IPs, strings.Split(values["IP"], ",")); err != nil {
		return r, err
	}
	r.MAC, err = parseMAC(cmp.Or(n.RuntimeConfig.MAC, n.Args.CNI.MAC, values["MAC"]))
	return r, err
}

// parseIPs parses addresses with optional prefix lengths. For each family, the first list
// that has an address counts.
func parseIPs(lists ...[]string) ([]netip.Addr, error) {
	var out []netip.Addr
	for _, list := range lists {
		earlier := out
		for _, text := range list {
			if text == "" {
				continue
			}

			ip, _, _ := strings.Cut(text, "/")
			a, err := netip.ParseAddr(strings.TrimSpace(ip))
			if err != nil {
				return nil, fmt.Errorf("invalid IP address %q", text)
			}
			if !slices.ContainsFunc(earlier, func(e netip.Addr) bool { return e.Is4() == a.Is4() }) {
				out = append(out, a)
			}
		}
	}
	return out, nil
}

// parseMAC returns the usual form of a MAC address, which may be "".
func parseMAC(text string) (string, error) {
	if text == "" {
		return "", nil
	}

	mac, err := net.ParseMAC(text)
	return mac.String(), err
}

package parser

import (
	"encoding/base64"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

const clientKey = "poplin/wireguard-key"

var clientKeyAnnotation = syntax.Pointer("/metadata/annotations").Field(clientKey)

// clientPort reads spec.overlay.clientPort, after the backend.
func (c *conversion) clientPort(overlay *syntax.Node, o *schema.Overlay) {
	o.ClientPort = uint16(overlay.Int("clientPort", 0))
	if o.ClientPort != 0 && o.Backend == schema.BackendWireGuard {
		c.Refuse("/spec/overlay/clientPort", "with the backend wireguard, clients use the port of the nodes; set spec.overlay.port")
	}
}

// client reads the key of a WireGuard client, and refuses what needs a network namespace on the node.
func (c *conversion) client(out *schema.Pod) {
	raw, _ := base64.StdEncoding.DecodeString(c.meta.Annotations[clientKey]) // the schema has checked the format
	out.ClientKey = base64.StdEncoding.EncodeToString(raw)                   // without line breaks, so that equal keys have equal texts
	if !out.IsClient() {
		return
	}

	if !isUsableKey(out.ClientKey) {
		c.Refuse(clientKeyAnnotation, "no private key belongs to this key; use the output of `wg pubkey`")
	}
	if len(out.StaticIPs) == 0 {
		c.Refuse(clientKeyAnnotation, "a WireGuard client requires the annotation poplin/ip; `poplin client add` chooses an address")
	}

	forbid := func(isSet bool, at syntax.Pointer, what string) {
		if isSet {
			c.Refuse(at, "a WireGuard client cannot have %s: it does not run on its node", what)
		}
	}
	forbid(out.HostNetwork, "/spec/hostNetwork", "hostNetwork")
	forbid(len(out.HostPorts) > 0, "/spec/containers", "a hostPort")
	forbid(len(out.Probes) > 0, "/spec/containers", "a readinessProbe")
	forbid(len(out.Sysctls) > 0, "/spec/securityContext/sysctls", "sysctls")
	forbid(out.Labels[schema.ProxyLabel] != "", proxyLabel, "the proxy of an ingress class")
	forbid(out.DNSPolicy != schema.DNSClusterFirst, "/spec/dnsPolicy", "a dnsPolicy")
	forbid(len(out.DNSConfig.Nameservers)+len(out.DNSConfig.Searches)+len(out.DNSConfig.Options) > 0, "/spec/dnsConfig", "a dnsConfig")
}

// clientRules checks that each WireGuard client has a key of its own, and a node that can accept it.
func (c *podChecker) clientRules(nodes roster, config *schema.Config) {
	var owners map[string]*document
	isChecked := map[string]bool{}

	for _, doc := range c.specialPods {
		if !doc.pod.IsClient() {
			continue
		}

		if owners == nil {
			owners = map[string]*document{}
			for _, n := range nodes {
				owners[n.node.PublicKey] = n
			}
		}

		if other := owners[doc.pod.ClientKey]; other != nil {
			c.refuse(doc, clientKeyAnnotation, "the key is already used by %s at %s", other.object(), other.meta.Place)
		}
		owners[doc.pod.ClientKey] = doc

		if !isChecked[doc.pod.NodeName] {
			isChecked[doc.pod.NodeName] = true
			c.checkNodeOfClient(doc, config)
		}
	}
}

func (c *podChecker) checkNodeOfClient(doc *document, config *schema.Config) {
	name, cluster := doc.pod.NodeName, c.cluster

	switch n := config.Node(name); {
	case n != nil && n.External:
		c.refuse(doc, "/spec/nodeName", "%s is external, so it runs no daemon that could accept a WireGuard client", name)
	case n == nil && len(config.Nodes) > 0: // rosterRules reports it
	case n == nil || n.PublicKey == "":
		c.refuse(doc, "/spec/nodeName", "a WireGuard client requires a Node with a publicKey; run `poplin enroll` on %s", name)
	case cluster.Overlay.Backend != schema.BackendWireGuard: // otherwise the port is reserved for the overlay
		port := cluster.Overlay.WireGuardPort()
		if user := userOfUDPPort(config, name, port); user != "" {
			c.refuse(doc, "/spec/nodeName",
				"WireGuard clients need UDP port %d of %s, which %s uses; set spec.overlay.clientPort in the Cluster", port, name, user)
		}
	}
}

// userOfUDPPort returns what has a port of a node by the documents, or "".
func userOfUDPPort(config *schema.Config, node string, port uint16) string {
	switch cluster := config.Cluster; {
	case port == cluster.Overlay.Port:
		return "the overlay"
	case port == cluster.Gossip.Port:
		return "gossip"
	}

	for _, s := range config.Services {
		for _, p := range s.Ports {
			if p.NodePort == port && p.Protocol == schema.UDP {
				return "Service " + s.Meta.Name.String()
			}
		}
	}

	for _, pod := range config.PodsOn(node) {
		takes := slices.ContainsFunc(pod.HostPorts, func(p schema.HostPort) bool { return p.Port == port && p.Protocol == schema.UDP })
		listens := slices.ContainsFunc(pod.Ports, func(p schema.ContainerPort) bool { return p.Port == port && p.Protocol == schema.UDP })
		if takes || listens && pod.HostNetwork {
			return "Pod " + pod.Meta.Name.String()
		}
	}
	return ""
}

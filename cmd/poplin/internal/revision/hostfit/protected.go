package hostfit

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Server is one address of a TCP server that the host must keep reaching.
type Server struct {
	Name    string         `json:"name"` // HOST:PORT
	Address netip.AddrPort `json:"address"`
	// IsSource says that the documents come from it.
	IsSource bool `json:"isSource,omitempty"`
}

func (s Server) String() string {
	text := "the protected server " + s.Name
	if s.IsSource {
		text = "the source of the documents, " + s.Name
	}
	if s.Name != s.Address.String() {
		text += " (" + s.Address.Addr().String() + ")"
	}
	return text
}

// checkProtected finds what takes the packets for a protected server. That only holds a change
// back: a server that the cluster runs may be protected, too.
func (c *checker) checkProtected() {
	for _, s := range c.Protected {
		isCertain := s.IsSource && !c.keepsAddress(s.Address.Addr())
		for _, t := range c.takers(s.Address) {
			c.add(Finding{takes: t.resource, onlyIfNew: true, Problem: record.Problem{
				Code: "address-taken", Subject: "server " + s.Name, Critical: isCertain, Remedy: t.remedy,
				What: fmt.Sprintf("%s takes the packets for %s", t.name, s),
			}})
		}
	}
}

// Warnings is the part of the check that needs no host: it judges the entries of spec.rollout.protect
// that are addresses.
func Warnings(config *schema.Config) schema.Diagnostics {
	var facts Facts
	for _, name := range config.Cluster.Rollout.Protect {
		if address, err := netip.ParseAddrPort(name); err == nil {
			facts.Protected = append(facts.Protected, Server{Name: name, Address: address})
		}
	}

	c := newChecker(config, "", facts)
	c.checkProtected()

	var out schema.Diagnostics
	for _, f := range c.findings {
		at := config.Cluster.Place
		out = append(out, schema.Diagnostic{
			Severity: schema.Warning, File: at.File, Line: at.Line, Column: at.Column, Width: 1,
			Object: "Cluster " + config.Cluster.Meta.Name.Name, Path: "spec.rollout.protect",
			Message: fmt.Sprintf("%s, so nodes hold the change back; %s", f.What, f.Remedy),
		})
	}
	return out
}

// Diverts returns what takes the host's TCP connections to an address under one revision but not
// under the one before, or "".
func Diverts(before, after *schema.Config, to netip.AddrPort) string {
	if len(newChecker(before, "", Facts{}).takers(to)) > 0 {
		return ""
	}
	if found := newChecker(after, "", Facts{}).takers(to); len(found) > 0 {
		return found[0].name
	}
	return ""
}

// taker is a part of the documents that gets the packets for an address.
type taker struct {
	resource
	name, remedy string
}

func (c *checker) takers(to netip.AddrPort) []taker {
	var out []taker
	a := to.Addr()
	whole := resource{addresses: single(a)}

	for _, p := range c.cluster.PodCIDRs {
		if p.Contains(a) {
			out = append(out, taker{whole, "the pod range " + p.String(), "choose other spec.podCIDRs in the Cluster"})
		}
	}
	for _, p := range c.cluster.ServiceCIDRs {
		if p.Contains(a) {
			out = append(out, taker{whole, "the service range " + p.String(), "choose other spec.serviceCIDRs in the Cluster"})
		}
	}
	if len(out) > 0 {
		return out
	}

	if c.cluster.DNS.Enabled && slices.Contains(c.cluster.DNS.Addresses, a) {
		out = append(out, taker{whole, "the cluster's DNS", "choose other spec.dns.addresses in the Cluster"})
	}
	if slices.Contains(c.cluster.LANDNS.Addresses, a) && !c.isOfOtherSite(a) {
		out = append(out, taker{whole, "the DNS server for the LAN", "choose other spec.dns.lan.addresses in the Cluster"})
	}

	port := resource{addresses: single(a), port: to.Port()}
	hasNodePorts := c.nodes[a] != "" || slices.Contains(c.nodePortAddresses(), a)
	isPort := func(p schema.ServicePort) bool { return p.Protocol == schema.TCP && p.Port == to.Port() }
	isNodePort := func(p schema.ServicePort) bool { return p.Protocol == schema.TCP && p.NodePort == to.Port() }

	for _, s := range c.config.Services {
		add := func(r resource, field string) {
			out = append(out, taker{r, "service " + s.Meta.Name.String(), fmt.Sprintf("give it another %s in %s", field, s.Place)})
		}

		switch {
		case slices.Contains(s.LoadBalancerIPs, a) && c.isOfOtherSite(a):
		case slices.Contains(s.PoolIPs, a):
			add(whole, "address")
		case (slices.Contains(s.ExternalIPs, a) || slices.Contains(s.LoadBalancerIPs, a)) && slices.ContainsFunc(s.Ports, isPort):
			add(port, "address")
		case hasNodePorts && slices.ContainsFunc(s.Ports, isNodePort):
			add(port, "node port")
		}
	}

	owner := c.nodes[a]
	if slices.Contains(c.addresses(), a) {
		owner = c.node
	}
	for _, pod := range c.config.PodsOn(owner) {
		takes := func(p schema.HostPort) bool {
			return p.Overlaps(schema.HostPort{Address: a, Port: to.Port(), Protocol: schema.TCP}) && (p.HasAddress() || hasNodePorts)
		}
		if slices.ContainsFunc(pod.HostPorts, takes) {
			out = append(out, taker{port, "pod " + pod.Meta.Name.String(), "give it another host port in " + pod.Place.String()})
		}
	}
	return out
}

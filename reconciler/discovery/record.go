package discovery

import (
	"cmp"
	"net/netip"
	"strings"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// addService adds the records of a service according to the Kubernetes DNS
// specification 1.1.0 (2.3 to 2.5).
func (t *Table) addService(s *services.Service) {
	d := s.Document
	base := t.serviceName(d)
	switch {
	case len(base) > maxNameLength: // the domain is so long that the name cannot be queried
	case d.Type == schema.ExternalName:
		t.add(base, entry{rrType: dns.TypeCNAME, target: dns.CanonicalName(d.ExternalName)})
	case d.Headless:
		t.addEndpoints(d, s.Headless, base)
	default:
		t.addAddresses(base, d.ClusterIPs...)
		for _, p := range d.Ports {
			t.addPort(p, entry{port: p.Port, weight: 1, target: base}, base)
		}
		for _, a := range d.ClusterIPs {
			t.add(reverseName(a), entry{rrType: dns.TypePTR, target: base})
		}
	}
}

func (t *Table) serviceName(s *schema.Service) string {
	return s.Name.Name + "." + s.Namespace + ".svc." + t.domain
}

// addEndpoints adds the records of the endpoints of a headless service: their addresses
// for the name of the service, and their own names. That is the hostname, which
// endpoints may share, or the address with dashes. A container also has the name of its pod.
func (t *Table) addEndpoints(s *schema.Service, all []services.HeadlessEndpoint, base string) {
	labels := make([]string, len(all))
	taken := make(map[string]bool, len(all)) // a container must not answer for another endpoint
	for i, e := range all {
		labels[i] = cmp.Or(e.Hostname, addressLabel(e.Address))
		taken[labels[i]] = true
	}

	for i, e := range all {
		target := labels[i] + "." + base
		t.addAddresses(base, e.Address)
		t.addAddresses(target, e.Address)

		if name := e.Container + "." + base; e.Container != "" && !taken[e.Container] && isName(name) {
			t.addAddresses(name, e.Address)
			if s.NamesContainers {
				target = name
			}
		}

		if len(target) <= maxNameLength {
			t.addReferences(s, e, target, base)
		}
	}
}

// isName reports whether a name fits into a message. That of a pod may have a label that is too long.
func isName(name string) bool {
	_, ok := dns.IsDomainName(name)
	return ok && len(name) <= maxNameLength
}

// addReferences adds the PTR and SRV records that lead to the name of an endpoint.
func (t *Table) addReferences(s *schema.Service, e services.HeadlessEndpoint, name, base string) {
	t.add(reverseName(e.Address), entry{rrType: dns.TypePTR, target: name})
	for _, p := range s.Ports {
		for _, own := range e.Ports {
			if own.Name == p.Name && own.Protocol == p.Protocol {
				t.addPort(p, entry{port: own.Port, weight: uint16(e.Weight), target: name}, base)
			}
		}
	}
}

// addPort adds an SRV record for a port of a service, if the port has a name.
func (t *Table) addPort(p schema.ServicePort, e entry, base string) {
	if p.Name != "" {
		e.rrType = dns.TypeSRV
		t.add("_"+p.Name+"._"+strings.ToLower(p.Protocol.String())+"."+base, e)
	}
}

// addPods adds the records of a node's pods (specification 2.6). underlay are the
// addresses of its hostNetwork pods.
func (t *Table) addPods(pods []record.Pod, underlay []netip.Addr) {
	for _, p := range pods {
		addresses := p.Addresses
		if len(addresses) == 0 {
			addresses = underlay
		}
		for _, a := range addresses {
			t.addAddresses(addressLabel(a)+"."+p.Namespace+".pod."+t.domain, a)
		}
	}
}

// addressLabel returns the label for an endpoint or a pod that is named by its
// address.
func addressLabel(a netip.Addr) string {
	return strings.ReplaceAll(strings.ReplaceAll(a.String(), ".", "-"), ":", "-")
}

// reverseName returns the name of an address below in-addr.arpa or ip6.arpa.
func reverseName(a netip.Addr) string {
	name, _ := dns.ReverseAddr(a.String()) // fails only for text that is not an address
	return name
}

// reverseZones returns the reverse zones of a range: the names for which all
// addresses below them are in the range. If the prefix length is not at a label
// boundary, these are several zones, each with one more label. Their common parent
// is not among them, because some of its addresses are outside of the range.
func reverseZones(p netip.Prefix) []string {
	labelBits := 8
	if p.Addr().Is6() {
		labelBits = 4
	}
	bits := (p.Bits() + labelBits - 1) / labelBits * labelBits
	address := p.Masked().Addr().AsSlice()
	var out []string
	for range 1 << (bits - p.Bits()) {
		a, _ := netip.AddrFromSlice(address)
		labels := strings.SplitAfter(reverseName(a), ".")
		out = append(out, strings.Join(labels[(a.BitLen()-bits)/labelBits:], ""))
		if bits > 0 {
			address[(bits-1)/8] += 1 << ((8 - bits%8) % 8)
		}
	}
	return out
}

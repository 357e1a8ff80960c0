package discovery

import (
	"github.com/miekg/dns"
)

// NewLANZone returns the zone of the Cluster's spec.dns.lan. It has only the names of load balancers, as
// SERVICE.NAMESPACE.ZONE, and no table until the first Update.
func NewLANZone() *Zone {
	z := NewZone()
	z.isLAN = true
	return z
}

// newLANTable returns the table of a zone from NewLANZone. The name of its server has one label, so no service can have it.
func newLANTable(in Input) *Table {
	lan := in.Cluster.LANDNS
	domain := dns.CanonicalName(lan.Zone)

	t := &Table{domain: domain, nameserver: "ns." + domain, apex: map[string]bool{domain: true}}
	t.names, t.children = map[string][]entry{domain: nil}, map[string]int{}
	t.addAddresses(t.nameserver, lan.Addresses...)

	for _, s := range in.Services {
		d := s.Document
		if len(d.LoadBalancerIPs) == 0 {
			continue
		}

		name := d.Name.Name + "." + d.Namespace + "." + domain
		t.addAddresses(name, d.LoadBalancerIPs...)
		for _, p := range d.Ports {
			t.addPort(p, entry{port: p.Port, weight: 1, target: name}, name)
		}
	}
	return t
}

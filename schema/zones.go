package schema

import (
	"net/netip"
	"slices"
)

// ZonedRange is a range of load-balancer addresses that only the nodes of some zones announce.
type ZonedRange struct {
	Range AddrRange
	Zones []string // values of ZoneLabel
}

// ZonesOf returns the zones to which a load-balancer address is bound, or nil.
func (c *Cluster) ZonesOf(a netip.Addr) []string {
	i := slices.IndexFunc(c.LoadBalancerZones, func(z ZonedRange) bool { return z.Range.Contains(a) })
	if i < 0 {
		return nil
	}
	return c.LoadBalancerZones[i].Zones
}

// BindsElsewhere reports whether a load-balancer address is bound to other zones than the given one.
func (c *Cluster) BindsElsewhere(a netip.Addr, zone string) bool {
	zones := c.ZonesOf(a)
	return len(zones) > 0 && !slices.Contains(zones, zone)
}

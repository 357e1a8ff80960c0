package hostfit

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Feature is a part of the kernel that Poplin may need.
type Feature struct {
	Module string `json:"module"`
	Option string `json:"option"` // without CONFIG_
	// Family is set if only that family needs it.
	Family schema.Family `json:"family,omitempty"`
}

// The modules that not every node needs.
const (
	ModuleIPv6      = "ipv6"
	ModuleVeth      = "veth"
	ModuleVXLAN     = "vxlan"
	ModuleTUN       = "tun"
	ModuleWireGuard = "wireguard"
	ModuleHash      = "nft_hash"
	ModuleConntrack = "nf_conntrack_netlink"
)

// FirewallFeatures are the parts of the kernel that only spec.firewall needs.
var FirewallFeatures = struct{ Table, Fib Feature }{
	Table: Feature{Module: "nf_tables", Option: "NF_TABLES_INET"},
	Fib:   Feature{Module: "nft_fib_inet", Option: "NFT_FIB_INET"},
}

// IsForFirewall reports whether only spec.firewall needs a feature.
func (f Feature) IsForFirewall() bool {
	return f == FirewallFeatures.Table || f == FirewallFeatures.Fib
}

// checkKernel names the missing features that the revision needs.
func (c *checker) checkKernel() {
	for _, f := range c.Missing {
		purpose, fails := c.needs(f)
		if purpose == "" {
			continue
		}

		finding := Finding{Problem: record.Problem{
			Code: "kernel-module-missing", Subject: "module " + f.Module, Critical: fails,
			What:   fmt.Sprintf("the kernel lacks the module %s (CONFIG_%s) for %s", f.Module, f.Option, purpose),
			Remedy: f.remedy(),
		}}

		// The firewall has a critical problem of its own. This one would explain failures of the network, which works.
		if fails || (f.IsForFirewall() && c.firewallMode() == schema.FirewallEnforce) {
			finding.takes = resource{missing: f.Option}
		}
		c.add(finding)
	}
}

// needs returns what the revision needs a feature for, or "", and whether traffic fails without it.
func (c *checker) needs(f Feature) (purpose string, fails bool) {
	backend := c.cluster.Overlay.Backend
	lacks := func(module string) bool {
		return slices.ContainsFunc(c.Missing, func(f Feature) bool { return f.Module == module })
	}

	switch {
	case f.Family != 0 && !c.usesFamily(f.Family):
		return "", false
	case f.IsForFirewall() && c.firewallMode() == schema.FirewallOff:
		return "", false
	case f.IsForFirewall():
		return "spec.firewall, so all ports stay open", false
	case f.Module == ModuleIPv6:
		return "IPv6", true
	case f.Module == ModuleVeth:
		return "the interfaces of pods", slices.ContainsFunc(c.config.PodsOn(c.node), func(p *schema.Pod) bool { return !p.HostNetwork })
	case f.Module == ModuleConntrack && len(c.config.Relays()) > 0: // they tell the public addresses
		return "some direct paths through NAT, and for forgetting the flows of removed pods and endpoints", false
	case f.Module == ModuleConntrack:
		return "moving UDP flows away from removed endpoints, and for forgetting the connections of removed pods", false

	case f.Module == ModuleVXLAN && backend == schema.BackendVXLAN, f.Module == ModuleTUN && backend == schema.BackendUDP:
		return "the backend " + string(backend), true
	case f.Module == ModuleWireGuard && backend == schema.BackendWireGuard && lacks(ModuleTUN):
		return "the backend wireguard, which could also use the module tun (CONFIG_TUN)", true
	case f.Module == ModuleWireGuard && c.config.HasClients(c.node) && lacks(ModuleTUN):
		return "WireGuard clients, which could also use the module tun (CONFIG_TUN)", true
	case f.Module == ModuleHash && slices.ContainsFunc(c.config.Services, func(s *schema.Service) bool { return s.ConsistentHash }):
		return "consistent hashing", true
	case slices.Contains([]string{ModuleVXLAN, ModuleTUN, ModuleWireGuard, ModuleHash}, f.Module):
		return "", false
	}
	return "pods and Services", true
}

func (c *checker) firewallMode() schema.FirewallMode {
	var own schema.FirewallMode
	if n := c.config.Node(c.node); n != nil {
		own = n.Firewall.Mode
	}
	return cmp.Or(own, c.cluster.Firewall.Mode, schema.FirewallOff)
}

// usesFamily reports whether the node has rules for a family: it is that of a range, or of the underlay.
func (c *checker) usesFamily(f schema.Family) bool {
	if schema.HasFamily(c.cluster.PodCIDRs, f) {
		return true
	}
	return c.hasUnderlay && containsFamily(c.underlay, f) && !containsFamily(c.underlay, otherFamily(f))
}

func (f Feature) remedy() string {
	if f.Module == ModuleIPv6 {
		return "remove ipv6.disable=1 from the kernel's command line and reboot, or use IPv4 only"
	}

	remedy := fmt.Sprintf("modprobe %s  # if it is not found, install linux-modules-extra-$(uname -r) on Ubuntu or "+
		"kernel-modules-extra on RHEL, or reboot after an upgrade of the kernel", f.Module)
	if f.Module == ModuleTUN {
		remedy += "; a container also needs /dev/net/tun"
	}
	return remedy
}

// Package hostfacts reads what is on a host besides Poplin's objects, for package hostfit. It
// changes nothing, although the kernel may load modules. Only the probes of the kernel need privileges.
package hostfacts

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/reconciler/discovery/resolved"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// maxRoutes limits the routes that are read in each family. A router may have a million.
	maxRoutes = 20000
	// largeHost is the number of routes and sockets from which a Reader reuses its result.
	largeHost = 2000
	// busTimeout limits the wait for systemd-resolved.
	busTimeout = 500 * time.Millisecond
)

// Reader reads the facts for a daemon. It is safe for concurrent use.
type Reader struct {
	mu      sync.Mutex
	facts   hostfit.Facts
	expires time.Time
	kernel  kernel
}

// Read returns the facts, with the features that the kernel lacks. On a large host they may be old, so that
// reading takes at most 5 % of the time.
func (r *Reader) Read() (hostfit.Facts, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if time.Now().Before(r.expires) {
		return r.facts, nil
	}

	missing := r.kernel.read()
	start := time.Now()
	facts, err := Read()
	facts.Missing = missing
	if err == nil && len(facts.Routes)+len(facts.Listeners) >= largeHost {
		r.facts = facts
		r.expires = wake.NextRun(start)
	}
	return facts, err
}

// Read returns the facts of this host. After an error it returns those that it could read.
func Read() (hostfit.Facts, error) {
	f := hostfit.Facts{IgnoresPings: readSetting("ipv4/icmp_echo_ignore_all") == "1"}
	_, _ = fmt.Sscan(readSetting("ipv4/ip_local_port_range"), &f.EphemeralPorts.First, &f.EphemeralPorts.Last)

	names, err := readLinks(&f)
	errs := []error{err}
	f.AcceptsFromVRFs = readSetting("ipv4/udp_l3mdev_accept") == "1"
	f.IPv6Disabled = readSetting("ipv6/conf/all/disable_ipv6") == "1" && !hasIPv6(f.Links)
	f.Resolvers = slices.DeleteFunc(readResolvers(), func(a netip.Addr) bool { return slices.Contains(f.Managed, a) })

	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		errs = append(errs, readRoutes(&f, family, names), readRules(&f, family), readNeighbourTable(&f, family))
	}
	errs = append(errs, readListeners(&f, schema.TCP, ReadSSHPorts()), readListeners(&f, schema.UDP, nil))

	return f, errors.Join(slices.DeleteFunc(errs, isHarmless)...)
}

// readListeners adds the sockets that wait for others.
func readListeners(f *hostfit.Facts, protocol schema.Protocol, sshPorts []uint16) error {
	listeners, err := sockets.Listeners(protocol)
	for _, s := range listeners {
		isSSH := slices.Contains(sshPorts, s.Local.Port())
		f.Listeners = append(f.Listeners, hostfit.Listener{Protocol: protocol, Address: s.Local, SSH: isSSH})
	}
	return err
}

// isHarmless reports whether an error says that the kernel lacks a feature, or that something
// changed during a dump.
func isHarmless(err error) bool {
	return err == nil || errors.Is(err, netlink.ErrDumpInterrupted) ||
		errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOENT)
}

// readLinks adds the links. It returns the names of those that are not Poplin's by index.
func readLinks(f *hostfit.Facts) (names map[int]string, err error) {
	links, err := netlink.LinkList()
	if !isHarmless(err) {
		return nil, fmt.Errorf("links: %w", err)
	}
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if !isHarmless(err) {
		return nil, fmt.Errorf("addresses: %w", err)
	}

	addresses := map[int][]netip.Prefix{}
	for _, a := range list {
		if p := toPrefix(a.IPNet, 0); p.Addr().IsGlobalUnicast() {
			addresses[a.LinkIndex] = append(addresses[a.LinkIndex], p)
		}
	}

	names = map[int]string{}
	forwards := readSetting("ipv4/ip_forward") == "1"
	for _, link := range links {
		l := link.Attrs()
		if strings.HasPrefix(l.Alias, "poplin ") || strings.HasPrefix(l.Name, "poplin") { // a new link has no alias yet
			for _, p := range addresses[l.Index] {
				f.Managed = append(f.Managed, p.Addr())
			}
			continue
		}

		names[l.Index] = l.Name
		if isCard(link, links) {
			f.Cards = append(f.Cards, l.Name)
		}
		if leadsNowhere(link) {
			names[l.Index] = nowhere
		}
		if len(addresses[l.Index]) > 0 {
			f.Links = append(f.Links, hostfit.Link{
				Name: l.Name, Addresses: addresses[l.Index], Down: l.RawFlags&unix.IFF_UP == 0, NoCarrier: l.RawFlags&unix.IFF_LOWER_UP == 0,
				NoForwarding: forwards && readSetting("ipv4/conf/"+l.Name+"/forwarding") == "0",
				Local:        leadsNowhere(link), VRF: vrfOf(link, links),
				StrictReversePath: hasStrictReversePath(l.Name),
			})
		}
	}
	return names, nil
}

// hasIPv6 reports whether a link has an IPv6 address. Its own setting overrides that for all links.
func hasIPv6(links []hostfit.Link) bool {
	return slices.ContainsFunc(links, func(l hostfit.Link) bool {
		return slices.ContainsFunc(l.Addresses, func(p netip.Prefix) bool { return p.Addr().Is6() })
	})
}

// nowhere stands for the name of a link whose routes reach no other host.
const nowhere = "/"

func leadsNowhere(link netlink.Link) bool {
	return link.Type() == "dummy" || link.Attrs().Flags&net.FlagLoopback != 0
}

// vrfOf returns the name of the VRF that a link is in, or "".
func vrfOf(link netlink.Link, all []netlink.Link) string {
	for _, l := range all {
		if index := l.Attrs().Index; l.Type() == "vrf" && (index == link.Attrs().MasterIndex || index == link.Attrs().Index) {
			return l.Attrs().Name
		}
	}
	return ""
}

// isCard reports whether a link is a network card, or is probably based on one.
func isCard(link netlink.Link, all []netlink.Link) bool {
	switch link.Type() {
	case "device", "bond", "team", "vlan", "macvlan", "ipvlan":
		return !leadsNowhere(link)
	case "veth":
		return linux.IsCardVeth(link.Attrs().Name, link.Attrs().MasterIndex != 0)
	case "bridge":
		return slices.ContainsFunc(all, func(port netlink.Link) bool {
			return port.Attrs().MasterIndex == link.Attrs().Index && isCard(port, nil)
		})
	}
	return false
}

// hasStrictReversePath reports whether a link drops the packets whose replies would leave by another
// link. The kernel uses the higher of the link's value and that of all.
func hasStrictReversePath(link string) bool {
	return max(readSetting("ipv4/conf/all/rp_filter"), readSetting("ipv4/conf/"+link+"/rp_filter")) == "1"
}

func readRoutes(f *hostfit.Facts, family int, names map[int]string) error {
	limit := len(f.Routes) + maxRoutes

	return netlink.RouteListFilteredIter(family, &netlink.Route{}, netlink.RT_FILTER_TABLE, func(r netlink.Route) bool {
		f.Running = f.Running || r.Protocol == object.RouteProtocol
		out := hostfit.Route{Table: r.Table, Destination: toPrefix(r.Dst, family), Throw: r.Type == unix.RTN_THROW}

		switch {
		case r.Protocol == object.RouteProtocol, r.Table == unix.RT_TABLE_LOCAL, out.Destination.Addr().IsLinkLocalUnicast():
		case r.Type != unix.RTN_UNICAST, names[r.LinkIndex] == nowhere:
			f.Routes = append(f.Routes, out)
		default:
			for _, hop := range append(r.MultiPath, &netlink.NexthopInfo{LinkIndex: r.LinkIndex, Gw: r.Gw}) {
				out.Gateway = toAddr(hop.Gw)
				if out.Link = names[hop.LinkIndex]; out.Link != "" && out.Link != nowhere {
					f.Routes = append(f.Routes, out)
				}
			}
		}
		return len(f.Routes) < limit
	})
}

// readRules adds the rules that depend on nothing but addresses, the incoming link and marks.
func readRules(f *hostfit.Facts, family int) error {
	rules, err := netlink.RuleList(family)

	for _, r := range rules {
		special := r.Tos != 0 || r.TunID != 0 || r.OifName != "" ||
			r.IPProto != 0 || r.Sport != nil || r.Dport != nil || r.UIDRange != nil
		if r.Invert && r.Mark != 0 { // "not fwmark", as VPNs write it
			r.Src, r.Dst, r.Mark, r.IifName = nil, nil, 0, ""
		} else if r.Invert || special {
			continue
		}

		rule := hostfit.Rule{
			Priority: r.Priority, From: toPrefix(r.Src, family), To: toPrefix(r.Dst, family), Table: r.Table, MinLength: r.SuppressPrefixlen + 1,
			Link: r.IifName, Mark: r.Mark,
		}
		if rule.Link != "" || rule.Mark != 0 {
			f.SpecialRules = append(f.SpecialRules, rule)
		} else {
			f.Rules = append(f.Rules, rule)
		}
	}
	return err
}

func toAddr(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

// toPrefix converts a network. nil stands for all addresses of the family.
func toPrefix(n *net.IPNet, family int) netip.Prefix {
	if n == nil {
		return netip.PrefixFrom(toFamily(family).Wildcard(), 0)
	}
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(toAddr(n.IP), bits)
}

func toFamily(family int) schema.Family {
	if family == unix.AF_INET6 {
		return schema.IPv6
	}
	return schema.IPv4
}

// readSetting returns a setting below /proc/sys/net, or "" if the kernel does not have it.
func readSetting(name string) string {
	text, _ := os.ReadFile("/proc/sys/net/" + name)
	return strings.TrimSpace(string(text))
}

// readResolvers returns the nameservers of the host and of systemd-resolved.
func readResolvers() []netip.Addr {
	const resolvedConf = "/run/systemd/resolve/resolv.conf"

	var out []netip.Addr
	for _, value := range readOption("nameserver", "/etc/resolv.conf", resolvedConf) {
		if a, err := netip.ParseAddr(value); err == nil {
			out = append(out, a.WithZone("").Unmap())
		}
	}

	if _, err := os.Stat(resolvedConf); err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), busTimeout)
		defer cancel()

		ofLinks, _ := resolved.Servers(ctx) // the daemon's resolver reports a bus that fails
		out = append(out, ofLinks...)
	}

	slices.SortFunc(out, netip.Addr.Compare)
	return slices.DeleteFunc(slices.Compact(out), func(a netip.Addr) bool { return !a.IsGlobalUnicast() })
}

// readOption returns the values of the lines "NAME VALUE" in files. A missing file has none.
func readOption(name string, files ...string) []string {
	var out []string
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for line := range strings.Lines(string(text)) {
			if words := strings.Fields(strings.Replace(line, "=", " ", 1)); len(words) > 1 && strings.EqualFold(words[0], name) {
				out = append(out, words[1])
			}
		}
	}
	return out
}

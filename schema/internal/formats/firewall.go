package formats

import (
	"net/netip"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// Nodes stands for the addresses of all nodes and pods in an entry of the firewall.
const Nodes = "nodes"

// ParsePorts reads a port or a range, with an optional protocol: 22, 53/udp or 60000-61000/udp.
func ParsePorts(s string) (schema.Ports, bool) {
	numbers, name, hasProtocol := strings.Cut(s, "/")
	if !strings.Contains(numbers, "-") {
		numbers += "-" + numbers
	}

	r, ok := ParsePortRange(numbers)
	if !hasProtocol {
		return schema.Ports{Protocol: schema.TCP, PortRange: r}, ok
	}

	for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP, schema.SCTP} {
		if strings.EqualFold(name, protocol.NFT()) {
			return schema.Ports{Protocol: protocol, PortRange: r}, ok
		}
	}
	return schema.Ports{}, false
}

func isPorts(s string) bool {
	_, ok := ParsePorts(s)
	return ok
}

func isProtocol(s string) bool {
	_, ok := schema.ParseProtocol(s)
	return ok
}

// ParseSender reads an address, or a CIDR without host bits.
func ParseSender(s string) (netip.Prefix, bool) {
	switch {
	case IsIP(s):
		a := netip.MustParseAddr(s)
		return netip.PrefixFrom(a, a.BitLen()), true
	case isCIDR(s):
		return netip.MustParsePrefix(s), true
	}
	return netip.Prefix{}, false
}

func isSender(s string) bool {
	_, ok := ParseSender(s)
	return ok || s == Nodes
}

// isLinkPattern accepts the name of a link, or its beginning with a final *. The kernel counts bytes.
func isLinkPattern(s string) bool {
	name := strings.TrimSuffix(s, "*")
	return linkName().MatchString(name) && len(name) <= 15 && !strings.ContainsAny(name, "*\x00")
}

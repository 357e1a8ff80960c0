package filters

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// acceptCommands has command templates that make a firewall accept packets.
type acceptCommands struct {
	from, to string // forwarded packets from and to a pod CIDR
	port     string // packets to a port of this host
	podPort  string // packets from a pod CIDR to a port of this host
	ping     string // ICMP from a pod CIDR to this host; "" if the program always accepts echo requests
	all      string // all packets from a range to this host
}

// The templates, by the program that manages the chain.
var (
	nftCommands = acceptCommands{
		"nft insert rule FAMILY TABLE CHAIN IP saddr RANGE accept", "nft insert rule FAMILY TABLE CHAIN IP daddr RANGE accept",
		"nft insert rule FAMILY TABLE CHAIN PROTOCOL dport PORT accept", "nft insert rule FAMILY TABLE CHAIN IP saddr RANGE PROTOCOL dport PORT accept",
		"nft insert rule FAMILY TABLE CHAIN IP saddr RANGE meta l4proto PROTOCOL accept",
		"nft insert rule FAMILY TABLE CHAIN IP saddr RANGE accept",
	}
	iptablesCommands = acceptCommands{
		"IPTABLES -I CHAIN -s RANGE -j ACCEPT", "IPTABLES -I CHAIN -d RANGE -j ACCEPT",
		"IPTABLES -I CHAIN -p PROTOCOL --dport PORT -j ACCEPT", "IPTABLES -I CHAIN -s RANGE -p PROTOCOL --dport PORT -j ACCEPT",
		"IPTABLES -I CHAIN -s RANGE -p PROTOCOL -j ACCEPT", "IPTABLES -I CHAIN -s RANGE -j ACCEPT",
	}
	ufwCommands = acceptCommands{
		"ufw route allow from RANGE", "ufw route allow to RANGE",
		"ufw allow PORT/PROTOCOL", "ufw allow from RANGE to any port PORT proto PROTOCOL", "", "ufw allow from RANGE",
	}
	firewalldCommands = acceptCommands{firewalldTrust, "", firewalldPort, firewalldTrust, "", firewalldTrust}
)

// These change both the running and the saved configuration. A reload would delete the rules of container engines.
const (
	firewalldTrust = "firewall-cmd --zone=trusted --add-source=RANGE && firewall-cmd --permanent --zone=trusted --add-source=RANGE"
	firewalldPort  = "firewall-cmd --add-port=PORT/PROTOCOL && firewall-cmd --permanent --add-port=PORT/PROTOCOL"
)

const dockerBackendRemedy = `Docker's firewall backend nftables closes docker0 to other nodes: set "firewall-backend": "iptables" in ` +
	"/etc/docker/daemon.json, or remove spec.dockerBridge from the Cluster and use the network poplin"

// Remedy returns the commands that make a chain accept packets, or "" if there
// are none. They match pods by address rather than by link, because connections
// to a node port may enter and leave through the underlay link.
func Remedy(f ruleset.Filtered, packets []ruleset.Packet, podRanges []netip.Prefix) string {
	commands, chain := nftCommands, text.Command("%s", f.Chain)
	switch {
	case f.Table == "docker-bridges": // Docker rewrites these chains with each container
		return dockerBackendRemedy
	case f.Table == "firewalld":
		commands = firewalldCommands
	case f.Table == "raw" && f.Family != "inet" && f.Chain == "PREROUTING":
		commands, chain = iptablesCommands, "PREROUTING -t raw"
	case f.Table != "filter" || f.Family == "inet" || f.Chain != "FORWARD" && f.Chain != "INPUT":
	case slices.ContainsFunc(f.Visited, func(c string) bool { return strings.HasPrefix(c, "ufw") }):
		commands = ufwCommands
	case slices.Contains(f.Visited, "DOCKER-USER"):
		commands, chain = iptablesCommands, "DOCKER-USER"
	default:
		commands = iptablesCommands
	}
	var out []string
	for _, p := range packets {
		isPing := p.Destination.Port() == 0 // on the way to this host
		family := schema.FamilyOf(p.Source).NFT()
		add := func(command string, pods netip.Prefix, protocol schema.Protocol) {
			command = strings.NewReplacer("IPTABLES", map[string]string{"ip": "iptables", "ip6": "ip6tables"}[family], "IP", family,
				"FAMILY", f.Family, "TABLE", text.Command("%s", f.Table), "CHAIN", chain, "RANGE", pods.String(),
				"PROTOCOL", strings.ToLower(protocol.NFT()), "PORT", strconv.Itoa(int(p.Destination.Port()))).Replace(command)
			if command != "" && !slices.Contains(out, command) {
				out = append(out, command)
			}
		}
		byRange := false
		for _, r := range podRanges {
			switch {
			case r.Addr().Is4() != p.Source.Is4():
			case f.Hook == "forward" && !r.Contains(p.Source) && !r.Contains(p.Destination.Addr()):
			case f.Hook == "forward":
				add(commands.from, r, 0)
				add(commands.to, r, 0)
			case f.Hook == "prerouting" && r.Contains(p.Destination.Addr()):
				byRange = true
				add(commands.to, r, 0)
			case f.Hook == "prerouting" && r.Contains(p.Source):
				byRange = true
				add(commands.from, r, 0)
			case r == schema.MeshRange() && r.Contains(p.Source): // also gossip, whose own rule the operator may remove later
				byRange = true
				add(commands.all, r, 0)
			case r.Contains(p.Source) && isPing:
				add(commands.ping, r, p.Protocol)
			case r.Contains(p.Source):
				byRange = true
				add(commands.podPort, r, p.Protocol)
				if p.Destination.Port() == 53 { // large DNS responses use TCP
					add(commands.podPort, r, schema.TCP)
				}
			}
		}
		if f.Hook != "forward" && !byRange && !isPing {
			add(commands.port, netip.Prefix{}, p.Protocol)
		}
	}
	return strings.Join(out, " && ")
}

package filters

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// firewalldZone matches the input chain of a zone of firewalld.
var firewalldZone = regexp.MustCompile(`^filter_IN_([a-zA-Z0-9-]+)$`)

// Exception returns the commands that make a chain accept one packet, or "" if there are none. Unlike those of Remedy, they name
// its source, destination and port, because the chain may ban other clients on purpose.
func Exception(f ruleset.Filtered, p ruleset.Packet, podRanges []netip.Prefix) string {
	isOfIPTables := f.Family != "inet" && slices.Contains([]string{"filter", "raw", "mangle"}, f.Table) && f.Chain == strings.ToUpper(f.Hook)

	var commands []string
	switch {
	case f.Table == "docker-bridges" && view.Owns(podRanges, p.Destination.Addr()):
		return dockerBackendRemedy
	case f.Table == "docker-bridges": // Docker rewrites these chains with each container
		return ""
	case f.Table == "firewalld":
		return firewalldException(f, p)
	case !isOfIPTables:
		commands = nftException(f, p)
	case slices.ContainsFunc(f.Visited, func(c string) bool { return strings.HasPrefix(c, "ufw") }):
		return ufwException(f, p)
	default:
		commands = iptablesException(f, p)
	}

	// A chain that drops all that it does not know also drops the replies that it forwards.
	if f.Hook != "forward" || f.Cause != "policy drop" {
		return commands[0]
	}
	return strings.Join(commands, " && ")
}

// nftException returns the commands for the packet and for its replies.
func nftException(f ruleset.Filtered, p ruleset.Packet) []string {
	ip, to := schema.FamilyOf(p.Source).NFT(), p.Destination.Addr()
	insert := text.Command("nft insert rule %s %s %s", f.Family, f.Table, f.Chain)

	protocol := fmt.Sprintf("meta l4proto %d", uint8(p.Protocol))
	if p.Destination.Port() != 0 {
		protocol = fmt.Sprintf("%s dport %d", p.Protocol.NFT(), p.Destination.Port())
	}
	return []string{
		fmt.Sprintf("%s %s saddr %s %s daddr %s %s accept", insert, ip, p.Source, ip, to, protocol),
		fmt.Sprintf("%s %s saddr %s %s daddr %s ct state established accept", insert, ip, to, ip, p.Source),
	}
}

// iptablesException returns the commands for the packet and for its replies.
func iptablesException(f ruleset.Filtered, p ruleset.Packet) []string {
	insert := f.Family + "tables -I " + f.Chain
	if slices.Contains(f.Visited, "DOCKER-USER") {
		insert = f.Family + "tables -I DOCKER-USER"
	}
	if f.Table != "filter" {
		insert += " -t " + f.Table
	}

	protocol := fmt.Sprintf("-p %d", uint8(p.Protocol))
	if p.Destination.Port() != 0 {
		protocol = fmt.Sprintf("-p %s --dport %d", p.Protocol.NFT(), p.Destination.Port())
	}
	return []string{
		fmt.Sprintf("%s -s %s -d %s %s -j ACCEPT", insert, p.Source, p.Destination.Addr(), protocol),
		fmt.Sprintf("%s -s %s -d %s -m conntrack --ctstate ESTABLISHED -j ACCEPT", insert, p.Destination.Addr(), p.Source),
	}
}

// ufwException puts its rule first, because ufw takes the first rule that matches.
func ufwException(f ruleset.Filtered, p ruleset.Packet) string {
	command := map[string]string{"input": "ufw prepend allow", "forward": "ufw route prepend allow", "output": "ufw prepend allow out"}[f.Hook]
	if command == "" || p.Protocol != schema.TCP && p.Protocol != schema.UDP {
		return ""
	}
	return fmt.Sprintf("%s from %s to %s port %d proto %s", command, p.Source, p.Destination.Addr(), p.Destination.Port(), p.Protocol.NFT())
}

// firewalldException adds a rich rule to the zone of a packet for the host. Forwarded packets would need a policy of firewalld.
func firewalldException(f ruleset.Filtered, p ruleset.Packet) string {
	i := slices.IndexFunc(f.Visited, func(c string) bool { return firewalldZone.MatchString(c) })
	if i < 0 || p.Destination.Port() == 0 {
		return ""
	}

	rule := fmt.Sprintf("--zone=%s --add-rich-rule='rule priority=-32768 family=%s source address=%s port port=%d protocol=%s accept'",
		firewalldZone.FindStringSubmatch(f.Visited[i])[1], strings.ToLower(schema.FamilyOf(p.Source).String()), p.Source,
		p.Destination.Port(), p.Protocol.NFT())
	return "firewall-cmd " + rule + " && firewall-cmd --permanent " + rule
}

package firewall

import (
	"fmt"
	"net/netip"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
)

// Explain implements explain.Check for the packets that arrive at the host.
func (f *Firewall) Explain(packet ruleset.Packet, first ruleset.Hop, path ruleset.Path) (verdict string, drops bool) {
	f.mu.Lock()
	rules := f.kernel.rules
	f.mu.Unlock()

	return explain(rules, packet, first, path)
}

func explain(rules access.Ruleset, packet ruleset.Packet, first ruleset.Hop, path ruleset.Path) (verdict string, drops bool) {
	from := netip.AddrPortFrom(packet.Source, 0)
	p := access.Packet{Link: packet.Link, Protocol: packet.Protocol, Source: from, Destination: packet.Destination}

	switch {
	case !rules.IsOn() || packet.Sent:
		return "", false
	case first.Local || rules.Restricts(p.Protocol, p.Destination):
	case rules.Pods.Contains(p.Destination.Addr()):
		p.Bridge = access.ClusterBridge
	case path.Translated || first.Link == "":
		return "", false
	default:
		p.Bridge = first.Link
	}

	v := rules.Check(p)
	switch {
	case v.Passes && v.Rule == "":
		return "", false
	case v.Passes:
		return "the host's firewall accepts the packet: " + v.Rule, false
	case rules.Enforces():
		return "by the host's firewall; " + remedy(p), true
	}
	return "the host's firewall only records the packet, and would drop it with the mode enforce; " + remedy(p), false
}

func remedy(p access.Packet) string {
	field := "ports"
	if !p.Protocol.HasPorts() {
		field = "protocols"
	}

	if access.LoopbackRange.Contains(p.Destination.Addr()) {
		return "only the host itself reaches its loopback addresses"
	}

	port := access.Port(p.Protocol, p.Destination.Port())
	return fmt.Sprintf("to accept it, add {%s: [%s], from: [%s]} to spec.firewall.allow", field, port, access.Quoted(p.Source.Addr()))
}

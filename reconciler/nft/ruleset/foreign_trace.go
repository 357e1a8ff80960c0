package ruleset

import (
	"encoding/binary"
	"net"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
)

// TraceFilter is EvaluateFilter for one particular packet, on each hook that its path passes.
func TraceFilter(foreign ForeignRules, base *nftables.Chain, p Packet, path Path) (out Filtered, drop bool) {
	isEarly := *base.Priority < *nftables.ChainPriorityNATDest
	isRaw := *base.Priority < *nftables.ChainPriorityConntrack

	var passes bool
	switch *base.Hooknum {
	case *nftables.ChainHookPrerouting:
		passes = !p.Sent
	case *nftables.ChainHookOutput:
		passes = p.Sent
	case *nftables.ChainHookInput:
		passes, isEarly, isRaw = path.Hop.Local, false, false
	case *nftables.ChainHookForward:
		passes, isEarly, isRaw = !path.Hop.Local && !p.Sent, false, false
	case *nftables.ChainHookPostrouting:
		passes, isEarly, isRaw = !path.Hop.Local, false, false
	}
	if !passes {
		return out, false
	}

	if isEarly {
		path = Path{Destination: p.Destination, Translated: path.Translated, Hop: Hop{Local: path.Hop.Local}}
	}
	if p.Sent && *base.Hooknum == *nftables.ChainHookInput {
		p.Link = "lo"
	}

	walk := newFilterWalk(foreign, base.Table, p, path)
	walk.isRaw = isRaw || isEarly && path.Translated
	out, exit := walk.base(base)
	out.Certain, out.IsEarly = exit == drops, isEarly
	return out, exit&drops != 0
}

// Translation is another program's base chain that translates an address of a packet or may translate it.
type Translation struct {
	// Filtered names the chain. Certain is false if it is unknown whether the chain translates the packet, or to what.
	Filtered
	// To is the new destination. A redirect to the host has only a port.
	To       netip.AddrPort
	priority nftables.ChainPriority
}

// TraceTranslation evaluates another program's base chain of the type nat for a packet. path has the packet's destination and
// route at that hook. It reports whether the chain may translate the packet. Translations of the source are never certain.
func TraceTranslation(foreign ForeignRules, base *nftables.Chain, p Packet, path Path) (out Translation, translate bool) {
	walk := newFilterWalk(foreign, base.Table, p, path)
	walk.isNAT = true

	chain, exit := walk.base(base)
	out = Translation{Filtered: chain, priority: *base.Priority}
	if exit == translates && len(walk.targets) == 1 && walk.targets[0].Port() != 0 {
		out.Certain, out.To = true, walk.targets[0]
	}
	return out, exit&translates != 0
}

// AddTranslation makes Trace follow a certain translation of the destination, unless the table translates the packet before.
func (r *Table) AddTranslation(t Translation) { r.foreign = t }

// translateForeign applies the translation of another program if its chain runs before a priority.
func (e *evaluation) translateForeign(before nftables.ChainPriority) {
	t := e.rules.foreign
	if !t.Certain || t.Hook != e.hook || t.priority >= before || e.path.Translated || e.redirected {
		return
	}

	to := t.To.Addr()
	if e.redirected = !to.IsValid(); e.redirected {
		to = e.packet.Destination.Addr()
	}
	e.packet.Destination = netip.AddrPortFrom(to, t.To.Port())
	e.path.Translated, e.path.Foreign = true, true
}

// translation returns the target of an expression that translates an address. The target has port 0 if it is not known.
func (w *filterWalk) translation(x expr.Any) (to netip.AddrPort, isTranslation bool) {
	port := w.packet.Destination.Port()

	switch x := x.(type) {
	case *expr.Masq:
		return to, true
	case *expr.Redir:
		return netip.AddrPortFrom(netip.Addr{}, w.portIn(x.RegisterProtoMin, x.RegisterProtoMax, port)), true
	case *expr.NAT:
		size := addressLength(w.rules.family)
		isSingle := !x.Prefix && (x.RegAddrMax == 0 || x.RegAddrMax == x.RegAddrMin)
		address := w.packet.Destination.Addr()
		switch {
		case x.Type != expr.NATTypeDestNAT || !isSingle || x.RegAddrMin != 0 && !w.isKnown(x.RegAddrMin, size):
			return to, true
		case x.RegAddrMin != 0:
			address, _ = netip.AddrFromSlice(w.registers[offset(x.RegAddrMin):][:size])
		}
		return netip.AddrPortFrom(address, w.portIn(x.RegProtoMin, x.RegProtoMax, port)), true
	case *expr.Target:
		switch x.Name {
		case "DNAT", "REDIRECT":
			return w.iptablesTarget(x), true
		case "SNAT", "MASQUERADE", "NETMAP":
			return to, true
		}
	}
	return to, false
}

// portIn returns the port in the registers of a translation, or 0 if it is unknown or a range. Without a register, a port stays.
func (w *filterWalk) portIn(first, last uint32, unchanged uint16) uint16 {
	switch {
	case first == 0:
		return unchanged
	case last != 0 && last != first, !w.isKnown(first, 2):
		return 0
	}
	return binary.BigEndian.Uint16(w.registers[offset(first):])
}

// iptablesTarget returns the target of DNAT or REDIRECT, or the zero value for a range.
func (w *filterWalk) iptablesTarget(x *expr.Target) netip.AddrPort {
	var r xt.NatRange
	switch info := x.Info.(type) {
	case *xt.NatRange:
		r = *info
	case *xt.NatRange2:
		r = info.NatRange
	case *xt.NatIPv4MultiRangeCompat:
		if len(*info) != 1 {
			return netip.AddrPort{}
		}
		r = xt.NatRange((*info)[0])
	default:
		return netip.AddrPort{}
	}
	if r.MinPort != r.MaxPort || !net.IP.Equal(r.MinIP, r.MaxIP) {
		return netip.AddrPort{}
	}

	address, port := w.packet.Destination.Addr(), w.packet.Destination.Port()
	if r.Flags&uint(xt.NatRangeProtoSpecified) != 0 {
		port = r.MinPort
	}
	if x.Name == "REDIRECT" {
		address = netip.Addr{}
	} else if r.Flags&uint(xt.NatRangeMapIPs) != 0 {
		address, _ = netip.AddrFromSlice(r.MinIP)
	}
	return netip.AddrPortFrom(address.Unmap(), port)
}

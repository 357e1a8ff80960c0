package api

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// PacketQuery selects the packet to trace: the first one of a connection.
type PacketQuery struct {
	// From is the sender: NAMESPACE/NAME of a pod, the name of a node, an
	// address, labels of pods, or "" for the node that answers.
	From string
	To   PacketTarget
	// ToName replaces To if its Name is set.
	ToName PacketName
	// ToMany replaces both if it is set. It has a URL, or labels of pods.
	ToMany *schema.Destination
}

// PacketTarget is the destination of a packet.
type PacketTarget struct {
	Address  netip.AddrPort
	Protocol string // tcp, udp, sctp, icmp; for icmp the port is 0
}

// ParsePacketTarget parses ADDRESS:PORT, ADDRESS:PORT/udp or
// [ADDRESS]:PORT/sctp. ADDRESS alone is an ICMP echo request.
func ParsePacketTarget(text string) (PacketTarget, error) {
	t := PacketTarget{Protocol: "tcp"}
	address, protocol, found := strings.Cut(text, "/")
	if found {
		t.Protocol = protocol
	}
	if a, err := netip.ParseAddr(address); err == nil && !found {
		t.Address, t.Protocol = netip.AddrPortFrom(a.Unmap(), 0), "icmp"
		return t, nil
	}
	var err error
	t.Address, err = netip.ParseAddrPort(address)
	if err != nil || t.Address.Port() == 0 || !slices.Contains([]string{"tcp", "udp", "sctp"}, t.Protocol) {
		return t, fmt.Errorf("%q is not ADDRESS:PORT with /tcp, /udp or /sctp, nor an ADDRESS to ping", text)
	}
	t.Address = netip.AddrPortFrom(t.Address.Addr().Unmap(), t.Address.Port())
	return t, nil
}

// String formats t for ParsePacketTarget.
func (t PacketTarget) String() string {
	if t.Protocol == "icmp" {
		return t.Address.Addr().String()
	}
	return t.Address.String() + "/" + t.Protocol
}

// PacketExplanation is the trace of a packet through a node.
type PacketExplanation struct {
	APIVersion string    `json:"apiVersion"`
	Kind       string    `json:"kind"` // PacketExplanation
	Node       string    `json:"node"`
	From       PacketEnd `json:"from"`
	To         string    `json:"to"`
	// Reach is the answer for the whole cluster. Steps and Paths are what this node's rules do.
	Reach Reach `json:"reach"`
	// Warnings say where this node does not do what Reach says, for example because the table of another program drops the packet.
	Warnings []string `json:"warnings,omitempty"`
	// Steps are the matching rules that all paths share.
	Steps []PacketStep `json:"steps"`
	// Paths are the possible paths, the most likely first. It is empty if the packet does not pass this node.
	Paths []PacketPath `json:"paths"`
	Notes []string     `json:"notes,omitempty"`
}

// PacketEnd is the owner of an address. Pod and Node are empty if it is outside
// the cluster.
type PacketEnd struct {
	Address netip.Addr `json:"address"`
	Pod     string     `json:"pod,omitempty"`
	Node    string     `json:"node,omitempty"`
}

// PacketPath is one possible path of the packet.
type PacketPath struct {
	Share float64 `json:"share"` // among the connections that pass this node, from 0 to 1
	// Verdict says whether the connections of this path get through to their server, also on other nodes.
	Verdict Verdict `json:"verdict,omitempty"`
	// Outcome: forwarded, delivered (to the host), refused, dropped, unrouted.
	Outcome string `json:"outcome"`
	// Reason says why the packet is not delivered, or may not be.
	Reason string `json:"reason,omitempty"`
	// Destination and Source are the packet's addresses after this node's NAT.
	Destination netip.AddrPort `json:"destination"`
	Endpoint    PacketEnd      `json:"endpoint"`
	Translated  bool           `json:"translated"`
	Source      netip.Addr     `json:"source"`
	Masqueraded bool           `json:"masqueraded"`
	Link        string         `json:"link,omitempty"`
	Gateway     *netip.Addr    `json:"gateway,omitempty"`
	// Policies has what NetworkPolicy says at the two ends, egress first.
	Policies []PolicyCheck `json:"policies,omitempty"`
	// Steps are the matching rules that follow those shared by all paths.
	Steps []PacketStep `json:"steps,omitempty"`
}

// PacketStep is a rule that matched the packet.
type PacketStep struct {
	Hook     string          `json:"hook"`
	Chain    string          `json:"chain"`
	Rule     string          `json:"rule"` // as nft lists it
	Verdict  string          `json:"verdict,omitempty"`
	Elements []PacketElement `json:"elements,omitempty"`
}

// PacketElement is a set element that a rule looked up.
type PacketElement struct {
	Set    string `json:"set"`
	Key    string `json:"key"`
	Group  string `json:"group"` // group of objects that it belongs to
	Origin Origin `json:"origin"`
}

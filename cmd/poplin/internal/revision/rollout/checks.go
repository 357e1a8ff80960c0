package rollout

import (
	"errors"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
)

// Kind is what a check tests.
type Kind string

// The kinds of checks.
const (
	Protected Kind = "protected" // a new TCP connection to the target, a HOST:PORT
	Gossip    Kind = "gossip"    // gossip finds the target, a peer, alive
	// GossipPing is a probe of gossip that the peer answers. A peer that has gone back to another port can
	// look alive, although none of its verdicts arrives.
	GossipPing Kind = "gossip-ping"
	Ping       Kind = "ping"       // the peer answers through the overlay
	LargePing  Kind = "large-ping" // the same, with a packet of the full size
	Upstream   Kind = "upstream"   // an upstream of the DNS server answers
	Applied    Kind = "applied"    // all that the revision changes is in the kernel
)

// Check is something that must keep working.
type Check struct {
	Kind   Kind   `json:"kind"`
	Target string `json:"target,omitempty"`
}

// maxPeers is how many peers a node checks. Each checks those that follow it by name, so that all
// nodes are checked, and any partition separates a node from one that it checks.
const maxPeers = 5

var errNotAlive = errors.New("not alive")

func (c Check) isPeer() bool {
	return c.Kind == Gossip || c.Kind == GossipPing || c.Kind == Ping || c.Kind == LargePing
}

// loss says what the failure of the check means, after the name of a node.
func (c Check) loss() string {
	switch c.Kind {
	case Gossip, GossipPing:
		return "lost gossip with " + c.Target
	case Ping:
		return "lost the overlay to " + c.Target
	case LargePing:
		return "lost full-size packets to " + c.Target
	case Upstream:
		return "lost its DNS upstreams"
	case Applied:
		return "could not apply it"
	}
	return "lost " + c.Target
}

func (c Check) describeLoss(err error) string {
	if c.isPeer() || err == nil {
		return c.loss()
	}
	return c.loss() + ": " + err.Error()
}

// Checks returns the checks whose results the next Step needs.
func (s State) Checks(in Input) []Check {
	var out []Check
	switch {
	case s.Phase.Applied():
		out = slices.Clone(s.Baseline)
	case s.Phase == record.PhasePreparing && s.rest == 0 && !survey(s.Network, in.Peers).mustWait(in):
		out = s.candidates(in)
	}
	return slices.DeleteFunc(out, func(c Check) bool { return c.Kind == Gossip })
}

// candidates returns the checks that may become the baseline. The order decides which failure is
// reported, so causes come before their effects.
func (s State) candidates(in Input) []Check {
	out := []Check{{Kind: Applied}}
	for _, target := range in.Protected {
		out = append(out, Check{Protected, target})
	}

	next := max(slices.IndexFunc(in.Peers, func(p Peer) bool { return p.Name > in.Self }), 0)
	chosen := 0
	for _, p := range slices.Concat(in.Peers[next:], in.Peers[:next]) {
		if p.Alive && (chosen < maxPeers || slices.Contains(s.Baseline, Check{Gossip, p.Name})) {
			out = append(out, Check{Gossip, p.Name}, Check{GossipPing, p.Name}, Check{Ping, p.Name}, Check{LargePing, p.Name})
			chosen++
		}
	}
	return append(out, Check{Kind: Upstream})
}

// unrecovered returns the checks of the last baseline that still apply, and do not pass.
func (s State) unrecovered(in Input, passing []Check) []Check {
	return slices.DeleteFunc(slices.Clone(s.Baseline), func(c Check) bool {
		isGone := c.isPeer() && in.peer(c.Target) == nil || c.Kind == Protected && !slices.Contains(in.Protected, c.Target)
		return isGone || slices.Contains(passing, c)
	})
}

// passing returns the checks that pass, and whether some have no result yet.
func (in Input) passing(checks []Check) (out []Check, pending bool) {
	for _, c := range checks {
		known, err := in.result(c)
		if known && err == nil {
			out = append(out, c)
		}
		pending = pending || !known
	}
	return out, pending
}

func (in Input) result(c Check) (known bool, err error) {
	if c.Kind != Gossip {
		err, known = in.Results[c]
		return known, err
	}

	if !in.isAlive(c.Target) {
		return true, errNotAlive
	}
	return true, nil
}

func (in Input) peer(name string) *Peer {
	if i := slices.IndexFunc(in.Peers, func(p Peer) bool { return p.Name == name }); i >= 0 {
		return &in.Peers[i]
	}
	return nil
}

func (in Input) isAlive(name string) bool {
	p := in.peer(name)
	return p != nil && p.Alive
}

package explain

import (
	"fmt"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor/filters"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// ForeignRules evaluates the chains of other programs, such as firewalls and container engines. nft.Filters implements it.
type ForeignRules interface {
	// TraceDrops returns the chains that drop a packet on a path or may drop it.
	TraceDrops(ruleset.Packet, ruleset.Path) []ruleset.Filtered
	// Translation returns the first chain on a hook that translates a packet or may translate it.
	Translation(hook string, p ruleset.Packet, path ruleset.Path) (_ ruleset.Translation, found bool)
}

// foreignTranslation returns how another program translates the destination of a packet, or the zero value.
// first is the route to that destination.
func (p Tracer) foreignTranslation(packet ruleset.Packet, first ruleset.Hop) ruleset.Translation {
	hook := "prerouting"
	if packet.Sent {
		hook = "output"
	}

	t, _ := p.Foreign.Translation(hook, packet, ruleset.Path{Destination: packet.Destination, Hop: first})
	return t
}

// applyForeign marks a path as dropped if a chain of another program drops the packet. It returns notes about the chains that
// translate it, and about those that it cannot evaluate.
func (p Tracer) applyForeign(packet ruleset.Packet, t ruleset.Translation, w ruleset.Path, out *api.PacketPath) (notes []string) {
	isLost := t.Chain != "" && !t.Certain && !w.Translated
	switch {
	case w.Foreign:
		notes = append(notes, fmt.Sprintf("%s translates the destination to %s", filters.ChainName(t.Filtered), w.Destination))
	case isLost:
		notes = append(notes, fmt.Sprintf("poplin cannot follow the translation of %s, so the packet may take another path",
			filters.ChainName(t.Filtered)))
		out.Reason = "another program may translate the destination; see the note"
	}
	if !passes(w.Outcome) {
		return notes
	}

	var doubts []string
	for _, f := range p.Foreign.TraceDrops(packet, w) {
		if !f.Certain || isLost && !f.IsEarly {
			doubts = append(doubts, filters.ChainName(f)+" may drop the packet: poplin cannot evaluate all of its rules")
			continue
		}

		if !f.IsEarly {
			packet.Destination = w.Destination
		}
		out.Outcome = string(ruleset.Dropped)
		out.Reason = fmt.Sprintf("by %s (%s)", filters.ChainName(f), f.Cause)
		if commands := filters.Exception(f, packet, p.Inputs.Revision.Config.Cluster.InnerRanges()); commands != "" {
			out.Reason += "; to accept it: " + commands
		}
		return notes
	}
	return append(append(notes, doubts...), p.unfollowedNotes(packet, w)...)
}

// unfollowedNotes names the other rules that may change a packet that passes.
func (p Tracer) unfollowedNotes(packet ruleset.Packet, w ruleset.Path) (notes []string) {
	if w.Outcome == ruleset.Forwarded && !w.Masqueraded {
		if t, found := p.Foreign.Translation("postrouting", packet, w); found {
			notes = append(notes, filters.ChainName(t.Filtered)+" may change the source address")
		}
	}

	if p.LegacyTables != nil {
		if tables := p.LegacyTables(schema.FamilyOf(packet.Source)); len(tables) > 0 {
			notes = append(notes, "poplin cannot follow the filters and translations of iptables-legacy, in "+strings.Join(tables, ", "))
		}
	}
	return notes
}

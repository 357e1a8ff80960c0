package ruleset

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Packet is the first packet of a connection, the only one that nat chains see.
type Packet struct {
	Protocol schema.Protocol
	Source   netip.Addr
	// Destination has port 0 for an ICMP echo request.
	Destination netip.AddrPort
	// Sent is true if this host sends the packet, false if it arrives from a
	// pod or from outside.
	Sent bool
	// Link is the incoming link. If empty, it is the link of the route to
	// Source.
	Link string
	// AnySource makes EvaluateFilter take the packet for that of any client of any frontend, with
	// the endpoint as Destination. With AnyDestination, it stands for packets to any address.
	AnySource, AnyDestination bool
}

// Hop is the result of a route lookup.
type Hop struct {
	Local   bool       // the address belongs to this host
	Refused string     // why there is no usable route: "unreachable", "blackhole", …
	Link    string     // the outgoing link
	Gateway netip.Addr // the next hop; zero if the destination is on the link
	Address netip.Addr // the source address of masqueraded packets
}

// Outcome is what finally happens to a packet on this host.
type Outcome string

// The outcomes.
const (
	Forwarded Outcome = "forwarded" // to Path.Hop
	Delivered Outcome = "delivered" // to this host
	Refused   Outcome = "refused"   // with a TCP reset, or ICMP port unreachable
	Dropped   Outcome = "dropped"   // silently
	Unrouted  Outcome = "unrouted"  // no usable route
)

// Trace contains the possible paths of a packet.
type Trace struct {
	// Paths have different results, most likely first. Their shares sum to 1.
	Paths []Path
}

// Path is one possible path of a packet.
type Path struct {
	Share   float64
	Outcome Outcome
	// Source and Destination are the packet's final addresses.
	Source      netip.Addr
	Destination netip.AddrPort
	Translated  bool // Destination was changed
	Foreign     bool // another program has changed it
	Masqueraded bool // Source was changed
	Hop         Hop  // the last route lookup, for Destination
	// Steps are the rules that matched. If several paths have the same result,
	// Steps are those of the first.
	Steps []Step
}

// Step is a rule that matched.
type Step struct {
	Hook  string // prerouting, input, forward, output, postrouting
	Chain string
	Rule  string // as nft lists it
	// Found are the elements that the rule looked up.
	Found []Found
	// Verdict is the rule's verdict: "goto pick-3", "dnat to 10.244.1.2:80",
	// "drop", …. It is empty if the next rule follows.
	Verdict string
	// Decides is true if the verdict sets an address or ends the packet's path.
	Decides bool
	rule    Rule
}

// Found is an element that a lookup returned, and the group that it belongs to.
type Found struct {
	Element object.Element
	Group   *reconciler.Group
}

// Last returns the last step with Decides set, and false if there is none.
func (p Path) Last() (Step, bool) {
	for _, s := range slices.Backward(p.Steps) {
		if s.Decides {
			return s, true
		}
	}
	return Step{}, false
}

// pathResult is the result of a path. Paths with the same result are merged.
type pathResult struct {
	outcome                 Outcome
	source                  netip.Addr
	destination             netip.AddrPort
	translated, masqueraded bool
	hop                     Hop
}

func (p Path) result() pathResult {
	return pathResult{p.Outcome, p.Source, p.Destination, p.Translated, p.Masqueraded, p.Hop}
}

// Trace evaluates the rules for a packet. route returns the result of this
// host's route lookup for an address; Trace is pure if route is.
//
// Trace returns an error if a rule has an expression that it does not support.
func (r *Table) Trace(p Packet, route func(netip.Addr) Hop) (Trace, error) {
	if f := schema.FamilyOf(p.Destination.Addr()); f != r.family || f != schema.FamilyOf(p.Source) {
		return Trace{}, fmt.Errorf("from %s to %s: no packet of family %s", p.Source, p.Destination.Addr(), r.family.NFT())
	}
	var out Trace
	known := map[pathResult]int{}
	for numbers := (&randomNumbers{}); numbers != nil; numbers = numbers.nextCombination() {
		e := &evaluation{rules: r, route: route, random: numbers.next, packet: p, original: p}
		path, err := e.run()
		if err != nil {
			return Trace{}, err
		}
		path.Share = numbers.probability()
		if i, ok := known[path.result()]; ok {
			out.Paths[i].Share += path.Share
			continue
		}
		known[path.result()] = len(out.Paths)
		for i := range path.Steps {
			path.Steps[i].Rule = r.text(path.Steps[i].rule)
		}
		out.Paths = append(out.Paths, path)
	}
	// Treat shares as equal if they differ by rounding only.
	slices.SortStableFunc(out.Paths, func(a, b Path) int {
		if d := b.Share - a.Share; d > 1e-9 || d < -1e-9 {
			return cmp.Compare(b.Share, a.Share)
		}
		return a.Destination.Compare(b.Destination)
	})
	return out, nil
}

// Retrace returns one path of the first packet of a connection that the kernel already tracks, without the text of its steps.
// endpoint is where the kernel sends the connection. If that is not its destination, the translation is taken as given,
// and only the filters after it are evaluated.
func (r *Table) Retrace(p Packet, endpoint netip.AddrPort, route func(netip.Addr) Hop) (Path, error) {
	e := &evaluation{rules: r, route: route, random: func(uint32) uint32 { return 0 }, packet: p, original: p}
	if endpoint == p.Destination {
		return e.run()
	}

	e.packet.Destination = endpoint
	e.path.Translated = true
	return e.runAfterTranslation()
}

// randomNumbers are the random numbers of one evaluation.
// nextCombination returns the next combination, or nil after the last.
type randomNumbers struct {
	numbers []randomNumber
	index   int // index of the next number
}

type randomNumber struct{ value, modulus uint32 }

// next returns the next random number, which is less than modulus.
func (r *randomNumbers) next(modulus uint32) uint32 {
	if r.index == len(r.numbers) {
		r.numbers = append(r.numbers, randomNumber{modulus: modulus})
	}
	r.index++
	return r.numbers[r.index-1].value
}

// probability returns the probability of this combination.
func (r *randomNumbers) probability() float64 {
	probability := 1.0
	for _, n := range r.numbers {
		probability /= float64(n.modulus)
	}
	return probability
}

func (r *randomNumbers) nextCombination() *randomNumbers {
	numbers := slices.Clone(r.numbers)
	for len(numbers) > 0 {
		last := &numbers[len(numbers)-1]
		if last.value++; last.value < last.modulus {
			return &randomNumbers{numbers: numbers}
		}
		numbers = numbers[:len(numbers)-1]
	}
	return nil
}

package table

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	// A cut connection is kept for as long as conntrack keeps an idle one by default.
	cutTimeout = 5 * 24 * time.Hour
	cutSize    = 262144
)

// set is a named set with its elements.
type set struct {
	name   string
	fields []field
	// family is 0 if no field is an address.
	family    schema.Family
	hasRanges bool
	elements  []nftables.SetElement

	// timeout and size are those of a set that packets update. A Load keeps its elements.
	timeout time.Duration
	size    uint32
}

// definition returns the set without its elements.
func (s set) definition() *nftables.Set {
	out := &nftables.Set{
		Table: kernelTable(), Name: s.name, KeyType: s.fields[0].datatype, Interval: s.hasRanges,
		Dynamic: s.timeout > 0, HasTimeout: s.timeout > 0, Timeout: s.timeout, Size: s.size, Counter: s.timeout > 0,
	}

	if len(s.fields) == 1 {
		out.KeyByteOrder = binaryutil.NativeEndian // it has names of links, which nft would not list otherwise
		return out
	}

	out.Concatenation = true
	out.KeyType = nftables.MustConcatSetType(lists.Map(s.fields, func(f field) nftables.SetDatatype { return f.datatype })...)
	return out
}

// load loads the key of a packet, and ends the rule for packets of another family.
func (s set) load() ruleset.Rule {
	values := ruleset.Load(lists.Map(s.fields, func(f field) ruleset.Value { return f.value })...)
	if s.family == 0 {
		return values
	}
	return ruleset.Join(familyIs(s.family), values)
}

// has matches the packets that are in the set.
func (s set) has() ruleset.Rule {
	return append(s.load(), &expr.Lookup{SourceRegister: unix.NFT_REG_1, SetName: s.name})
}

// lacks matches the packets that are not in the set.
func (s set) lacks() ruleset.Rule {
	return append(s.load(), &expr.Lookup{SourceRegister: unix.NFT_REG_1, SetName: s.name, Invert: true})
}

// update adds a packet to the set, or renews its timeout.
func (s set) update() ruleset.Rule {
	return append(s.load(), &expr.Dynset{SrcRegKey: unix.NFT_REG_1, SetName: s.name, Operation: unix.NFT_DYNSET_OP_UPDATE})
}

func nameIn(name string, f schema.Family) string { return fmt.Sprintf("%s%d", name, uint8(f)) }

func cutSet(f schema.Family) set {
	fields := []field{sourceField(f), sourcePortField, protocolField, portField}
	return set{name: nameIn("cut", f), fields: fields, family: f, timeout: cutTimeout, size: cutSize}
}

func linkSet(name string, f field, links []string) set {
	s := set{name: name, fields: []field{f}}
	for _, link := range links {
		s.elements = append(s.elements, nftables.SetElement{Key: ruleset.LinkBytes(link)})
	}
	return s
}

// addressSet has the destinations of the grants that are limited to some.
func addressSet(name string, f schema.Family, grants []access.Grant) set {
	s := set{name: nameIn(name, f), fields: []field{destinationField(f), protocolField, portField}, family: f}

	for _, g := range grants {
		for _, a := range g.To {
			if schema.FamilyOf(a) == f {
				p := g.Ports[0]
				s.elements = append(s.elements, nftables.SetElement{Key: key(a.AsSlice(), protocolBytes(p.Protocol), portBytes(p.First))})
			}
		}
	}
	return s
}

// peerSSHSet has the ports of other hosts that the containers of engines do not reach.
func peerSSHSet(f schema.Family, pods access.PodRules) set {
	return addressSet("peer-ssh", f, lists.Map(pods.PeerSSH, func(port uint16) access.Grant {
		return access.Grant{Ports: []schema.Ports{access.Port(schema.TCP, port)}, To: pods.Peers}
	}))
}

// rangeSet has those of some prefixes that are of one family.
func rangeSet(name string, f schema.Family, address field, prefixes []netip.Prefix) set {
	prefixes = lists.Filter(prefixes, func(p netip.Prefix) bool { return schema.FamilyOf(p.Addr()) == f })

	// The protocol makes the key a concatenation, like that of the other sets with ranges.
	s := set{name: nameIn(name, f), fields: []field{address, protocolField}, family: f, hasRanges: true}
	for _, r := range merge(lists.Map(prefixes, schema.RangeOf)) {
		s.addRanges(addressSpan(r), span{protocolBytes(0), protocolBytes(math.MaxUint8)})
	}
	return s
}

// scope is what the grants of a class have in common besides their sets. link and to are zero if they are not limited by them.
type scope struct {
	reach access.Reach
	link  string
	to    netip.Addr
}

// matches returns the start of the rules for a scope.
func (s scope) matches() ruleset.Rule {
	if !s.to.IsValid() {
		return linkIs(s.link)
	}
	return ruleset.Join(linkIs(s.link), destinationIn(netip.PrefixFrom(s.to, s.to.BitLen())))
}

// class has the grants of one scope.
//
// It has four kinds of them. In a single set, each open port would cut up every range of senders.
type class struct {
	scope
	open    []box                   // for everybody
	sources []netip.Prefix          // for all ports
	whole   map[schema.Family][]box // for protocols without ports
	allowed map[schema.Family][]box
}

// classesOf sorts grants by their scopes. The classes without limits come first.
func classesOf(r access.Ruleset) []*class {
	classes := map[scope]*class{}
	for _, g := range r.Grants {
		for _, s := range scopesOf(g) {
			if classes[s] == nil {
				classes[s] = &class{scope: s}
				classes[s].whole = map[schema.Family][]box{}
				classes[s].allowed = map[schema.Family][]box{}
			}
			classes[s].add(g, r.Senders(g))
		}
	}

	return slices.SortedFunc(maps.Values(classes), func(a, b *class) int {
		return cmp.Or(cmp.Compare(a.link, b.link), a.to.Compare(b.to), cmp.Compare(a.reach, b.reach))
	})
}

// scopesOf returns none for the addresses of Services, which are too many for a rule each; see addressSet.
func scopesOf(g access.Grant) []scope {
	switch {
	case g.IsForNobody() || (g.Everybody && len(g.To) > 0):
		return nil
	case len(g.To) > 0:
		return lists.Map(g.To, func(a netip.Addr) scope { return scope{to: a} })
	case len(g.Links) > 0:
		return lists.Map(g.Links, func(link string) scope { return scope{reach: g.Reach(), link: link} })
	}
	return []scope{{reach: g.Reach()}}
}

func (c *class) add(g access.Grant, senders []netip.Prefix) {
	for _, ports := range g.Ports {
		if g.Everybody && ports.Protocol.HasPorts() {
			c.open = append(c.open, box{ports: ports})
		}
	}

	for _, prefix := range senders {
		f, addresses := schema.FamilyOf(prefix.Addr()), schema.RangeOf(prefix)
		if len(g.Ports) == 0 {
			c.sources = append(c.sources, prefix)
		}

		for _, ports := range g.Ports {
			switch {
			case !ports.Protocol.HasPorts():
				c.whole[f] = append(c.whole[f], box{ports, addresses})
			case !g.Everybody:
				c.allowed[f] = append(c.allowed[f], box{ports, addresses})
			}
		}
	}
}

// portSets returns the sets of the grants that have ports.
//
// The time of a lookup grows with the number of elements whose first field matches. So the protocol comes last, and
// each box is in the set that begins with its rarer part. With the protocol first, 1,000 entries cost 13 % of the new connections.
func (c *class) portSets(suffix string) []set {
	open := set{name: "open" + suffix, fields: []field{portField, protocolField}, hasRanges: true}
	for _, b := range disjoint(c.open) {
		open.addRanges(portSpan(b), protocolSpan(b))
	}

	out := []set{open}
	for _, f := range schema.Families() {
		byPort := set{name: nameIn("by-port", f) + suffix, family: f, hasRanges: true}
		byPort.fields = []field{portField, sourceField(f), protocolField}
		bySource := set{name: nameIn("by-source", f) + suffix, family: f, hasRanges: true}
		bySource.fields = []field{sourceField(f), portField, protocolField}

		boxes := disjoint(c.allowed[f])
		withPorts, withSenders := map[schema.PortRange]int{}, map[schema.AddrRange]int{}
		for _, b := range boxes {
			withPorts[b.ports.PortRange]++
			withSenders[b.senders]++
		}

		for _, b := range boxes {
			if withPorts[b.ports.PortRange] <= max(withSenders[b.senders], fewBoxes) {
				byPort.addRanges(portSpan(b), addressSpan(b.senders), protocolSpan(b))
			} else {
				bySource.addRanges(addressSpan(b.senders), portSpan(b), protocolSpan(b))
			}
		}

		whole := set{name: nameIn("protocols", f) + suffix, fields: []field{sourceField(f), protocolField}, family: f, hasRanges: true}
		for _, b := range disjoint(c.whole[f]) {
			whole.addRanges(addressSpan(b.senders), protocolSpan(b))
		}
		out = append(out, byPort, bySource, whole)
	}
	return out
}

// fewBoxes is how many boxes may share their ports without being worth the lookup in a second set.
const fewBoxes = 16

// sourceSets returns the sets of the grants for all ports.
func (c *class) sourceSets(suffix string) []set {
	return lists.Map(schema.Families(), func(f schema.Family) set {
		s := rangeSet("sources", f, sourceField(f), c.sources)
		s.name += suffix
		return s
	})
}

// span has the first and the last value of a field.
type span struct{ first, last []byte }

func portSpan(b box) span { return span{portBytes(b.ports.First), portBytes(b.ports.Last)} }
func protocolSpan(b box) span {
	return span{protocolBytes(b.ports.Protocol), protocolBytes(b.ports.Protocol)}
}

func addressSpan(r schema.AddrRange) span { return span{r.First.AsSlice(), r.Last.AsSlice()} }

// addRanges adds an element with one span for each field.
func (s *set) addRanges(spans ...span) {
	var e nftables.SetElement
	for _, part := range spans {
		e.Key = append(e.Key, key(part.first)...)
		e.KeyEnd = append(e.KeyEnd, key(part.last)...)
	}
	s.elements = append(s.elements, e)
}

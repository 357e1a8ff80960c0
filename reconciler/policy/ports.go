package policy

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// PortRange is a range of ports of one protocol.
type PortRange struct {
	Protocol schema.Protocol // OtherProtocols has only the full range
	schema.PortRange
}

// OtherProtocols stands for the protocols that a policy cannot name, such as ICMP. Only a rule
// without ports allows them.
const OtherProtocols schema.Protocol = 0

// Ports is a set of ports. Its ranges are sorted, and neither overlap nor touch. It is immutable.
type Ports []PortRange

// AllPorts returns all ports of all protocols.
func AllPorts() Ports {
	all := schema.PortRange{Last: math.MaxUint16}
	return Ports{{OtherProtocols, all}, {schema.TCP, all}, {schema.UDP, all}, {schema.SCTP, all}}
}

// NewPorts returns the set of some ranges, which it may reorder and overwrite.
func NewPorts(ranges ...PortRange) Ports {
	slices.SortFunc(ranges, compareRanges)

	out := Ports(ranges[:0])
	for _, r := range ranges {
		out = out.extend(r)
	}
	return out
}

func compareRanges(a, b PortRange) int {
	return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.First, b.First))
}

// extend adds a range that does not start before the last one of a set under construction.
func (p Ports) extend(r PortRange) Ports {
	n := len(p) - 1
	if n < 0 || p[n].Protocol != r.Protocol || int(r.First) > int(p[n].Last)+1 {
		return append(p, r)
	}

	p[n].Last = max(p[n].Last, r.Last)
	return p
}

// IsAll reports whether p has all ports of all protocols.
func (p Ports) IsAll() bool { return slices.Equal(p, AllPorts()) }

// Contains reports whether p has a port. The port is ignored for protocols without ports.
func (p Ports) Contains(protocol schema.Protocol, port uint16) bool {
	if protocol != schema.TCP && protocol != schema.UDP && protocol != schema.SCTP {
		protocol = OtherProtocols
	}
	return slices.ContainsFunc(p, func(r PortRange) bool { return r.Protocol == protocol && r.Contains(port) })
}

// Union returns the ports that are in p or in o.
func (p Ports) Union(o Ports) Ports {
	switch {
	case len(p) == 0:
		return o
	case len(o) == 0:
		return p
	}

	out := make(Ports, 0, len(p)+len(o))
	for len(p) > 0 || len(o) > 0 {
		if len(p) == 0 || len(o) > 0 && compareRanges(o[0], p[0]) < 0 {
			p, o = o, p
		}
		out = out.extend(p[0])
		p = p[1:]
	}
	return out
}

// Intersect returns the ports that are in p and in o.
func (p Ports) Intersect(o Ports) Ports { return p.Without(p.Without(o)) }

// Without returns the ports of p that are not in o.
func (p Ports) Without(o Ports) Ports {
	if len(o) == 0 {
		return p
	}

	var out Ports
	for _, r := range p {
		skipped, _ := slices.BinarySearchFunc(o, r, func(cut, r PortRange) int {
			return cmp.Or(cmp.Compare(cut.Protocol, r.Protocol), cmp.Compare(cut.Last, r.First))
		})
		o = o[skipped:]

		next := int(r.First)
		for _, cut := range o {
			if cut.Protocol != r.Protocol || cut.First > r.Last {
				break
			}
			if int(cut.First) > next {
				out = append(out, PortRange{r.Protocol, schema.PortRange{First: uint16(next), Last: cut.First - 1}})
			}
			next = int(cut.Last) + 1
		}

		if next <= int(r.Last) {
			out = append(out, PortRange{r.Protocol, schema.PortRange{First: uint16(next), Last: r.Last}})
		}
	}
	return out
}

// String returns the ranges with commas between them: 80,8000-8099,53/udp.
func (p Ports) String() string {
	parts := make([]string, len(p))
	for i, r := range p {
		parts[i] = r.String()
	}
	return strings.Join(parts, ",")
}

// String returns the range as in 80, 8000-8099 or 53/udp.
func (r PortRange) String() string {
	if r.Protocol == OtherProtocols {
		return "other protocols"
	}

	text := fmt.Sprint(r.First)
	if r.Last != r.First {
		text += fmt.Sprint("-", r.Last)
	}
	if r.Protocol != schema.TCP {
		text += "/" + r.Protocol.NFT()
	}
	return text
}

// RulePorts returns the ports that a rule allows. Names are those of the destination, which is nil
// if it is no pod.
func RulePorts(rule *schema.PolicyRule, destination *schema.Pod) Ports {
	if len(rule.Ports) == 0 {
		return AllPorts()
	}

	var out []PortRange
	for _, p := range rule.Ports {
		if p.Name == "" {
			out = append(out, PortRange{p.Protocol, p.Range})
			continue
		}
		if destination == nil {
			continue
		}

		for _, named := range destination.Ports {
			if named.Name == p.Name && named.Protocol == p.Protocol {
				out = append(out, PortRange{p.Protocol, schema.PortRange{First: named.Port, Last: named.Port}})
			}
		}
	}
	return NewPorts(out...)
}

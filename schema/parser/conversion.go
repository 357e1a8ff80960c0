package parser

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// conversion converts one document that the JSON Schema has accepted to its
// type, and checks what the schema cannot express.
type conversion struct {
	diagnose.Findings
	root *syntax.Node
	meta schema.Meta
}

// place returns the place of an element of the document.
func (c *conversion) place(n *syntax.Node) schema.Place {
	return schema.Place{File: c.meta.Place.File, Line: n.Line, Column: n.Column}
}

// metaOf reads the metadata of a document.
func metaOf(n *syntax.Node, kind documentKind, file string) schema.Meta {
	m := n.Get("metadata")
	out := schema.Meta{
		Name:   schema.Name{Name: m.String("name")},
		Labels: m.Strings("labels"),
		Place:  schema.Place{File: file, Line: n.Line, Column: n.Column},
	}
	if kind.namespaced {
		out.Namespace = cmp.Or(m.String("namespace"), "default")
	}
	for key, value := range m.Strings("annotations") {
		if strings.HasPrefix(key, schema.AnnotationPrefix) || strings.HasPrefix(key, dataAnnotationPrefix) || key == schema.PushHostAnnotation {
			if out.Annotations == nil {
				out.Annotations = map[string]string{}
			}
			out.Annotations[key] = value
		}
	}
	return out
}

// prefixes parses ranges that the schema has checked.
func prefixes(texts []string) []netip.Prefix {
	var out []netip.Prefix
	for _, text := range texts {
		out = append(out, netip.MustParsePrefix(text))
	}
	return out
}

// addresses parses addresses that the schema has checked.
func addresses(texts []string) []netip.Addr {
	var out []netip.Addr
	for _, text := range texts {
		out = append(out, netip.MustParseAddr(text))
	}
	return out
}

// onePerFamily refuses the second of two addresses of one family.
func (c *conversion) onePerFamily(at syntax.Pointer, list []netip.Addr) {
	if len(list) == 2 && schema.FamilyOf(list[0]) == schema.FamilyOf(list[1]) {
		c.Refuse(at.Item(1), "%s and %s are both %s; at most one of each family", list[0], list[1], schema.FamilyOf(list[0]))
	}
}

// onePrefixPerFamily refuses the second of two ranges of one family.
func (c *conversion) onePrefixPerFamily(at syntax.Pointer, list []netip.Prefix) {
	if len(list) == 2 && schema.FamilyOf(list[0].Addr()) == schema.FamilyOf(list[1].Addr()) {
		c.Refuse(at.Item(1), "%s and %s are both %s; at most one of each family", list[0], list[1], schema.FamilyOf(list[0].Addr()))
	}
}

// unicast refuses addresses that no host can have.
func (c *conversion) unicast(at syntax.Pointer, a netip.Addr) {
	if what := notUnicast(a); what != "" {
		c.Refuse(at, "%s is %s", a, what)
	}
}

// notUnicast describes an address that is not a unicast address of a host, or
// returns "".
func notUnicast(a netip.Addr) string {
	switch {
	case a.IsUnspecified():
		return "the unspecified address"
	case a.IsLoopback():
		return "a loopback address"
	case a.IsLinkLocalUnicast():
		return "a link-local address"
	case a.IsMulticast():
		return "a multicast address"
	case a == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return "the broadcast address"
	}
	return ""
}

// protocolOf parses a protocol. The default is TCP.
func protocolOf(text string) schema.Protocol {
	switch text {
	case "UDP":
		return schema.UDP
	case "SCTP":
		return schema.SCTP
	}
	return schema.TCP
}

func familyNamed(text string) schema.Family {
	if text == "IPv6" {
		return schema.IPv6
	}
	return schema.IPv4
}

// anyContains reports whether one of the ranges contains the address.
func anyContains[R interface{ Contains(netip.Addr) bool }](ranges []R, a netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(r R) bool { return r.Contains(a) })
}

// atoi parses a number that a format has checked.
func atoi(text string) int {
	i, _ := strconv.Atoi(text)
	return i
}

func itoa[T ~int | ~uint16](i T) string { return strconv.Itoa(int(i)) }

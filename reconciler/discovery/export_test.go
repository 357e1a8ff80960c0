package discovery

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// String returns the table as a zone file, without the names of the zones. Names
// are sorted as in RFC 4034 6.1. Names without records are comments.
func (t *Table) String() string {
	reversed := func(name string) []string {
		labels := dns.SplitDomainName(name)
		slices.Reverse(labels)
		return labels
	}
	names := maps.Clone(t.names)
	for _, n := range t.nodes {
		for name := range n.names {
			names[name], _ = t.find(name)
		}
	}

	var b strings.Builder
	for _, name := range slices.SortedFunc(maps.Keys(names), func(a, b string) int { return slices.Compare(reversed(a), reversed(b)) }) {
		if len(names[name]) == 0 && !t.apex[name] {
			fmt.Fprintf(&b, "; %s\n", name)
		}
		for _, e := range names[name] {
			fmt.Fprintln(&b, strings.Join(strings.Fields(t.record(name, e).String()), " "))
		}
	}
	return b.String()
}

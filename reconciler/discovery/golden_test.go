package discovery_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/services"
)

// TestGolden builds the zone for each file in testdata, from its documents and
// its section "view". The section "zone" is the result as a zone file, with
// comments for names without records. The section "questions" has lines NAME
// TYPE, followed by "->" and the answer. "lan-zone" and "lan-questions" are the same for spec.dns.lan.
func TestGolden(t *testing.T) {
	goldentest.Run(t, "testdata/*.txtar", func(_ *testing.T, c goldentest.Case) map[string]string {
		zone := discovery.NewZone()
		zone.Update(inputOf(c))
		out := map[string]string{"zone": zone.Table().String()}
		if questions, asked := c.Section("questions"); asked {
			out["questions"] = answers(zone.Table(), questions)
		}
		if questions, asked := c.Section("lan-questions"); asked {
			lan := discovery.NewLANZone()
			lan.Update(inputOf(c))
			out["lan-zone"], out["lan-questions"] = lan.Table().String(), answers(lan.Table(), questions)
		}
		return out
	})
}

// answers looks up each question and appends the answer to its line.
func answers(table *discovery.Table, questions string) string {
	var b strings.Builder
	for line := range strings.Lines(questions) {
		question, _, _ := strings.Cut(strings.TrimSpace(line), " ->")
		name, rrType, _ := strings.Cut(question, " ")
		fmt.Fprintf(&b, "%s -> %s\n", question, ask(table, name, dns.StringToType[rrType]))
	}
	return b.String()
}

// ask returns the result of a lookup: the records, or the reason why there are
// none and the zone whose SOA record is sent.
func ask(table *discovery.Table, name string, rrType uint16) string {
	m := table.Lookup(dns.Fqdn(name), rrType)
	switch {
	case m == nil:
		return "outside"
	case m.Rcode == dns.RcodeNameError:
		return "NXDOMAIN " + m.Ns[0].Header().Name
	case len(m.Answer) == 0:
		return "NODATA " + m.Ns[0].Header().Name
	}
	for _, rr := range m.Extra {
		rr.Header().Name += " (additional)"
	}
	var out []string
	for _, rr := range append(m.Answer, m.Extra...) {
		out = append(out, strings.Join(strings.Fields(rr.String())[3:], " "))
	}
	return strings.Join(out, ", ")
}

// inputOf returns the input of Update for a golden file.
func inputOf(c goldentest.Case) discovery.Input {
	underlay := []netip.Addr{goldentest.SelfAddress()}
	resolved := services.NewResolver(c.Config).Resolve(c.View, underlay)
	return discovery.Input{Cluster: c.Config.Cluster, Services: resolved, View: c.View, Underlay: underlay}
}

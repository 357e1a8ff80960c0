package status

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
)

// writeDNS prints the state of the node's DNS server.
func writeDNS(t io.Writer, s api.Status, _ time.Time) {
	d := s.DNS
	switch {
	case d == nil:
		fmt.Fprintln(t, "DNS has not started yet")
		return
	case !d.Enabled:
		fmt.Fprintln(t, "DNS is disabled: spec.dns.enabled of the Cluster is false")
		writeLANDNS(t, d.LAN)
		return
	}
	row := func(title, format string, args ...any) { display.Printf(t, title+":\t"+format+"\n", args...) }
	if d.Ready {
		row("Domain", "%s (%s)", d.Domain, schema.Plural(d.Names, "name"))
	} else {
		row("Domain", "%s (not loaded yet: queries wait or get SERVFAIL)", d.Domain)
	}
	var addresses []string
	for _, l := range d.Listeners {
		if l.Error == "" {
			addresses = append(addresses, l.Address.String())
		}
	}
	row("Listening on", "%s", display.OrDash(strings.Join(addresses, ", ")))
	row("Queries", "%s, %d over TCP", countsText(d.Queries), d.TCP)
	row("Responses", "%s", countsText(d.Rcodes))
	row("Answered from", "cluster domain %d, cache %d, expired cache entries %d, upstreams %d", d.Zone, d.Cached, d.Stale, d.Forwarded)
	row("Turned away", "%d not allowed, %d rate-limited, %d overloaded, %d malformed", d.Refused, d.Limited, d.Busy, d.Dropped)
	row("Cache", "%d responses, %s of %s", d.Cache.Entries, display.AmountOfBytes(uint64(d.Cache.Bytes)),
		display.AmountOfBytes(uint64(d.Cache.Limit)))
	row("Pending queries", "%d of %d", d.InFlight, d.Limits.InFlight)
	row("TCP connections", "%d of %d, at most %d per client", d.Connections, d.Limits.Connections, d.Limits.ConnectionsPerClient)
	if d.Limits.Rate > 0 {
		row("Rate limit", "%d queries per second per client", d.Limits.Rate)
	}
	writeLANDNS(t, d.LAN)
	// The empty line makes tabwriter align the upstreams as a separate table.
	fmt.Fprintln(t, "\nUPSTREAM\tSTATE\tQUERIES\tFAILURES\tLATENCY")
	for _, u := range d.Upstreams {
		latency := "-" // it has not answered yet
		if u.Latency > 0 {
			latency = u.Latency.Round(10 * time.Microsecond).String()
		}
		display.Printf(t, "%s\t%s\t%d\t%d\t%s\n", u.Address, u.State, u.Queries, u.Failures, latency)
	}
	for i, p := range d.Problems {
		if i == 0 {
			fmt.Fprintln(t, "\nProblems:")
		}
		display.Printf(t, "  %d. %s\n", i+1, p)
	}
}

// writeLANDNS prints the state of the server for the LAN, which may be nil.
func writeLANDNS(t io.Writer, lan *api.LANDNS) {
	if lan == nil {
		return
	}

	display.Printf(t, "LAN zone:\t%s (%s)\n", lan.Zone, schema.Plural(lan.Names, "name"))
	for _, a := range lan.Announced {
		display.Printf(t, "LAN address:\t%s, announced by %s\n", a.Address, cmp.Or(a.Node, "no node"))
	}
	display.Printf(t, "LAN responses:\t%s; %d to clients outside of allowFrom\n", countsText(lan.Rcodes), lan.Refused)
}

// countsText lists the counts that are not 0, the largest first.
func countsText(counts map[string]uint64) string {
	var names []string
	total := uint64(0)
	for name, n := range counts {
		if n > 0 {
			names = append(names, name)
			total += n
		}
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), strings.Compare(a, b))
	})
	for i, name := range names {
		names[i] = fmt.Sprintf("%s %d", name, counts[name])
	}
	if total == 0 {
		return "0"
	}
	return fmt.Sprintf("%d (%s)", total, strings.Join(names, ", "))
}

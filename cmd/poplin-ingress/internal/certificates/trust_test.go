package certificates

import (
	"encoding/pem"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

func TestCopiesAreChecked(t *testing.T) {
	public, private := newAuthority(t, "public"), newAuthority(t, "private")
	certificate := func(a *authority, from, to time.Duration, names ...string) *issued {
		c := &issued{Server: production, Obtained: time.Now().Add(from), Origin: ingress.Ordered, Trusted: true}
		c.Chain, c.Key = a.pair(from, to, names...)
		return c
	}
	aged := func(a *authority, age time.Duration) *issued { return certificate(a, -age, 90*day-age, site) }
	with := func(c *issued, change func(*issued)) *issued {
		change(c)
		return c
	}
	leafOnly := func(c *issued) {
		block, _ := pem.Decode([]byte(c.Chain))
		c.Chain = string(pem.EncodeToMemory(block))
	}
	publicIssuer := func(c *issued) { c.Chain += encodeChain(public.intermediate) }
	otherServer := func(c *issued) { c.Server = staging }

	for _, test := range []struct {
		name string
		// The proxy has ordered own for the name, and other for another name.
		own, other, offer *issued
		taken             bool
	}{
		{name: "trusted", offer: aged(public, 0), taken: true},
		{name: "untrusted", offer: aged(private, 0), taken: true},
		{name: "clock a little behind", offer: aged(public, -time.Minute), taken: true},
		{name: "newer", own: aged(public, day), offer: aged(public, 0), taken: true},
		{name: "older", own: aged(public, 0), offer: aged(public, day)},
		{name: "older, but expires later", own: aged(private, 0), offer: certificate(private, -day, 50000*day, site)},
		{name: "expired", offer: aged(public, 91*day)},
		{name: "not valid yet", offer: aged(public, -day)},
		{name: "wrong key", offer: with(aged(public, 0), func(c *issued) { c.Key = aged(public, 0).Key })},
		{name: "empty", offer: &issued{Server: production}},
		{name: "wrong name", offer: certificate(public, 0, day, "example.com")},
		{name: "more names", offer: certificate(public, 0, day, site, "example.com")},
		{name: "wildcard for a host", offer: certificate(public, 0, day, "*.example.com")},
		{name: "no chain", offer: with(aged(private, 0), leafOnly)},
		{name: "wrong chain", offer: with(with(aged(private, 0), leafOnly), publicIssuer)},
		{name: "untrusted for trusted", own: aged(public, day), offer: aged(private, 0)},
		{name: "untrusted for expired trusted", own: aged(public, 100*day), offer: aged(private, 0)},
		{name: "untrusted from a trusted server", other: certificate(public, 0, day, "example.com"), offer: aged(private, 0)},
		{name: "older trusted for untrusted", own: aged(private, 0), offer: aged(public, day), taken: true},
		{name: "untrusted after a change of the server", own: with(aged(public, day), otherServer), offer: aged(private, 0)},
		{name: "untrusted like an own order", own: with(aged(public, day), otherServer), offer: aged(private, 0),
			other: certificate(private, 0, day, "example.com"), taken: true},
		{name: "other server", own: aged(public, day), offer: with(aged(public, 0), otherServer)},
		{name: "other server for nothing", offer: with(aged(public, 0), otherServer), taken: true},
		{name: "before a reissue", offer: with(aged(public, 0), func(c *issued) { c.Reissue = "earlier" })},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newClass(t, 1, site)
			h := c.hosts[0]
			h.Manager = c.open(h)
			h.roots, c.acme.Server = public.pool(), production
			for name, own := range map[string]*issued{site: test.own, "example.com": test.other} {
				if own != nil {
					must(t, own.check(name, h.roots, own.Obtained))
					h.records[name] = record{Name: name, Certificate: own}
				}
			}
			c.push(h)

			before := h.leaf(site)
			h.merge(h.newPeer(ingress.Peer{}, time.Now()), site, record{Version: recordVersion, Name: site, Certificate: test.offer})
			h.publish(time.Now())
			if taken := h.leaf(site) != before; taken != test.taken {
				t.Errorf("taken: %v, want %v", taken, test.taken)
			}
		})
	}
}

func TestRenewalTime(t *testing.T) {
	public, private := newAuthority(t, "public"), newAuthority(t, "private")
	for name, test := range map[string]struct {
		authority      *authority
		from, to, want time.Duration
	}{
		"usual":           {public, 0, 90 * day, 60 * day},
		"long":            {public, 0, 360 * day, 240 * day},
		"dated back":      {public, -30 * day, 2 * day, day},
		"absurd":          {private, 0, 100000 * day, 60 * day},
		"absurdly dated":  {private, -10000 * day, 100000 * day, 45 * day},
		"short untrusted": {private, 0, 3 * day, 2 * day},
	} {
		c := &issued{Obtained: time.Now().Add(10000 * day), Origin: ingress.Copied}
		c.Chain, c.Key = test.authority.pair(test.from, test.to, site)
		must(t, c.check(site, public.pool(), time.Now()))
		if got := time.Until(c.renewal()).Round(time.Hour); got != test.want {
			t.Errorf("%s: renewal in %v, want %v", name, got, test.want)
		}
	}
}

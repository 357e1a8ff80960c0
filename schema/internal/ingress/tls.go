package ingress

import (
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

type certificateDraft struct {
	secret string
	at     syntax.Pointer
	place  schema.Place
}

// certificates reads spec.tls. hosts are those of the rules.
func (c *conversion) certificates(entries []*syntax.Node, hosts map[string]bool, out *Document) {
	var forAll *certificateDraft

	for i, entry := range entries {
		draft := certificateDraft{at: syntax.Pointer("/spec/tls").Item(i), place: c.place(entry)}
		if secret := entry.String("secretName"); schema.IsDNSName(secret) {
			draft.secret = secret
		}

		names := elements(entry.Get("hosts"))
		if len(names) == 0 && forAll == nil {
			forAll = &draft
		}
		for _, name := range names {
			if _, seen := out.certificates[name.Text]; !seen && formats.IsHTTPHost(name.Text) {
				out.certificates[name.Text] = draft
			}
		}
	}

	for host := range hosts {
		if forAll != nil && host != "" && formats.IsHTTPHost(host) && !out.covers(host) {
			out.certificates[host] = *forAll
		}
	}

	switch {
	case len(entries) == 0 || len(c.Errors) > 0:
	case len(out.certificates) == 0:
		c.Refuse("/spec/tls", "a certificate needs a name, but neither tls nor a rule has a host; add one, or remove tls")
	case hosts[""]:
		c.Warn("/spec/tls", "the rules without a host are redirected to HTTPS only if they have a login; give each rule a host")
	default:
		c.checkSpelling(hosts, out)
	}
}

// checkSpelling warns of a host with plain HTTP beside a certificate that no rule uses.
func (c *conversion) checkSpelling(hosts map[string]bool, d *Document) {
	plain := slices.DeleteFunc(slices.Sorted(maps.Keys(hosts)), d.covers)
	if len(plain) == 0 {
		return
	}

	used := map[string]bool{}
	for host := range hosts {
		_, parent, _ := strings.Cut(host, ".")
		used[host], used["*."+parent] = true, true
	}

	d.unusedNames = slices.DeleteFunc(slices.Sorted(maps.Keys(d.certificates)), func(name string) bool { return used[name] })
	if len(d.unusedNames) > 0 {
		name := d.unusedNames[0]
		c.Warn(d.certificates[name].at, "no rule has the host %s, and tls lacks %s, which gets no HTTPS; correct one of them",
			name, plain[0])
	}
}

// covers reports whether the Ingress has a certificate for a host.
func (d *Document) covers(host string) bool {
	_, parent, _ := strings.Cut(host, ".")
	_, exact := d.certificates[host]
	_, wildcard := d.certificates["*."+parent]

	return exact || wildcard
}

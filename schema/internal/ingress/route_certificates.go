package ingress

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"golang.org/x/net/publicsuffix"

	"github.com/poplin-net/poplin/schema"
)

// certificatesOf returns the certificates of some Ingresses. For each name, the first secretName counts.
func (c *resolver) certificatesOf(served []*Document) []schema.RouteCertificate {
	type key struct{ class, name string }
	found := map[key]schema.RouteCertificate{}
	users := map[key]*Document{}

	for _, doc := range served {
		for name, draft := range doc.certificates {
			k := key{doc.classIn(c.settings), name}

			switch first, seen := found[k]; {
			case !seen || first.Secret == "" && draft.secret != "":
				found[k] = schema.RouteCertificate{Class: k.class, Name: name, Secret: draft.secret, Place: draft.place}
				users[k] = doc
			case draft.secret != "" && draft.secret != first.Secret:
				c.warn(doc, draft.at.Field("secretName"), "this secretName is not used for %s, which has %s from %s at %s",
					name, first.Secret, users[k].object(), first.Place)
			}
		}
	}

	for k, certificate := range found {
		_, parent, _ := strings.Cut(k.name, ".")
		hasFiles := certificate.Secret != "" || found[key{k.class, "*." + parent}].Secret != ""

		if !hasFiles && (c.settings.ACMEServer == "" || c.settings.Class(k.class).Challenge == schema.ChallengeNone) {
			c.warn(users[k], users[k].certificates[k.name].at, "%s gets no certificate, because the class %s orders none; "+
				"write a secretName for files of the hosts, or give the Cluster spec.ingress.acme and a challenge", k.name, k.class)
		}
	}

	// The other name of from-to-www-redirect gets its certificate as the host does.
	listed := c.listedHosts(served, false)
	for _, doc := range served {
		for i := range doc.routes {
			r := &doc.routes[i]
			k := key{doc.classIn(c.settings), r.Host}
			if _, exists := found[k]; r.aliasOf == "" || exists || listed[classHost{k.class, k.name}] || doc.covers(r.Host) {
				continue
			}

			_, parent, _ := strings.Cut(r.aliasOf, ".")
			if model, isNamed := found[key{k.class, r.aliasOf}]; isNamed || r.TLS {
				secret := cmp.Or(model, found[key{k.class, "*." + parent}]).Secret
				found[k] = schema.RouteCertificate{Class: k.class, Name: k.name, Secret: secret, SecretIsShared: true, Place: r.Place}
				users[k] = doc
			}
		}
	}

	certificates := slices.SortedFunc(maps.Values(found), schema.RouteCertificate.Compare)
	for domain, orders := range limitedOrders(c.settings, certificates) {
		if len(orders) > weeklyCertificates {
			first := orders[weeklyCertificates]
			doc := users[key{first.Class, first.Name}]

			c.warn(doc, doc.certificates[first.Name].at, "%d names of %s need certificates, but Let's Encrypt issues only %d new "+
				"ones for a domain in a week; if more are new and have no files, add a wildcard to tls",
				len(orders), domain, weeklyCertificates)
		}
	}
	return certificates
}

// weeklyCertificates is Let's Encrypt's limit for a registered domain. Renewals do not count.
const weeklyCertificates = 50

// limitedOrders returns the certificates that count against weeklyCertificates, by registered domain.
func limitedOrders(settings *schema.IngressSettings, certificates []schema.RouteCertificate) map[string][]schema.RouteCertificate {
	if acmeHost(settings.ACMEServer) != "acme-v02.api.letsencrypt.org" {
		return nil
	}

	type key struct{ class, name string }
	exists := map[key]bool{}
	for _, c := range certificates {
		exists[key{c.Class, c.Name}] = true
	}

	orders := map[string][]schema.RouteCertificate{}
	isCounted := map[string]bool{} // the same name in another class is a renewal
	for _, c := range certificates {
		label, parent, _ := strings.Cut(c.Name, ".")
		isCovered := label != "*" && exists[key{c.Class, "*." + parent}]
		if isCovered || isCounted[c.Name] || settings.Class(c.Class).Challenge == schema.ChallengeNone {
			continue
		}

		if domain, err := publicsuffix.EffectiveTLDPlusOne(c.Name); err == nil {
			orders[domain] = append(orders[domain], c)
			isCounted[c.Name] = true
		}
	}
	return orders
}

func acmeHost(server string) string {
	host, _, _ := strings.Cut(strings.TrimPrefix(strings.ToLower(server), "https://"), "/")
	return strings.TrimSuffix(host, ":443")
}

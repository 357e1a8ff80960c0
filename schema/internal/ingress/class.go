package ingress

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

// ReadSettings converts spec.ingress of a Cluster, and adds its mistakes to found. n may be nil.
func ReadSettings(n *syntax.Node, found *diagnose.Findings) schema.IngressSettings {
	acme := n.Get("acme")
	out := schema.IngressSettings{ACMEServer: acme.String("server"), ACMEEmail: acme.String("email"), ACMEReissue: acme.String("reissue")}

	for i, item := range n.List("classes") {
		at := syntax.Pointer("/spec/ingress/classes").Item(i)
		class := schema.IngressClass{
			Name:           item.String("name"),
			Default:        item.Bool("default", false),
			Challenge:      schema.Challenge(cmp.Or(item.String("challenge"), string(schema.ChallengeHTTP))),
			TrustedProxies: lists.Map(item.Texts("trustedProxies"), netip.MustParsePrefix),
			AccessLog:      item.Bool("accessLog", false),
			NodeClients:    item.Bool("nodeClients", false),
			ProxyProtocol:  item.Bool("proxyProtocol", false),
		}

		if out.Class(class.Name) != nil {
			found.Refuse(at.Field("name"), "duplicate class %q", class.Name)
		}
		if first := defaultClass(&out); class.Default && first != "" {
			found.Refuse(at.Field("default"), "the class %s is already the default; at most one class can be", first)
		}
		if class.ProxyProtocol && len(class.TrustedProxies) == 0 {
			found.Warn(at.Field("proxyProtocol"), "proxyProtocol has no effect without trustedProxies; list your load balancer there")
		}
		for j, trusted := range class.TrustedProxies {
			if trusted.Bits() == 0 {
				found.Warn(at.Field("trustedProxies").Item(j), "%s lets every client choose its address, and so pass all source ranges; "+
					"list only the addresses of your load balancer", trusted)
			}
		}

		out.Classes = append(out.Classes, class)
	}

	if n != nil && len(out.Classes) == 0 {
		found.Warn("/spec/ingress", "spec.ingress has no class, so Ingress documents are not read; write classes: [{name: poplin}]")
	}

	checkACMEEmail(out, found)

	return out
}

// checkACMEEmail warns of an address that was copied from an example. Private authorities accept private domains.
func checkACMEEmail(settings schema.IngressSettings, found *diagnose.Findings) {
	reserved := []string{"example.com", "example.net", "example.org", "example", "invalid"}
	if strings.HasSuffix(acmeHost(settings.ACMEServer), ".letsencrypt.org") {
		reserved = append(reserved, "test", "localhost", "local", "internal", "lan")
	}

	_, domain, _ := strings.Cut(strings.ToLower(settings.ACMEEmail), "@")
	if slices.ContainsFunc(reserved, func(suffix string) bool { return strings.HasSuffix("."+domain, "."+suffix) }) {
		found.Warn("/spec/ingress/acme/email", "%s gets no mail, and authorities such as Let's Encrypt refuse the account; "+
			"write your own address, or remove the field", domain)
	}
}

// defaultClass returns the name of the class for Ingresses that name none, or "".
func defaultClass(s *schema.IngressSettings) string {
	if i := slices.IndexFunc(s.Classes, func(c schema.IngressClass) bool { return c.Default }); i >= 0 {
		return s.Classes[i].Name
	}

	return ""
}

// ClassNames returns the names of the classes, in the order of the Cluster.
func ClassNames(s *schema.IngressSettings) []string {
	var out []string
	for _, class := range s.Classes {
		out = append(out, class.Name)
	}

	return out
}

// classIn returns the name of the class that an Ingress asks for, or "".
func (d *Document) classIn(s *schema.IngressSettings) string { return cmp.Or(d.class, defaultClass(s)) }

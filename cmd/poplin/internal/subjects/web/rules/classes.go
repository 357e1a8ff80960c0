package rules

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// setting is a field below spec of the Cluster.
type setting struct {
	name, value string
	importance  consequence.Importance
	effect      string // of changing the field to this value
}

// compareSettings says what each changed setting of spec.ingress means.
func compareSettings(c *consequence.Comparison) {
	before, after := &c.Before.Config.Cluster.Ingress, &c.After.Config.Cluster.Ingress
	old := ingressSettings(before, after)

	for i, s := range ingressSettings(after, before) {
		if s.value == old[i].value {
			continue
		}
		if harmsSites(s.name, c.Before.Config, c.After.Config) {
			s.importance = consequence.Outage
		}
		c.AddSetting(s.importance, api.Consequence{Setting: s.name, Before: old[i].value, After: s.value, What: s.effect})
	}
}

// ingressSettings lists the settings in spec.ingress. Of the classes, it has those that another revision has too, by name.
func ingressSettings(s, another *schema.IngressSettings) []setting {
	var names []string
	defaultClass := consequence.Unset
	for _, class := range s.Classes {
		names = append(names, class.Name)
		if class.Default {
			defaultClass = class.Name
		}
	}
	slices.Sort(names)

	out := []setting{
		{"ingress.classes", cmp.Or(strings.Join(names, ", "), consequence.Unset), consequence.Topology, consequence.Either(len(names) > 0,
			"the Ingresses of these classes are served", "no Ingress is served")},
		{"ingress.classes.default", defaultClass, consequence.Topology, consequence.Either(defaultClass != consequence.Unset,
			"this class serves the Ingresses that name none", "Ingresses that name no class are not served")},
		{"ingress.acme.server", cmp.Or(s.ACMEServer, consequence.Unset), consequence.Topology, consequence.Either(s.ACMEServer != "",
			"proxies order certificates from this server"+
				consequence.Either(another.ACMEServer != "", ", which replace the present ones", ""),
			"certificates are neither ordered nor renewed")},
		{"ingress.acme.email", cmp.Or(s.ACMEEmail, consequence.Unset), consequence.Other, consequence.Either(s.ACMEEmail != "",
			"the certificate authority gets this contact address", "the certificate authority gets no contact address")},
		{"ingress.acme.reissue", cmp.Or(schema.Printable(s.ACMEReissue), consequence.Unset), consequence.Topology,
			consequence.Either(s.ACMEServer != "",
				"proxies replace all ordered certificates and their keys, unless the value was in use before", "no certificate is ordered")},
	}

	for _, name := range names {
		if another.Class(name) != nil {
			out = append(out, classSettings(s.Class(name))...)
		}
	}
	return out
}

// harmsSites reports whether the change of a setting replaces certificates, or changes whose address source ranges test.
func harmsSites(name string, before, after *schema.Config) bool {
	if name == "ingress.acme.server" || name == "ingress.acme.reissue" {
		return slices.ContainsFunc(before.Certificates, func(c schema.RouteCertificate) bool {
			return ordersCertificates(before, c.Class) && ordersCertificates(after, c.Class)
		})
	}

	return slices.ContainsFunc(before.Routes, func(r *schema.Route) bool {
		field := strings.TrimPrefix(name, classPrefix(r.Class))
		return r.IsRestricted() && (field == "trustedProxies" || field == "proxyProtocol" || field == "nodeClients")
	})
}

func ordersCertificates(c *schema.Config, className string) bool {
	class := c.Cluster.Ingress.Class(className)
	return c.Cluster.Ingress.ACMEServer != "" && class != nil && class.Challenge != schema.ChallengeNone
}

// classPrefix starts the names of the settings of a class.
func classPrefix(class string) string { return "ingress.classes[" + class + "]." }

func classSettings(class *schema.IngressClass) []setting {
	prefix := classPrefix(class.Name)
	challenges := map[schema.Challenge]string{
		schema.ChallengeHTTP: "the ACME server must reach port 80 of the proxies",
		schema.ChallengeDNS:  "the hosts of the proxies need the DNS hook",
		schema.ChallengeNone: "certificates of this class are neither ordered nor renewed",
	}

	return []setting{
		{prefix + "challenge", string(class.Challenge), consequence.Topology, challenges[class.Challenge]},
		{prefix + "trustedProxies", consequence.ListText(class.TrustedProxies), consequence.Topology,
			consequence.Either(len(class.TrustedProxies) > 0,
				"these clients may name another client's address, also for source ranges", "no client's X-Forwarded-* headers are believed")},
		{prefix + "proxyProtocol", fmt.Sprint(class.ProxyProtocol), consequence.Topology, consequence.Either(class.ProxyProtocol,
			"trustedProxies may name the client by the PROXY protocol",
			"connections that begin with a header of the PROXY protocol fail")},
		{prefix + "nodeClients", fmt.Sprint(class.NodeClients), consequence.Topology, consequence.Either(class.NodeClients,
			"source ranges and trustedProxies that contain a node admit it and its pods",
			"nodes get 403 from all routes with source ranges, and are no trusted proxies")},
		{prefix + "accessLog", fmt.Sprint(class.AccessLog), consequence.Other, consequence.Either(class.AccessLog,
			"proxies log each request with the client's address", "proxies log no requests")},
	}
}

// compareProxies finds the nodes that gain or lose the proxy of a class.
func compareProxies(c *consequence.Comparison, before, after *schema.Config) {
	was, now := proxyNodes(before), proxyNodes(after)

	for _, class := range after.Cluster.Ingress.Classes {
		name := class.Name
		if lost := lists.Without(was[name], now[name]); len(lost) > 0 {
			c.Add(consequence.Outage, "the routes of the class %s are no longer served on %s", name, record.JoinNames(lost))
		}
		if gained := lists.Without(now[name], was[name]); len(gained) > 0 {
			c.Add(consequence.Topology, "the routes of the class %s are now served on %s", name, record.JoinNames(gained))
		}

		if len(now[name]) == 0 && before.Cluster.Ingress.Class(name) == nil {
			c.Add(consequence.Topology, "the class %s has no proxy, so its routes are not served", name)
		}
	}
}

// proxyNodes returns the nodes with a proxy, by class.
func proxyNodes(c *schema.Config) map[string][]string {
	if len(c.Cluster.Ingress.Classes) == 0 {
		return nil
	}

	out := map[string][]string{}
	for _, pod := range c.Pods {
		if class := c.Cluster.Ingress.ClassOf(pod); class != nil {
			out[class.Name] = append(out[class.Name], pod.NodeName)
		}
	}
	return out
}

// compareCertificates finds the names that get a certificate, get it in another way, or no longer need one.
func compareCertificates(c *consequence.Comparison, before, after *schema.Config) {
	for _, now := range after.Certificates {
		source := certificateSource(after, now)

		switch i, found := slices.BinarySearchFunc(before.Certificates, now, schema.RouteCertificate.Compare); {
		case found && certificateSource(before, before.Certificates[i]) == source:
		case source == "":
			c.Add(consequence.Degraded, "%s (class %s) gets no certificate: none is ordered, and it has no secretName", now.Name, now.Class)
		case found:
			c.Add(consequence.Topology, "the certificate for %s (class %s) is now %s", now.Name, now.Class, source)
		default:
			c.Add(consequence.Other, "a certificate for %s (class %s) is %s", now.Name, now.Class, source)
		}
	}

	for _, was := range before.Certificates {
		if _, found := slices.BinarySearchFunc(after.Certificates, was, schema.RouteCertificate.Compare); !found {
			c.Add(consequence.Other, "the certificate for %s (class %s) is no longer used", was.Name, was.Class)
		}
	}
}

// certificateSource says where a certificate comes from, or returns "".
func certificateSource(c *schema.Config, certificate schema.RouteCertificate) string {
	settings := &c.Cluster.Ingress

	var sources []string
	if certificate.Secret != "" {
		sources = append(sources, "read from each host's directory "+certificate.Secret)
	}

	isOrdered := ordersCertificates(c, certificate.Class)
	switch wildcard := wildcardAbove(c, certificate); {
	case wildcard.Secret != "" && isOrdered:
		sources = append(sources, "shared with "+wildcard.Name+", unless that has files and the name has its own")
	case wildcard.Secret != "":
		sources = append(sources, "shared with "+wildcard.Name)
	case wildcard.Name != "" && isOrdered:
		sources = append(sources, "shared with "+wildcard.Name+", if a DNS hook works")
	case isOrdered:
		challenge := settings.Class(certificate.Class).Challenge
		if strings.HasPrefix(certificate.Name, "*.") {
			challenge = schema.ChallengeDNS
		}
		sources = append(sources, "ordered with "+string(challenge))
	}

	return strings.Join(sources, ", or else ")
}

// wildcardAbove returns the wildcard of the same class that covers a name, or the zero value.
func wildcardAbove(c *schema.Config, certificate schema.RouteCertificate) schema.RouteCertificate {
	label, parent, _ := strings.Cut(certificate.Name, ".")
	if label == "*" {
		return schema.RouteCertificate{}
	}
	return lists.Search(c.Certificates, schema.RouteCertificate{Class: certificate.Class, Name: "*." + parent})
}

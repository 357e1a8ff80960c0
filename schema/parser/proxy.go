package parser

import (
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/ingress"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// isProxy reports whether a Pod has the label of a proxy.
func (doc *document) isProxy() bool {
	_, ok := doc.meta.Labels[schema.ProxyLabel]
	return ok
}

var proxyLabel = syntax.Pointer("/metadata/labels").Field(schema.ProxyLabel)

// proxyPorts are the TCP ports on which a proxy listens: for HTTP, HTTPS and the other proxies of its class.
var proxyPorts = []uint16{80, 443, 7443}

// proxyRules checks the Pods with the label of a proxy, and that each class has one.
// selected are the pods that nodeSelectors have created.
func (c *routeChecker) proxyRules(selected map[*document]bool, services []*document, certificates []schema.RouteCertificate) {
	settings := &c.cluster.Ingress
	if len(settings.Classes) == 0 {
		return
	}

	type slot struct{ class, node string }
	proxies := map[slot]*document{}
	served := map[string]bool{}

	for _, doc := range c.proxies {
		if !selected[doc] { // the pods of a nodeSelector would repeat the warnings of their document
			c.checkProxy(doc, services, certificates)
		}

		class := settings.ClassOf(doc.pod)
		if class == nil || doc.pod.NodeName == "" {
			continue
		}

		key := slot{class.Name, doc.pod.NodeName}
		if first := proxies[key]; first != nil {
			c.refuse(doc, proxyLabel, "%s already has a proxy of the class %s: %s at %s; a node can have one for each class",
				key.node, key.class, first.object(), first.meta.Place)
			continue
		}
		proxies[key] = doc
		served[class.Name] = true
	}

	for i, class := range settings.Classes {
		if !served[class.Name] {
			c.warn(c.clusterDoc, syntax.Pointer("/spec/ingress/classes").Item(i).Field("name"),
				"the class %s has no proxy, so its routes are not served; a node needs a Pod with the label %s: %[1]s "+
					"(docs/guides/ingress.md)",
				class.Name, schema.ProxyLabel)
		}
	}
}

// checkProxy warns of a Pod with the label of a proxy that cannot work as one.
func (c *routeChecker) checkProxy(doc *document, services []*document, certificates []schema.RouteCertificate) {
	settings := &c.cluster.Ingress
	name := doc.meta.Labels[schema.ProxyLabel]
	isSilent := func(p schema.ContainerPort) bool {
		return p.Protocol == schema.TCP && !slices.Contains(proxyPorts, p.Port)
	}

	hasHostPort := func(port uint16) bool {
		return slices.ContainsFunc(doc.pod.HostPorts, func(p schema.HostPort) bool { return p.ContainerPort == port })
	}
	isOfClass := func(certificate schema.RouteCertificate) bool { return certificate.Class == name }

	switch i := slices.IndexFunc(doc.pod.Ports, isSilent); {
	case settings.Class(name) == nil:
		c.warn(doc, proxyLabel, "no proxy runs in this pod: spec.ingress of the Cluster has no class %q%s",
			name, DidYouMean(name, ingress.ClassNames(settings)))
	case doc.pod.HostNetwork:
		c.warn(doc, "/spec/hostNetwork", "no proxy runs in a pod with hostNetwork; remove it, and give the ports 80 and 443 a hostPort")
	case i >= 0:
		effect := "so the pod never becomes ready"
		if len(doc.pod.Probes) > 0 {
			effect = "so connections to it fail"
		}
		c.warn(doc, "/spec/containers", "nothing listens on containerPort %d, %s: a proxy has the ports 80, 443 and 7443; "+
			"for another port of the node, change hostPort", doc.pod.Ports[i].Port, effect)
	case len(doc.pod.HostPorts) == 0 && !isSelected(doc, services):
		c.warn(doc, proxyLabel, "no visitor reaches this proxy; give its ports 80 and 443 a hostPort, or select it with a Service")
	case !hasHostPort(443) && slices.ContainsFunc(certificates, isOfClass) && !isSelected(doc, services):
		c.warn(doc, proxyLabel, "the class %s has sites with tls, but no visitor reaches port 443 of this proxy; give it a hostPort", name)
	}
}

// isSelected reports whether a Service selects a Pod.
func isSelected(pod *document, services []*document) bool {
	return slices.ContainsFunc(services, func(doc *document) bool {
		selector := doc.draft.service.Selector
		if doc.meta.Namespace != pod.meta.Namespace || len(selector) == 0 {
			return false
		}
		if onNode := pod.podsByNode[selector[schema.NodeLabel]]; onNode != nil {
			return onNode.pod.HasLabels(selector)
		}
		return pod.pod.HasLabels(selector)
	})
}

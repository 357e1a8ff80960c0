package scaffold

import (
	"fmt"
	"maps"
	"net/netip"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// The policies of a project, as formats.
const (
	policyDocument = `# Only the proxies and the project's own pods reach its pods. To admit another project, add a line like the last one.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: %[1]q, namespace: %[2]q}
spec:
  podSelector: {matchLabels: {com.docker.compose.project: %[3]q}}
  policyTypes: [Ingress]
  ingress:
  - from:
    - namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: In, values: [%[4]s]}]}
      podSelector: {matchExpressions: [{key: ` + schema.ProxyLabel + `, operator: Exists}]}
    - podSelector: {matchLabels: {com.docker.compose.project: %[3]q}}
`
	publishedDocument = `---
# Everybody reaches this published port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: %q, namespace: %q}
spec:
  podSelector: {matchLabels: {com.docker.compose.project: %q, com.docker.compose.service: %q}}
  policyTypes: [Ingress]
  ingress: [{ports: [{%s, protocol: %s}]}]
`
)

// addPolicy keeps other sites away from the project's pods. If that could cut off a client, it only prints the policy.
func (w *siteWriter) addPolicy() error {
	name := w.project.Meta.Name
	file := path.Join("policies", name.Name+".yaml")

	former, err := w.read(file)
	if err != nil {
		return err
	}

	if w.former != nil && former != nil {
		return w.extendPolicy(file, former)
	}

	document := fmt.Sprintf(policyDocument, w.freePolicyName(), name.Namespace, w.project.NameOnHost(), quoteAll(w.proxyNamespaces()))
	document += w.publishedPolicies(nil)

	if reason := w.policyRisk(); reason != "" {
		w.note("Warning: unless you have a policy for it, other containers reach %s past the proxy. None was written, because %s.",
			name.Name, reason)
		w.note("Save this as %s, and check it with `poplin plan`:", filepath.Join(w.Dir, file))
		for line := range strings.Lines(document) {
			w.note("  %s", strings.TrimSuffix(line, "\n"))
		}
		return nil
	}

	shared := lists.Without(w.outline.ExternalNetworks, []string{"poplin"})
	if open := lists.Without(shared, w.SharedNetworks); len(open) > 0 {
		return fmt.Errorf("other containers on the external Docker network %q would reach the project past the proxy and its passwords; "+
			"remove that network from the compose file, or add --share-network %[1]s", open[0])
	}

	w.note("Only the proxies and its own pods reach the project. To admit others, edit or delete %s.", filepath.Join(w.Dir, file))
	if len(shared) > 0 {
		w.note("Warning: other containers on the Docker network %s reach it past that policy", quoteAll(shared))
	}
	if mode := w.config.PolicyMode(); mode != schema.PolicyEnforce {
		w.note("Warning: that has no effect while the Cluster's networkPolicy is %s", mode)
	}
	return w.Create(schema.File{Path: file, Content: []byte(document)})
}

// extendPolicy appends the policies of further opened ports.
func (w *siteWriter) extendPolicy(file string, former []byte) error {
	added := w.publishedPolicies(former)
	if added != "" && !strings.HasSuffix(string(former), "\n") {
		added = "\n" + added
	}
	return w.replace(file, former, slices.Concat(former, []byte(added)))
}

// freePolicyName returns the name of the Project, unless another policy has that.
func (w *siteWriter) freePolicyName() string {
	name := w.project.Meta.Name
	if slices.ContainsFunc(w.config.Policies, func(p *schema.NetworkPolicy) bool { return p.Meta.Name == name }) {
		return withDigest(name.Name, name.Name)
	}
	return name.Name
}

// publishedPolicies returns a document for each opened port, except for those that a file has already.
func (w *siteWriter) publishedPolicies(file []byte) (documents string) {
	for _, service := range slices.Sorted(maps.Keys(w.opened)) {
		for _, p := range w.opened[service] {
			name := labelOf(fmt.Sprintf("%s-%s-%s", w.project.Meta.Name.Name, service, p.InContainer))
			if strings.Contains(string(file)+documents, fmt.Sprintf("%q", name)) {
				continue
			}

			ports := fmt.Sprintf("port: %d", p.InContainer.First)
			if p.InContainer.Last > p.InContainer.First {
				ports += fmt.Sprintf(", endPort: %d", p.InContainer.Last)
			}
			documents += fmt.Sprintf(publishedDocument, name, w.project.Meta.Name.Namespace, w.project.NameOnHost(), service,
				ports, strings.ToUpper(p.InContainer.Protocol.Name()))
		}
	}
	return documents
}

// proxyNamespaces returns those of the proxies of all classes. The label alone would not do, because an image can have any label.
func (w *siteWriter) proxyNamespaces() (names []string) {
	for _, p := range w.config.Pods {
		if w.config.Cluster.Ingress.ClassOf(p) != nil {
			names = lists.AppendNew(names, p.Meta.Name.Namespace)
		}
	}
	return names
}

// policyRisk returns the reason why the policy could cut off a client, or "".
func (w *siteWriter) policyRisk() string {
	if w.mayRunAlready() {
		return "the project may run already, and have other clients"
	}

	if slices.ContainsFunc(w.config.Policies, func(p *schema.NetworkPolicy) bool { return p.Ingress.Isolates }) {
		return ""
	}

	for _, slice := range w.config.Slices {
		for _, e := range slice.Endpoints {
			if w.isGuest(e.Address) {
				return fmt.Sprintf("the first policy cuts off %s at %s, which is in the pod network but is no pod", e.Address, slice.Place)
			}
		}
	}
	return ""
}

// mayRunAlready reports whether the documents or the compose files show that the project is part of the cluster.
func (w *siteWriter) mayRunAlready() bool {
	isJoined := slices.ContainsFunc(w.outline.Services, func(s compose.Service) bool { return slices.Contains(s.Networks, "poplin") })
	return w.former != nil || isJoined || slices.ContainsFunc(w.config.Services, w.isSelectedBy)
}

// ownNetworks returns the part of a compose file that takes the names off the networks of a new project, or "". Docker would
// give one network to all projects that use its name, and no policy holds there.
func (w *siteWriter) ownNetworks() string {
	if w.mayRunAlready() || len(w.outline.NamedNetworks) == 0 {
		return ""
	}
	w.note("The network %s loses its name, so that no other project shares it.", quoteAll(w.outline.NamedNetworks))

	content := "# Projects whose networks have the same name would reach each other.\nnetworks:\n"
	for _, key := range w.outline.NamedNetworks {
		content += fmt.Sprintf("  %q: {name: !reset null}\n", key)
	}
	return content
}

// isSelectedBy reports whether a Service leads to the project.
func (w *siteWriter) isSelectedBy(service *schema.Service) bool {
	if project, isSet := service.Selector["com.docker.compose.project"]; isSet {
		return project == w.project.NameOnHost()
	}

	var wanted []string
	for key, value := range service.Selector {
		wanted = append(wanted, key+"="+value)
	}
	return len(wanted) > 0 &&
		slices.ContainsFunc(w.outline.Services, func(s compose.Service) bool { return len(lists.Without(wanted, s.Labels)) == 0 })
}

// isGuest reports whether an address of the pod network belongs to no Pod, as that of a virtual machine.
func (w *siteWriter) isGuest(address netip.Addr) bool {
	return slices.ContainsFunc(w.config.Cluster.PodCIDRs, func(p netip.Prefix) bool { return p.Contains(address) }) &&
		!slices.ContainsFunc(w.config.Pods, func(p *schema.Pod) bool { return slices.Contains(p.StaticIPs, address) })
}

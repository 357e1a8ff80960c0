package parser

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// policyGroup is the API group of NetworkPolicy.
const policyGroup = "networking.k8s.io"

// The names of the kinds with policies while they are foreign, see foreignName.
const (
	policyKind     = "NetworkPolicy." + policyGroup
	policyListKind = "NetworkPolicyList." + policyGroup
)

// The reasons why a kind is ignored that a wildcard in ignoreKinds does not silence.
const (
	policiesAreOff = "nothing is restricted while spec.networkPolicy of the Cluster is off"
	otherPolicy    = "Poplin enforces only NetworkPolicy of " + policyGroup + "/v1"
	newerKind      = "this release does not know it (if a newer release added it, upgrade Poplin)"
)

// forPolicies reports whether the kind is foreign while the Cluster's networkPolicy is off.
func (k documentKind) forPolicies() bool {
	item := strings.TrimSuffix(k.name, "List")
	return item == "NetworkPolicy" || item == "Namespace"
}

// explainPolicyKind returns the message for an unsupported kind that is a mistake for NetworkPolicy or Namespace, or "".
func explainPolicyKind(apiVersion, kind string) string {
	// Other projects have kinds of the same names, in groups of their own.
	group := groupOf(apiVersion)
	if !mayMeanNetworking(group) {
		return ""
	}

	var names []string
	for _, k := range documentKinds {
		if !k.forPolicies() {
			continue
		}
		if k.name == kind {
			return kind + " must have apiVersion " + k.apiVersion + ", but has " + apiVersion
		}
		names = append(names, k.name)
	}

	if group == policyGroup && (strings.Contains(kind, ".") || !formats.KindName().MatchString(kind)) {
		return "kind " + kind + " (" + apiVersion + ") has characters that no kind has; did you mean \"NetworkPolicy\"?"
	}
	if near := suggest.Nearest(kind, names); near != "" && !isOtherPolicy(kind+"."+group) {
		return "kind " + kind + " (" + apiVersion + ") is not supported; did you mean \"" + near + "\"?"
	}

	return ""
}

// mayMeanNetworking reports whether an API group is networking.k8s.io, or may be a mistake for it.
func mayMeanNetworking(group string) bool {
	isBuiltIn := !strings.Contains(group, ".") || strings.HasSuffix(group, ".k8s.io") || strings.HasPrefix(group, "networking.k8s")
	return isBuiltIn || suggest.Nearest(group, []string{policyGroup}) != ""
}

// isOtherPolicy reports whether a foreign kind is a network policy of another project, such as
// NetworkPolicy.projectcalico.org, CiliumNetworkPolicy.cilium.io or AdminNetworkPolicy.policy.networking.k8s.io.
func isOtherPolicy(name string) bool {
	kind, group, _ := strings.Cut(name, ".")
	return strings.Contains(strings.ToLower(kind), "networkpolic") && strings.Contains(group, ".") && group != policyGroup
}

// accessRules are kinds of other projects that restrict connections, besides those of isOtherPolicy.
var accessRules = []string{
	"AuthorizationPolicy.security.istio.io", "AuthorizationPolicy.policy.linkerd.io",
	"PeerAuthentication.security.istio.io", "RequestAuthentication.security.istio.io", "Sidecar.networking.istio.io",
	"Server.policy.linkerd.io", "ServerAuthorization.policy.linkerd.io", "ServiceIntentions.consul.hashicorp.com",
	"MeshTrafficPermission.kuma.io", "TrafficPermission.kuma.io", "TrafficTarget.access.smi-spec.io",
	"EgressFirewall.k8s.ovn.org", "HostEndpoint.projectcalico.org", "HostEndpoint.crd.projectcalico.org",
	"SecurityGroupPolicy.vpcresources.k8s.aws", "IngressNodeFirewall.ingressnodefw.openshift.io",
}

// fillItemKind gives apiVersion and kind to an item of a list such as NetworkPolicyList. An API server leaves them out.
func fillItemKind(item *syntax.Node, list documentKind) {
	kind := strings.TrimSuffix(list.name, "List")
	if kind == "" || item.Kind != syntax.Mapping || item.Field("apiVersion") >= 0 || item.Field("kind") >= 0 {
		return
	}

	item.AddText("apiVersion", list.apiVersion)
	item.AddText("kind", kind)
}

// repeats reports whether a Namespace or NetworkPolicy says the same as another one. Applications that share a namespace
// often each bring these. Such a tree is valid while policies are off, and must stay valid when they are turned on.
func (doc *document) repeats(other *document) bool {
	if doc.namespace != nil {
		return maps.Equal(doc.namespace.Labels, other.namespace.Labels)
	}
	if doc.policy == nil || !maps.Equal(doc.meta.Labels, other.meta.Labels) {
		return false
	}

	sameRule := func(a, b schema.PolicyRule) bool {
		return reflect.DeepEqual(a.Peers, b.Peers) && slices.Equal(a.Ports, b.Ports)
	}
	sameRules := func(a, b schema.PolicyRules) bool {
		return a.Isolates == b.Isolates && slices.EqualFunc(a.Rules, b.Rules, sameRule)
	}

	a, b := doc.policy, other.policy
	return reflect.DeepEqual(a.Pods, b.Pods) && sameRules(a.Ingress, b.Ingress) && sameRules(a.Egress, b.Egress)
}

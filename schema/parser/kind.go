package parser

import (
	"slices"
	"strings"
)

// documentKind is a kind of document that poplin supports.
type documentKind struct {
	apiVersion string
	name       string
	namespaced bool
}

// sliceGroup is the API group of EndpointSlices.
const sliceGroup = "discovery.k8s.io"

// ownGroup is the API group of Poplin's own kinds.
const ownGroup = "poplin"

// withUpgradeHint completes a message about a name that a later release may define.
func withUpgradeHint(message string) string {
	return message + " (if a newer release added it, upgrade Poplin)"
}

// documentKinds are all supported kinds.
var documentKinds = []documentKind{
	{"poplin/v1alpha1", "Cluster", false},
	{"poplin/v1alpha1", "Subnet", false},
	{"poplin/v1alpha1", "Node", false},
	{"v1", "Service", true},
	{"v1", "Endpoints", true},
	{sliceGroup + "/v1", "EndpointSlice", true},
	{"v1", "Pod", true},
	{policyGroup + "/v1", "NetworkPolicy", true},
	{"v1", "Namespace", false},
	ingressKind,
	projectKind,
	{"v1", "List", false},
	{"v1", "ServiceList", false},
	{"v1", "EndpointsList", false},
	{sliceGroup + "/v1", "EndpointSliceList", false},
	{"v1", "PodList", false},
	{policyGroup + "/v1", "NetworkPolicyList", false},
	{"v1", "NamespaceList", false},
	ingressListKind,
}

// isList reports whether a document of the kind only holds other documents.
func (k documentKind) isList() bool { return strings.HasSuffix(k.name, "List") }

// canBeIgnored reports whether ignoreKinds may name the kind, because some of its documents are not read.
func (k documentKind) canBeIgnored() bool {
	return k.feature() != 0 || k.name == "Pod" || k == projectKind || k.isList() && k.name != "List"
}

// kindFilter selects the kinds that are read. The others count as foreign.
type kindFilter struct {
	features features // that are on
	skipped  []string // kinds of lists, see reconsiderLists
}

// kindOf finds a kind that is read, by apiVersion and name.
func kindOf(apiVersion, name string, reads kindFilter) (documentKind, bool) {
	for _, k := range documentKinds {
		if k.apiVersion == apiVersion && k.name == name && reads.features.has(k.feature()) && !slices.Contains(reads.skipped, name) {
			return k, true
		}
	}
	if reads.features.has(ingressFeature) {
		return mistakenIngress(apiVersion, name)
	}
	return documentKind{}, false
}

// groupOf returns the group of an apiVersion: "" for v1.
func groupOf(apiVersion string) string {
	group, _, found := strings.Cut(apiVersion, "/")
	if !found {
		return ""
	}
	return group
}

// explainKind returns the message for an unsupported kind that is a mistake for
// a supported one, or "" for a foreign kind.
func explainKind(apiVersion, kind string, on features) string {
	if on.has(policyFeature) {
		if mistake := explainPolicyKind(apiVersion, kind); mistake != "" {
			return mistake
		}
	}

	// The groups of custom kinds, which can have any name, contain a dot.
	if group := groupOf(apiVersion); strings.Contains(group, ".") && group != sliceGroup && nearest(group, []string{sliceGroup}) == "" {
		return ""
	}
	names := make([]string, 0, len(documentKinds))
	for _, k := range documentKinds {
		// Release 0.1.0 ignored kinds that are similar to typed lists, such as NodeList.
		if k.feature() != 0 || k == projectKind || k.isList() && k.name != "List" {
			continue
		}
		if k.name == kind {
			return kind + " must have apiVersion " + k.apiVersion + ", but has " + apiVersion
		}
		names = append(names, k.name)
	}
	if near := nearest(kind, names); near != "" {
		return "kind " + kind + " (" + apiVersion + ") is not supported; did you mean \"" + near + "\"?"
	}
	return ""
}

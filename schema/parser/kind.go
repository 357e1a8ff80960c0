package parser

import (
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/suggest"
)

// documentKind is a kind of document that poplin supports.
type documentKind struct {
	apiVersion string
	name       string
	namespaced bool
	// converter is nil for lists, and for an Ingress, which is converted although it violates the schema.
	converter converter
	// wasForeign marks a kind that earlier releases ignored. Their trees may have it in ignoreKinds, and kinds with similar names.
	wasForeign bool
}

// converter fills in a document that the JSON Schema has accepted, and checks it alone. See also standaloneKind.
// A function in its place would be an initialization cycle, because conversions read documentKinds.
type converter interface {
	convert(c *conversion, doc *document)
}

// sliceGroup is the API group of EndpointSlices.
const sliceGroup = "discovery.k8s.io"

// withUpgradeHint completes a message about a name that a later release may define.
func withUpgradeHint(message string) string {
	return message + " (if a newer release added it, upgrade Poplin)"
}

// documentKinds registers all supported kinds.
var documentKinds = []documentKind{
	clusterKind,
	subnetKind,
	nodeKind,
	serviceKind,
	endpointsKind,
	sliceKind,
	podKind,
	networkPolicyKind,
	namespaceKind,
	ingressKind,
	projectKind,
	expectationKind,
	{apiVersion: "v1", name: "List"},
	{apiVersion: "v1", name: "ServiceList"},
	{apiVersion: "v1", name: "EndpointsList"},
	{apiVersion: sliceGroup + "/v1", name: "EndpointSliceList"},
	{apiVersion: "v1", name: "PodList"},
	{apiVersion: policyGroup + "/v1", name: "NetworkPolicyList"},
	{apiVersion: "v1", name: "NamespaceList"},
	ingressListKind,
}

// isList reports whether a document of the kind only holds other documents.
func (k documentKind) isList() bool { return strings.HasSuffix(k.name, "List") }

// canBeIgnored reports whether ignoreKinds may name the kind, because some of its documents are not read.
func (k documentKind) canBeIgnored() bool {
	return k.feature() != 0 || k.name == "Pod" || k.wasForeign || k.isList() && k.name != "List"
}

// kindFilter selects the kinds that are read. The others count as foreign.
type kindFilter struct {
	features features // that are on
	barred   features // stay off for this file, see reconsiderPolicies
	skipped  []string // see reconsiderLists and ParseSaved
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

// suggestKind ends the warning about a foreign kind that may be a mistake for one with wasForeign, or returns "".
func suggestKind(name string) string {
	kind, group, _ := strings.Cut(name, ".")
	for _, k := range documentKinds {
		if k.wasForeign && !strings.Contains(group, ".") && (kind == k.name || suggest.Nearest(kind, []string{k.name}) != "") {
			return "; did you mean " + k.name + " of " + k.apiVersion + "?"
		}
	}
	return ""
}

// explainKind returns the message for an unsupported kind that is a mistake for
// a supported one, or "" for a foreign kind.
func explainKind(apiVersion, kind string, reads kindFilter) string {
	if reads.features.has(policyFeature) {
		if mistake := explainPolicyKind(apiVersion, kind); mistake != "" {
			return mistake
		}
	}

	// The groups of custom kinds, which can have any name, contain a dot.
	if group := groupOf(apiVersion); strings.Contains(group, ".") && group != sliceGroup &&
		suggest.Nearest(group, []string{sliceGroup}) == "" {
		return ""
	}
	names := make([]string, 0, len(documentKinds))
	for _, k := range documentKinds {
		// A kind that only resembles one of these, as NodeList resembles PodList, is a foreign one.
		// But an Expectation with a wrong apiVersion is a mistake, which would switch its check off.
		isCheck := k.name == kind && kind == expectationKind.name && !slices.Contains(reads.skipped, kind)
		if k.feature() != 0 || k.wasForeign && !isCheck || k.isList() && k.name != "List" {
			continue
		}
		if k.name == kind {
			return kind + " must have apiVersion " + k.apiVersion + ", but has " + apiVersion
		}
		names = append(names, k.name)
	}
	if near := suggest.Nearest(kind, names); near != "" {
		return "kind " + kind + " (" + apiVersion + ") is not supported; did you mean \"" + near + "\"?"
	}
	return ""
}

// Describe describes the fields of a kind, for `poplin schema KIND`. Upper and
// lower case of the kind are the same.
func Describe(kind string) (string, error) {
	var names []string
	for _, k := range documentKinds {
		if strings.EqualFold(k.name, kind) {
			return conform.Shared().Describe(k.name, k.apiVersion), nil
		}
		names = append(names, k.name)
	}
	return "", fmt.Errorf("no kind %q among %s%s", kind, strings.Join(names, ", "), DidYouMean(kind, names))
}

package parser

import (
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// The reasons why a document of a supported kind is ignored.
const (
	podWithoutNode = "without nodeName or nodeSelector, a Pod is left to 'podman kube play' (docs/guides/from-kubernetes.md)"
	sliceOfNames   = "addressType FQDN has no effect, as in kube-proxy; write the addresses, or a Service of type ExternalName"
)

// whyUnused returns the reason why a document that Kubernetes accepts is not for Poplin, or "".
// Such a document is not validated.
func whyUnused(n *syntax.Node, k documentKind) string {
	switch {
	case k.name == "Pod" && isForPodman(n):
		return podWithoutNode
	case k.name == "EndpointSlice" && n.String("addressType") == "FQDN":
		return sliceOfNames
	}

	return ""
}

// isForPodman reports whether a Pod has containers to run, and no sign of being written for Poplin.
func isForPodman(pod *syntax.Node) bool {
	spec := pod.Get("spec")
	if isWritten(spec, "nodeName") || isWritten(spec, "nodeSelector") || len(spec.List("containers")) == 0 {
		return false
	}

	isOwn := func(key *syntax.Node) bool { return strings.HasPrefix(key.Text, schema.AnnotationPrefix) }
	if annotations := pod.Get("metadata").Get("annotations"); annotations != nil && slices.ContainsFunc(annotations.Keys, isOwn) {
		return false
	}

	// A misspelled or misplaced node must stay an error: the pod would lose its network.
	for _, n := range append([]*syntax.Node{pod, pod.Get("metadata"), spec}, spec.List("containers")...) {
		if n != nil && hasStrayNodeField(n, n == spec) {
			return false
		}
	}

	return true
}

// isWritten reports whether a field has a value other than an empty one. n may be nil.
func isWritten(n *syntax.Node, name string) bool {
	if n == nil {
		return false
	}

	for i, key := range n.Keys { // the field may be there twice
		value := n.Items[i]
		if key.Text == name && (value.Doubtful || value.Kind != syntax.Null && (value.Text != "" || len(value.Items) > 0)) {
			return true
		}
	}

	return false
}

// hasStrayNodeField reports whether a map has a field such as nodename or node. No other field of a Pod starts like that.
func hasStrayNodeField(n *syntax.Node, isSpec bool) bool {
	for key := range n.Entries {
		if isSpec && (key == "nodeName" || key == "nodeSelector") {
			continue
		}

		isSimilar := len(key) > len("name") && suggest.Nearest(key, []string{"nodeName", "nodeSelector"}) != ""
		if isSimilar || strings.HasPrefix(strings.ToLower(key), "node") {
			return true
		}
	}

	return false
}

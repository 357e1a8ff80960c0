package parser

import (
	"slices"
	"strings"
)

// The reasons why a document of a supported kind is ignored.
const (
	podWithoutNode = "without nodeName or nodeSelector, a Pod is left to 'podman kube play' (docs/from-kubernetes.md)"
	sliceOfNames   = "addressType FQDN has no effect, as in kube-proxy; write the addresses, or a Service of type ExternalName"
)

// whyUnused returns the reason why a document that Kubernetes accepts is not for Poplin, or "".
// Such a document is not validated.
func whyUnused(n *node, k documentKind) string {
	switch {
	case k.name == "Pod" && isForPodman(n):
		return podWithoutNode
	case k.name == "EndpointSlice" && n.string("addressType") == "FQDN":
		return sliceOfNames
	}

	return ""
}

// isForPodman reports whether a Pod has containers to run, and no sign of being written for Poplin.
func isForPodman(pod *node) bool {
	spec := pod.get("spec")
	if isWritten(spec, "nodeName") || isWritten(spec, "nodeSelector") || len(spec.list("containers")) == 0 {
		return false
	}

	isOwn := func(key *node) bool { return strings.HasPrefix(key.text, annotationPrefix) }
	if annotations := pod.get("metadata").get("annotations"); annotations != nil && slices.ContainsFunc(annotations.keys, isOwn) {
		return false
	}

	// A misspelled or misplaced node must stay an error: the pod would lose its network.
	for _, n := range append([]*node{pod, pod.get("metadata"), spec}, spec.list("containers")...) {
		if n != nil && hasStrayNodeField(n, n == spec) {
			return false
		}
	}

	return true
}

// isWritten reports whether a field has a value other than an empty one. n may be nil.
func isWritten(n *node, name string) bool {
	if n == nil {
		return false
	}

	for i, key := range n.keys { // the field may be there twice
		value := n.items[i]
		if key.text == name && (value.doubtful || value.kind != kindNull && (value.text != "" || len(value.items) > 0)) {
			return true
		}
	}

	return false
}

// hasStrayNodeField reports whether a map has a field such as nodename or node. No other field of a Pod starts like that.
func hasStrayNodeField(n *node, isSpec bool) bool {
	for key := range n.entries {
		if isSpec && (key == "nodeName" || key == "nodeSelector") {
			continue
		}

		isSimilar := len(key) > len("name") && nearest(key, []string{"nodeName", "nodeSelector"}) != ""
		if isSimilar || strings.HasPrefix(strings.ToLower(key), "node") {
			return true
		}
	}

	return false
}

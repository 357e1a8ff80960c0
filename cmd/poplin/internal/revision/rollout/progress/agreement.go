package progress

import (
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema/lists"
)

// Disagreement describes how the nodes' views of the cluster differ, or
// returns "". A node can be in sync with its own view while updates about a
// peer's pods are still on their way.
func Disagreement(nodes []api.Status) string {
	for _, a := range nodes {
		if a.Updating {
			return a.Node + " is applying a change"
		}
		for _, b := range nodes {
			if text := disagreement(a, b); text != "" {
				return text
			}
		}
	}
	return ""
}

func disagreement(a, b api.Status) string {
	switch {
	case a.LedgerDigest != b.LedgerDigest:
		return fmt.Sprintf("%s and %s have different subnet claims", a.Node, b.Node)
	case a.Digest != b.Digest:
		return "" // nodes with different documents may always differ
	case a.Endpoints != b.Endpoints || a.EndpointsReady != b.EndpointsReady:
		return fmt.Sprintf("%s has %d of %d endpoints ready, %s %d of %d", a.Node, a.EndpointsReady, a.Endpoints,
			b.Node, b.EndpointsReady, b.Endpoints)
	}
	ready := lists.Count(b.Pods, func(p api.Pod) bool { return p.Ready })
	for _, p := range a.Peers {
		if p.Name == b.Node && (p.Pods != len(b.Pods) || p.PodsReady != ready) {
			return fmt.Sprintf("%s has received %d of %d ready pods of %s", a.Node, p.PodsReady, ready, b.Node)
		}
	}
	return ""
}

// DescribeUnservedPod describes a pod that is not ready because the lab does not
// serve its ports yet, or returns "". It skips pods with readiness probes, which
// can have other reasons.
func DescribeUnservedPod(nodes []api.Status) string {
	for _, s := range nodes {
		for _, p := range s.Pods {
			if !p.Ready && !p.Probed {
				return fmt.Sprintf("pod %s/%s of %s: %s", p.Namespace, p.Name, s.Node, p.Reason)
			}
		}
	}
	return ""
}

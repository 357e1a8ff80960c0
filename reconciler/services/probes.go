package services

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// updateFailed records the endpoints that fail their probes, and marks the services as dirty for which they differ.
func (r *Resolver) updateFailed(failed []view.FailedEndpoint) {
	differing := compareLists(r.failed, failed, view.FailedEndpoint.Compare)
	for _, e := range slices.Concat(differing.removed, differing.added) {
		if s := lists.Search(r.config.Slices, e.Slice); s != nil {
			r.dirty[serviceOf(s)] = true
		}
	}
	r.failed = failed
}

// withoutProbes returns a resolver for decisions that all nodes must make alike. They do not know each other's results.
func (r *Resolver) withoutProbes() *Resolver {
	common := *r
	common.failed = nil
	return &common
}

// probeFailure returns why an endpoint fails its probe, or "". The results may be those of an earlier revision.
func probeFailure(failed []view.FailedEndpoint, s *schema.EndpointSlice, e schema.SliceEndpoint) string {
	if s.Probe == nil || !e.MayServe() {
		return ""
	}

	i, found := slices.BinarySearchFunc(failed, view.FailedEndpoint{Slice: s.Meta.Name, Address: e.Address}, view.FailedEndpoint.Compare)
	if !found {
		return ""
	}
	return failed[i].Reason
}

// sliceReason says why an endpoint of a slice is not ready.
func (c candidate) sliceReason() string {
	if c.failure != "" {
		return "not ready: " + c.failure
	}
	return "not ready, according to the EndpointSlice"
}

// CutOffAddresses returns the load-balancer addresses for which the probes leave a node no endpoint. Another node may
// still reach one. An address stays if it has a further service that may work, because a move breaks its connections.
func CutOffAddresses(c *schema.Config, node string, failed []view.FailedEndpoint) (out []netip.Prefix) {
	if len(failed) == 0 || len(c.Cluster.LoadBalancerCIDRs) == 0 {
		return nil
	}

	affected := map[schema.Name][]*schema.EndpointSlice{}
	for _, e := range failed {
		if s := lists.Search(c.Slices, e.Slice); s != nil && s.Probe != nil {
			if service := lists.Search(c.Services, serviceOf(s)); service != nil && len(service.PoolIPs) > 0 {
				affected[serviceOf(s)] = nil
			}
		}
	}
	if len(affected) == 0 {
		return nil
	}

	for _, s := range c.Slices {
		if list, found := affected[serviceOf(s)]; found {
			affected[serviceOf(s)] = append(list, s)
		}
	}

	works := map[netip.Addr]bool{}
	for _, s := range c.Services {
		for _, a := range s.PoolIPs {
			works[a] = works[a] || !isCutOff(s, node, schema.FamilyOf(a), affected[s.Meta.Name], failed)
		}
	}
	for a, isWorking := range works {
		if !isWorking {
			out = append(out, netip.PrefixFrom(a, a.BitLen()))
		}
	}

	slices.SortFunc(out, netip.Prefix.Compare)
	return out
}

// isCutOff reports whether a node has endpoints for the outside clients of a service, and all of them fail their probes.
func isCutOff(s *schema.Service, node string, family schema.Family, list []*schema.EndpointSlice, failed []view.FailedEndpoint) bool {
	anyFailed := false
	for _, slice := range list {
		for _, e := range slice.Endpoints {
			if slice.Family != family || !e.MayServe() || s.ExternalLocal && e.NodeName != node {
				continue
			}
			if probeFailure(failed, slice, e) == "" {
				return false
			}
			anyFailed = true
		}
	}
	return anyFailed && !s.PublishNotReadyAddresses
}

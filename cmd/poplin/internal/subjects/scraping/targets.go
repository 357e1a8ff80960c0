package scraping

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/listing"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// defaultPortName names the port of a pod if the query names none.
const defaultPortName = "metrics"

// meta starts the labels that Prometheus uses only for relabeling. All that can
// change while a pod keeps its name is among them, so that its series continue.
const meta = "__meta_poplin_"

// group is a target in Prometheus' formats for HTTP and file discovery.
type group struct {
	Targets []netip.AddrPort  `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// podTargets lists pods and containers. It includes those that are not ready and
// those of failed nodes: Prometheus should report them as down.
func (s Source) podTargets(snap round.Snapshot, q query) ([]group, error) {
	config := snap.Inputs.Revision.Config
	service, err := findService(config, q.service)
	if err != nil {
		return nil, err
	}
	list, err := s.Pods(q.ListQuery)
	if err != nil {
		return nil, err
	}

	var out []group
	for _, p := range list.Pods {
		document := findPod(config, p)
		if document == nil || service != nil && !document.HasLabels(service.Selector) {
			continue
		}

		address, port := q.choose(p.Addresses), podPort(document, service, q.port)
		if port != 0 && address.IsValid() && (p.HostNetwork || nodeOwns(snap.Result.View, p.Node, address)) {
			out = append(out, group{[]netip.AddrPort{netip.AddrPortFrom(address, port)}, podLabels(p, q.service.Name)})
		}
	}
	return out, nil
}

// findService returns the Service with a name, or nil for the empty name.
func findService(c *schema.Config, name schema.Name) (*schema.Service, error) {
	if name.Name == "" {
		return nil, nil
	}

	i := slices.IndexFunc(c.Services, func(s *schema.Service) bool { return s.Meta.Name == name })
	switch {
	case i < 0:
		return nil, &api.UnknownError{Message: fmt.Sprintf("there is no Service %.200q", name)}
	case len(c.Services[i].Selector) == 0:
		return nil, &api.QueryError{Message: fmt.Sprintf("Service %s has no selector, so it has no pods", name)}
	}
	return c.Services[i], nil
}

// findPod returns the document that stands for a pod, or nil if this node does not accept the pod.
func findPod(c *schema.Config, p api.ClusterPod) *schema.Pod {
	document := lists.Search(c.Pods, schema.Name{Namespace: p.Namespace, Name: p.Name})
	if document == nil || document.NodeName != p.Node {
		return nil
	}
	return document
}

// nodeOwns reports whether an address is in a subnet of a node. Otherwise a node could
// send Prometheus to any address.
func nodeOwns(v view.View, node string, a netip.Addr) bool {
	if peer := v.Peer(node); peer != nil {
		return view.Owns(peer.Subnets, a)
	}
	return node == v.Self.Name && view.Owns(v.Self.Subnets, a)
}

// choose returns the first address of the query's family, or the zero value.
func (q query) choose(addresses []netip.Addr) netip.Addr {
	return lists.First(addresses, func(a netip.Addr) bool { return q.family == nil || schema.FamilyOf(a) == *q.family })
}

// podPort returns the TCP port to scrape, or 0. A name is that of a port of the
// Service, which may be nil, or else of the pod. The last choice is the Service's only port.
func podPort(pod *schema.Pod, service *schema.Service, wanted schema.PortRef) uint16 {
	resolve := func(ref schema.PortRef) uint16 {
		for _, p := range pod.Ports {
			if ref.Name != "" && p.Name == ref.Name && p.Protocol == schema.TCP {
				return p.Port
			}
		}
		return ref.Number
	}

	ref := cmp.Or(wanted, schema.PortRef{Name: defaultPortName})
	if service == nil || ref.Name == "" {
		return resolve(ref)
	}

	ports := slices.DeleteFunc(slices.Clone(service.Ports), func(p schema.ServicePort) bool { return p.Protocol != schema.TCP })
	if i := slices.IndexFunc(ports, func(p schema.ServicePort) bool { return p.Name == ref.Name }); i >= 0 {
		return resolve(ports[i].Target)
	}
	if wanted.Name == "" && len(ports) == 1 {
		return cmp.Or(resolve(ref), resolve(ports[0].Target))
	}
	return resolve(ref)
}

func podLabels(p api.ClusterPod, service string) map[string]string {
	labels := map[string]string{
		"instance": p.Namespace + "/" + p.Name, "namespace": p.Namespace, "pod": p.Name, "node": p.Node,
		meta + "ready": strconv.FormatBool(p.Ready),
	}
	if p.Engine != "" {
		labels["container"] = strings.TrimSuffix(p.Name, "-"+p.Node)
		labels[meta+"engine"] = p.Engine
	}
	if service != "" {
		labels["service"] = service
	}

	addLabels(labels, p.Labels)
	return labels
}

// nodeTargets lists the nodes that run a daemon, also those that have failed. They
// get no label "node": in Poplin's own metrics, it names a peer.
func (s Source) nodeTargets(snap round.Snapshot, q query) ([]group, error) {
	selector, err := listing.ParseSelector(q.Selector)
	if err != nil {
		return nil, err
	}

	in, config := snap.Inputs, snap.Inputs.Revision.Config
	switch {
	case q.port.Name != "":
		return nil, &api.QueryError{Message: "the port of nodes must be a number"}
	case q.port.Number == 0 && config.Cluster.Metrics.Port == 0:
		return nil, &api.QueryError{Message: "the Cluster has no spec.metrics.port: set it, or add the parameter port"}
	}

	underlay := round.PublishedAddresses(config, in.Node, in.Underlay.Addresses)
	self := record.Peer{Name: in.Node, State: record.Alive, Info: record.Info{Underlay: underlay, MetricsPort: Published(s.Address, underlay)}}
	nodes := append(slices.Clone(snap.Result.View.Peers), self)
	slices.SortFunc(nodes, func(a, b record.Peer) int { return strings.Compare(a.Name, b.Name) })

	var out []group
	for _, n := range nodes {
		var labels map[string]string
		if document := config.Node(n.Name); document != nil {
			labels = document.Labels
		}

		address, port := q.choose(addressesOf(in, n)), cmp.Or(int(q.port.Number), n.MetricsPort, int(config.Cluster.Metrics.Port))
		if !address.IsValid() || port < 0 || port > math.MaxUint16 || round.IsExternal(config, n.Name) || !matches(selector, labels) {
			continue
		}

		g := group{
			Targets: []netip.AddrPort{netip.AddrPortFrom(address, uint16(port))},
			Labels:  map[string]string{"instance": n.Name, meta + "ready": strconv.FormatBool(n.State == record.Alive)},
		}
		addLabels(g.Labels, labels)
		out = append(out, g)
	}
	return out, nil
}

func matches(selector schema.LabelSelector, labels map[string]string) bool {
	return !slices.ContainsFunc(selector, func(r schema.LabelRequirement) bool {
		value, exists := labels[r.Key]
		return !r.Meets(value, exists)
	})
}

var notInLabelName = regexp.MustCompile(`[^A-Za-z0-9_]`)

// addLabels adds the labels of a pod or node to those of its target. If two get
// the same name, the same one always wins.
func addLabels(target, labels map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		target[meta+"label_"+notInLabelName.ReplaceAllString(key, "_")] = labels[key]
	}
}

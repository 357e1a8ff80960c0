package parser

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/ingress"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

// document is one document of a file.
type document struct {
	kind    documentKind
	file    *parsedFile
	meta    schema.Meta
	index   int            // of the document in its file
	at      syntax.Pointer // inside that document, for an item of a List
	invalid bool           // the file's diagnostics say why; the fields below are not set

	cluster    *schema.Cluster
	uses       []addressUse // with cluster
	ignore     []string     // ignoreKinds, with cluster
	subnet     *schema.Subnet
	masquerade *bool // with subnet; nil: as the Cluster
	node       *schema.Node
	pod        *schema.Pod
	draft      *serviceDraft
	slices     []*schema.EndpointSlice // one for an EndpointSlice document
	repeated   []int                   // with slices: indices of the endpoints that are left out
	policy     *schema.NetworkPolicy
	namespace  *schema.Namespace
	ingress    *ingress.Document
	standalone standaloneDraft

	namesBackend       bool            // the Cluster has the field overlay.backend
	decidesNodeClients map[string]bool // the classes of a Cluster that have the field nodeClients

	nodeSelector map[string]string    // with pod, instead of its NodeName
	podsByNode   map[string]*document // with nodeSelector, see selectNodes

	completed *completed
	selects   label                                // rarest label of the selector of a service, see serviceChecker
	entries   int                                  // of a service, see countEntries
	located   map[syntax.Pointer]diagnose.Location // places that diagnostics of the checker needed
}

// object names the document in messages.
func (doc *document) object() string {
	name := doc.meta.Name.Name
	if doc.kind.namespaced {
		name = doc.meta.Name.String()
	}
	return strings.TrimSpace(doc.kind.name + " " + name)
}

// completed is a document after the Cluster's settings are applied.
type completed struct {
	diagnose.Findings
	clusterKey string
	subnet     *schema.Subnet
	node       *schema.Node
	service    *schema.Service
	claims     []claim // of the service
	choices    []choice
	numbers    numbers
}

// clusterKey formats the settings of a Cluster that complete reads.
func clusterKey(c *schema.Cluster) string {
	return fmt.Sprint(c.ServiceCIDRs, c.DNS.Addresses, c.DNS.Enabled, c.NodePortRange, c.Masquerade.Enabled, c.Gossip.Port,
		c.PodCIDRs, c.ExternalIPCIDRs, c.LoadBalancerCIDRs, c.Overlay.Mesh, c.LANDNS.Addresses)
}

// complete applies the Cluster's settings. The result is kept until the file or
// these settings change, so that the documents of a Config stay the same
// pointers. nodes are the Nodes of the tree.
func (doc *document) complete(cluster *schema.Cluster, key string, nodes []*document) {
	if doc.isClosed() {
		key += fmt.Sprint(lists.Map(nodes, func(n *document) []netip.Addr { return n.node.Addresses }))
	}
	if doc.completed != nil && doc.completed.clusterKey == key {
		return
	}
	out := &completed{clusterKey: key}
	doc.completed = out
	switch {
	case doc.subnet != nil:
		subnet := *doc.subnet
		subnet.Masquerade = cluster.Masquerade.Enabled
		if doc.masquerade != nil {
			subnet.Masquerade = *doc.masquerade
		}
		out.subnet = &subnet
	case doc.node != nil:
		node := *doc.node
		if !cluster.Overlay.Mesh {
			node.AdvertisePort = 0 // the port is that of gossip
		}
		if node.Advertise.Port() == 0 || cluster.Overlay.Mesh {
			node.Advertise = netip.AddrPortFrom(node.Advertise.Addr(), cluster.Gossip.Port)
		}
		out.node = &node
	case doc.draft != nil:
		doc.completeService(cluster, nodes)
	case doc.slices != nil:
		doc.checkEndpoints(cluster)
	}
}

// special reports whether a pod has an address or a Subnet of its choice, or
// the node's network.
func (doc *document) special() bool {
	return doc.pod.NodeName != "" && (doc.pod.HostNetwork || doc.pod.Subnet != "" || len(doc.pod.StaticIPs) > 0 || doc.hasHostPorts())
}

// compareDocuments orders documents by name, kind and place.
func compareDocuments(a, b *document) int {
	if order := a.meta.Name.Compare(b.meta.Name); order != 0 {
		return order
	}
	return cmp.Or(
		strings.Compare(a.kind.name, b.kind.name),
		strings.Compare(a.file.path, b.file.path),
		cmp.Compare(a.index, b.index),
		cmp.Compare(a.meta.Place.Line, b.meta.Place.Line),
		cmp.Compare(a.meta.Place.Column, b.meta.Place.Column),
	)
}

// sameObject reports whether two documents have the same kind and name.
func (doc *document) sameObject(other *document) bool {
	return doc.meta.Name == other.meta.Name && doc.kind == other.kind
}

// find returns the document with a name, or nil. The list is sorted and has one
// kind only.
func find(list []*document, name schema.Name) *document {
	i, ok := slices.BinarySearchFunc(list, name, func(doc *document, name schema.Name) int { return doc.meta.Name.Compare(name) })
	if !ok {
		return nil
	}
	return list[i]
}

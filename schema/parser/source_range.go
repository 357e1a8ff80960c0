package parser

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/internal/thirdparty"
)

// sourceRangesKey is the annotation that came before spec.loadBalancerSourceRanges.
const sourceRangesKey = "service.beta.kubernetes.io/load-balancer-source-ranges"

var sourceRangesAnnotation = syntax.Pointer("/metadata/annotations").Field(sourceRangesKey)

// noClients is a range that restricts a service, and has no address from which a client can connect.
var noClients = netip.PrefixFrom(netip.IPv4Unspecified(), 32)

// sourceRanges reads the permitted clients. As in Kubernetes, the field takes precedence over the annotation.
func (c *conversion) sourceRanges(spec *syntax.Node, out *serviceDraft) {
	var ranges []netip.Prefix
	out.sourceRangesAt = "/spec/loadBalancerSourceRanges"
	for i, text := range spec.Texts("loadBalancerSourceRanges") {
		ranges = append(ranges, c.AdmittedPrefix(strings.TrimSpace(text), out.sourceRangesAt.Item(i)))
	}

	switch annotation := strings.TrimSpace(c.root.Get("metadata").Get("annotations").String(sourceRangesKey)); {
	case annotation == "":
	case !out.isExposed():
		c.Warn(sourceRangesAnnotation, "this annotation restricts nothing: it is for node ports, external IPs and load balancers, "+
			"and the Service has none; NetworkPolicy restricts the clients of a cluster IP")
	case len(ranges) > 0:
		c.Warn(sourceRangesAnnotation, "this annotation has no effect, because spec.loadBalancerSourceRanges takes precedence")
	default:
		ranges = c.annotatedRanges(annotation)
		out.sourceRangesAt = sourceRangesAnnotation
	}

	out.service.SourceRanges = schema.Outermost(ranges)
	c.foreignRestriction(out)
}

// isExposed reports whether the service has a frontend for clients outside of the cluster.
func (d *serviceDraft) isExposed() bool {
	return d.service.Type == schema.NodePort || d.service.Type == schema.LoadBalancer || len(d.service.ExternalIPs) > 0
}

// foreignRestriction closes a service to the outside if it asks for a restriction that Poplin lacks, and has no source ranges
// in its place. Templates sometimes put the annotations of clouds among the labels.
func (c *conversion) foreignRestriction(out *serviceDraft) {
	metadata := c.root.Get("metadata")
	if !out.isExposed() {
		return
	}

	for _, field := range []string{"annotations", "labels"} {
		values := metadata.Strings(field)

		for _, key := range slices.Sorted(maps.Keys(values)) {
			isForeign := key != sourceRangesKey && !strings.HasPrefix(key, schema.AnnotationPrefix)
			if field == "labels" {
				isForeign = strings.HasPrefix(key, "service.beta.kubernetes.io/")
			}
			isReplaced := len(out.service.SourceRanges) > 0 && !thirdparty.DeniesClients(key)
			if !isForeign || isReplaced || !thirdparty.RestrictsAccess(key, values[key]) {
				continue
			}

			out.service.ClosedBy = diagnose.Abbreviate(key)
			c.WarnUnapplied(syntax.Pointer("/metadata").Field(field, key), "Poplin lacks this restriction, so only pods and nodes reach "+
				"the Service; remove it, and list the clients in source ranges")
			return
		}
	}
}

// closeToOutside gives a service with ClosedBy the ranges of the pods and the addresses of the nodes as its only clients.
func (s *serviceCompleter) closeToOutside(nodes []*document) {
	ranges := slices.Clone(s.cluster.PodCIDRs)
	for _, doc := range nodes {
		for _, a := range doc.node.Addresses {
			ranges = append(ranges, netip.PrefixFrom(a, a.BitLen()))
		}
	}

	s.service.SourceRanges = schema.Outermost(ranges)
}

// isClosed reports whether the document is a service whose source ranges follow the Nodes.
func (doc *document) isClosed() bool { return doc.draft != nil && doc.draft.service.ClosedBy != "" }

// annotatedRanges reads the annotation. Saved revisions may have any value in it, so a mistake is no error.
// It must not open the service either: the result is never empty.
func (c *conversion) annotatedRanges(annotation string) []netip.Prefix {
	var ranges []netip.Prefix
	var invalid []string

	for text := range strings.SplitSeq(annotation, ",") {
		switch text = strings.TrimSpace(text); {
		case text == "":
		case formats.IsBlock(text):
			ranges = append(ranges, c.AdmittedPrefix(text, sourceRangesAnnotation))
		case formats.IsIP(text):
			a := netip.MustParseAddr(text)
			ranges = append(ranges, netip.PrefixFrom(a, a.BitLen()))
		default:
			invalid = append(invalid, text)
		}
	}

	const form = "write ranges such as 192.0.2.0/24 in spec.loadBalancerSourceRanges"
	switch {
	case len(ranges) == 0:
		c.WarnUnapplied(sourceRangesAnnotation, "%.60q has no valid range, so all clients of the load balancer and its node ports are dropped; "+
			form, annotation)
		return []netip.Prefix{noClients}
	case len(invalid) > 0:
		c.Warn(sourceRangesAnnotation, "%q is not a range, and is skipped; "+form, strings.Join(invalid, ","))
	default:
		c.Warn(sourceRangesAnnotation, "this annotation restricts the load balancer and its node ports, "+
			"but Kubernetes has replaced it; move the ranges to spec.loadBalancerSourceRanges")
	}

	return ranges
}

package parser

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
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
		ranges = append(ranges, c.maskedPrefix(strings.TrimSpace(text), out.sourceRangesAt.Item(i)))
	}

	switch annotation := strings.TrimSpace(c.root.Get("metadata").Get("annotations").String(sourceRangesKey)); {
	case annotation == "":
	case out.service.Type != schema.LoadBalancer:
		c.warn(sourceRangesAnnotation, "this annotation restricts nothing: like loadBalancerSourceRanges, "+
			"it requires type: LoadBalancer, but the type is %s", out.service.Type)
	case len(ranges) > 0:
		c.warn(sourceRangesAnnotation, "this annotation has no effect, because spec.loadBalancerSourceRanges takes precedence")
	default:
		ranges = c.annotatedRanges(annotation)
		out.sourceRangesAt = sourceRangesAnnotation
	}

	out.service.SourceRanges = schema.Outermost(ranges)
}

// annotatedRanges reads the annotation. Saved revisions may have any value in it, so a mistake is no error.
// It must not open the service either: the result is never empty.
func (c *conversion) annotatedRanges(annotation string) []netip.Prefix {
	var ranges []netip.Prefix
	var invalid []string

	for text := range strings.SplitSeq(annotation, ",") {
		switch text = strings.TrimSpace(text); {
		case text == "":
		case formats.IsBlock(text):
			ranges = append(ranges, c.maskedPrefix(text, sourceRangesAnnotation))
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
		c.warnUnapplied(sourceRangesAnnotation, "%.60q has no valid range, so all clients of the load balancer and its node ports are dropped; "+
			form, annotation)
		return []netip.Prefix{noClients}
	case len(invalid) > 0:
		c.warn(sourceRangesAnnotation, "%q is not a range, and is skipped; "+form, strings.Join(invalid, ","))
	default:
		c.warn(sourceRangesAnnotation, "this annotation restricts the load balancer and its node ports, "+
			"but Kubernetes has replaced it; move the ranges to spec.loadBalancerSourceRanges")
	}

	return ranges
}

// restrictingWords are in the names of the annotations with which cloud providers, ingress controllers
// and service meshes restrict access.
var restrictingWords = []string{
	"source-range", "sourcerange", "src-range", "whitelist", "allowlist", "allow-list", "blacklist", "denylist", "deny-",
	"allow-rules", "allowed-", "-acl", "/acl", "firewall", "security-group", "network-policy", "inbound-policy",
	"-internal", "/internal", "-private", "disable-public",
}

// restrictsAccess reports whether a foreign annotation seems to keep clients out.
func restrictsAccess(key, value string) bool {
	key = strings.ToLower(key)
	value = strings.ToLower(value)
	if value == "" || value == "false" {
		return false
	}

	// Such as aws-load-balancer-scheme: internal.
	isAboutBalancer := strings.Contains(key, "balancer")
	if isAboutBalancer && (value == "internal" || value == "intranet" || value == "private") {
		return true
	}

	return slices.ContainsFunc(restrictingWords, func(word string) bool { return strings.Contains(key, word) })
}

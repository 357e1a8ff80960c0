package parser

import (
	"cmp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// maxEnvironment is the number of services in a namespace above which their
// environment variables may be too large: Linux starts no program whose
// arguments and environment take more than a quarter of the stack limit, 2 MiB
// by default (execve(2)).
const maxEnvironment = 2000

// environmentRule warns of namespaces with too many services for environment
// variables, at the first service that is too many.
func (c *serviceChecker) environmentRule() {
	namespace := ""
	for i := maxEnvironment; i < len(c.services); i += maxEnvironment { // so large a namespace has one of these
		if namespace == c.services[i].meta.Namespace {
			continue
		}
		namespace = c.services[i].meta.Namespace
		first, _ := slices.BinarySearchFunc(c.services, namespace, func(doc *document, n string) int { return strings.Compare(doc.meta.Namespace, n) })
		count := 0
		for _, doc := range c.services[first:] {
			if doc.meta.Namespace != namespace || count > maxEnvironment {
				break
			}
			if len(doc.completed.service.ClusterIPs) == 0 {
				continue
			}
			if count++; count > maxEnvironment {
				c.warn(doc, "/metadata/name", "namespace %s has more than %d services: programs may fail to start with the environment variables of all of them", namespace, maxEnvironment)
			}
		}
	}
}

// maxEntries is how many entries the services may have in the kernel's tables.
// Each takes 200 bytes in the daemon and more in the kernel, on every node, and
// a file of 20 kB can ask for millions.
const maxEntries = 1_000_000

// countEntries counts the entries of a service: one for each endpoint, times
// its weight, on each port of each address. DNS records of headless services
// take about as much.
func (c *serviceChecker) countEntries(doc *document, endpoints int) {
	s := doc.completed.service
	n := endpoints * max(1, len(s.Ports)) * max(1, len(s.ClusterIPs)+len(s.LoadBalancerIPs)+len(s.ExternalIPs))
	c.entries += n - doc.entries
	doc.entries = n
}

// entriesRule refuses services with too many entries.
func (c *serviceChecker) entriesRule() {
	if c.entries > maxEntries {
		largest := slices.MaxFunc(c.services, func(a, b *document) int { return cmp.Compare(a.entries, b.entries) })
		c.refuse(largest, "/spec/ports", "the services have more than %d endpoints, counted on each port and address and by weight; "+
			"this one has %d, so give it fewer of these, or lower weights", maxEntries, largest.entries)
	}
}

// The limits of the source ranges of all services. At each of them, a node takes about 1.5 s to load the ranges.
const (
	maxRangedServices = 2_500
	maxServiceRanges  = 50_000
)

// sourceRangesRule finds too many source ranges. Release 0.5.0 had no limit, so a node can run with them.
func (c *serviceChecker) sourceRangesRule(cluster *document, all []*schema.Service) {
	services, ranges := 0, 0
	for _, s := range all {
		services += min(len(s.SourceRanges), 1)
		ranges += len(s.SourceRanges)
	}

	if services > maxRangedServices || ranges > maxServiceRanges {
		c.flagUnsafe(cluster, "/kind", "%s have %d source ranges in all, and the limits are %d Services and %d ranges; combine them",
			schema.Plural(services, "Service"), ranges, maxRangedServices, maxServiceRanges)
	}
}

package parser

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/ingress"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// quantity is something that the files of a tree add up to, and that has a limit.
type quantity int

const (
	documentCount quantity = iota
	serviceCount
	servicePortCount
	routeCount
	patternCost
	firewallPairCount
	repeatedValueCount
	quantities
)

// treeLimit is the limit of a quantity, with the words for its message.
type treeLimit struct {
	max          int
	what, remedy string
}

// treeLimits are checked while files are parsed, so that a refusal costs less than a tree at the limit.
// docs/reference/directory.md lists them.
var treeLimits = [quantities]treeLimit{
	documentCount: {300_000, "documents", "remove some, or list the files that Poplin does not need in .poplinignore"},
	serviceCount:  {65_000, "Services", "remove some, or split the cluster"},
	servicePortCount: {150_000, "ports of Services, counted again on each external IP and load-balancer address",
		"remove ports or addresses"},
	routeCount: {20_000, "paths in Ingresses", "combine them with prefixes and wildcard hosts"},
	patternCost: {500_000, "characters in the regular expressions of Ingresses, with repetitions and Unicode classes written out",
		`write [^/]+ instead of counts such as {1,500} and classes such as \pL`},
	firewallPairCount: {200_000, "combinations of a port, a sender and a link in firewall.allow",
		"combine ports or senders into ranges"},
	repeatedValueCount: {1_000_000, "values that YAML aliases repeat", "write the values out"},
}

// size has an amount of each quantity.
type size [quantities]int

// meter adds up the sizes of the parsed files. Several goroutines may add to it.
type meter struct {
	isOff    bool // no limit applies
	total    [quantities]atomic.Int64
	exceeded atomic.Pointer[quantity] // the first that went beyond its limit; it stays set, because files are then left unparsed
}

func (m *meter) isExceeded() bool { return m.exceeded.Load() != nil }

// raise sets an amount of a file, unless that is higher already.
func (m *meter) raise(file *parsedFile, q quantity, amount int) {
	added := amount - file.size[q]
	if added <= 0 {
		return
	}

	file.size[q] = amount
	if m.total[q].Add(int64(added)) > int64(treeLimits[q].max) && !m.isOff {
		m.exceeded.CompareAndSwap(nil, new(q))
	}
}

// remove subtracts files that have left the tree.
func (m *meter) remove(files ...*parsedFile) {
	for _, f := range files {
		for q, amount := range f.size {
			m.total[q].Add(-int64(amount))
		}
	}
}

// estimate adds what a search finds in files that are not parsed yet. That is a hundred times as fast as parsing them.
// It misses the items of some lists, which fileParser.count adds.
func (m *meter) estimate(files []*parsedFile) {
	for _, f := range files {
		copies := 1
		if bytes.Contains(f.content, []byte("last-applied-configuration")) { // kubectl repeats a document in that annotation
			copies = 2
		}

		m.raise(f, documentCount, bytes.Count(f.content, []byte("\n---")))
		m.raise(f, serviceCount, countKind(f.content, serviceKind.name)/copies)
		if f.reads.features.has(ingressFeature) {
			m.raise(f, routeCount, bytes.Count(f.content, []byte("pathType"))/copies)
		}
	}
}

// countKind returns how often a text in YAML or JSON has the field kind with a value.
func countKind(text []byte, kind string) (count int) {
	for {
		before, after, found := bytes.Cut(text, []byte(kind))
		if !found {
			return count
		}

		endsWord := len(after) == 0 || bytes.IndexByte([]byte(wordCharacters), after[0]) < 0
		if endsWord && bytes.HasSuffix(bytes.TrimRight(before, `"': `), []byte("kind")) {
			count++
		}
		text = after
	}
}

// count adds to the size of the file. It reports whether the tree is still within its limits.
func (f *fileParser) count(q quantity, amount int) bool {
	f.counted[q] += amount
	f.meter.raise(f.file, q, f.counted[q])
	return !f.meter.isExceeded()
}

// countRoutes counts an Ingress before its patterns are compiled. It reports whether the tree is still within its limits.
func (f *fileParser) countRoutes(n *syntax.Node) bool {
	return ingress.Measure(n, func(routes, cost int) bool { return f.count(routeCount, routes) && f.count(patternCost, cost) })
}

// countConverted counts the products in a document, which later stages write out.
func (f *fileParser) countConverted(doc *document) {
	switch {
	case doc.draft != nil:
		addresses := 1 + len(doc.draft.externalIPs) + len(doc.draft.loadBalancerIPs)
		f.count(serviceCount, 1)
		f.count(servicePortCount, len(doc.draft.service.Ports)*addresses)
	case doc.cluster != nil:
		f.count(firewallPairCount, firewallPairs(doc.cluster.Firewall))
	case doc.node != nil:
		f.count(firewallPairCount, firewallPairs(doc.node.Firewall))
	}
}

func firewallPairs(firewall schema.Firewall) (pairs int) {
	for _, e := range firewall.Allow {
		pairs += max(1, len(e.Ports)+len(e.Protocols)) * max(1, len(e.From)) * max(1, len(e.Links))
	}
	return pairs
}

// refuseSize returns the result for a tree beyond a limit, and forgets that tree, which is parsed only in part.
// The error is at the file with the largest known share.
func (p *Parser) refuseSize() *checker {
	q := *p.meter.exceeded.Load()
	limit := treeLimits[q]
	largest := slices.MaxFunc(p.parsed, func(a, b *parsedFile) int { return cmp.Compare(a.size[q], b.size[q]) })
	message := fmt.Sprintf("the tree has more than %d %s, which is the limit; %s", limit.max, limit.what, limit.remedy)

	// Without the counts, callers would take the tree for an empty one.
	counts := schema.Counts{Files: len(p.parsed), Documents: max(1, int(p.meter.total[documentCount].Load()))}
	*p = Parser{validator: p.validator, counts: counts, wasTooLarge: true}

	r := &reporter{diagnostics: schema.Diagnostics{{Severity: schema.Error, File: largest.path, Width: 1, Message: message}}}
	return &checker{reporter: r, files: newFileChecker(r, nil)}
}

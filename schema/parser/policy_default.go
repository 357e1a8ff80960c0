package parser

import (
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// enforcesByDefault reports whether the spec of a Cluster leaves policies to the default. The spec may be invalid.
// Policies and Namespaces are then read as soon as the tree has a policy.
func enforcesByDefault(spec *syntax.Node) bool {
	ignored := spec.Texts("ignoreKinds")
	return spec.String("networkPolicy") == "" && !slices.Contains(ignored, "NetworkPolicy") && !slices.Contains(ignored, policyKind)
}

// mayBePolicy reports whether a foreign kind is NetworkPolicy or its list, or a mistake for one of them.
func mayBePolicy(name string) bool {
	kind, group, _ := strings.Cut(name, ".")
	names := []string{"NetworkPolicy", "NetworkPolicyList"}
	isSimilar := slices.Contains(names, kind) || suggest.Nearest(kind, names) != ""

	return isSimilar && mayMeanNetworking(group) && !isOtherPolicy(name)
}

// reconsiderPolicies returns the result for a tree without the policies and Namespaces of the files that have errors,
// if only the default has them read. Releases up to 0.5.0 accepted any content in them, so their errors are only unsafe.
// c is the result with all documents.
func (p *Parser) reconsiderPolicies(c *checker) *checker {
	if !c.hasErrors() || !p.features.has(policyFeature) || p.namedFeatures().has(policyFeature) {
		return c
	}

	without := p.checkWithoutPolicies(func(string) bool { return true })
	if without.hasErrors() {
		without.config.Counts = c.config.Counts // the policies are read once the other errors are corrected
		return without
	}

	effect := "no NetworkPolicy is enforced"
	located, _ := filesOfErrors(c.diagnostics)
	if others := p.checkWithoutPolicies(func(path string) bool { return located[path] }); !others.hasErrors() {
		without = others
		effect = "the policies and Namespaces of this file are not read"
	}

	for _, f := range without.files.all {
		without.config.BarredPolicies = append(without.config.BarredPolicies, f.barredPolicies...)
	}
	slices.Sort(without.config.BarredPolicies)

	for _, d := range c.diagnostics {
		if d.Severity == schema.Error {
			d.Severity = diagnose.Unsafe
			d.Message += "; until this is corrected, " + effect
			without.diagnostics = append(without.diagnostics, d)
		}
	}
	return without
}

// checkWithoutPolicies checks the tree again, without the policies and Namespaces of some files.
func (p *Parser) checkWithoutPolicies(isLeftOut func(path string) bool) *checker {
	other := p.parseAgain(func(f *parsedFile) kindFilter {
		reads := kindFilter{skipped: f.reads.skipped}
		if isLeftOut(f.path) {
			reads.barred = policyFeature
		}
		return reads
	})

	return other.reconsiderLists(other.checkAll())
}

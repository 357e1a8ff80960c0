package parser

import (
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// features is a set of features that the Cluster turns on. While a feature is off, its kinds are foreign, so that
// the trees of releases without it keep their meaning.
type features uint8

const (
	policyFeature  features = 1 << iota // NetworkPolicy and Namespace
	ingressFeature                      // Ingress
)

func (f features) has(other features) bool { return f&other == other }

// feature returns the feature that a kind needs, or 0.
func (k documentKind) feature() features {
	switch {
	case k.forPolicies():
		return policyFeature
	case k == ingressKind || k == ingressListKind:
		return ingressFeature
	}

	return 0
}

// featuresOf returns the features that the spec of a Cluster turns on. The spec may be invalid.
func featuresOf(spec *syntax.Node) features {
	var out features
	if schema.PolicyMode(spec.String("networkPolicy")).Active() {
		out |= policyFeature
	}
	if len(spec.Get("ingress").List("classes")) > 0 {
		out |= ingressFeature
	}

	return out
}

// followFeatures parses files again if the Cluster has turned features on or off.
//
// A syntax error in a document of a feature can hide a Cluster in the same file. So these documents are read if
// the tree without them says so, and the result does not depend on the last tree.
func (p *Parser) followFeatures() {
	p.setFeatures(p.features & p.wantedFeatures())
	p.setFeatures(p.features | p.wantedFeatures())
}

// namedFeatures returns the features that the Clusters of the parsed files turn on.
func (p *Parser) namedFeatures() features {
	var out features
	for _, f := range p.parsed {
		out |= f.enables
	}

	return out
}

// wantedFeatures is namedFeatures with policies, if the tree has one and leaves them to the default.
func (p *Parser) wantedFeatures() features {
	out := p.namedFeatures()
	if slices.ContainsFunc(p.parsed, hasPolicy) && slices.ContainsFunc(p.parsed, func(f *parsedFile) bool { return f.enforcesByDefault }) {
		out |= policyFeature
	}

	return out
}

func hasPolicy(f *parsedFile) bool { return f.hasPolicy }

// changesFeatures reports whether a change of some files brings the first policy, or removes the last one.
func (p *Parser) changesFeatures(files change[*parsedFile]) bool {
	return files.filter(hasPolicy).any() && p.wantedFeatures() != p.features
}

// setFeatures parses the files again whose result depends on the features.
func (p *Parser) setFeatures(on features) {
	if on == p.features {
		return
	}
	p.features = on

	var again []*parsedFile
	for i, f := range p.parsed {
		if f.dependsOnMode {
			p.meter.remove(f)
			reads := f.reads
			reads.features = on &^ reads.barred
			p.parsed[i] = &parsedFile{path: f.path, content: f.content, reads: reads}
			again = append(again, p.parsed[i])
		}
	}

	p.parseAll(again)
}

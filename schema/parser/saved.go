package parser

import (
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// ParseSaved is Parse for a tree that a node has accepted. An earlier release may have ignored kinds that are
// read now. If these make the tree invalid, they stay ignored, and their errors are in Config.Unapplied.
// So is the error about a tree beyond treeLimits, which release 0.5.0 lacked.
func (p *Parser) ParseSaved(files []schema.File) (*schema.Config, schema.Diagnostics) {
	config, diagnostics := p.Parse(files)
	if config != nil {
		return config, diagnostics
	}

	if p.wasTooLarge {
		return parseLarge(files, diagnostics[0])
	}

	for _, skipped := range skippableKinds() {
		if config, warnings := parseWithout(skipped, files, diagnostics); config != nil {
			return config, warnings
		}
	}
	return nil, diagnostics
}

// parseLarge is ParseSaved without limits. excess is the error of the tree with them.
func parseLarge(files []schema.File, excess schema.Diagnostic) (*schema.Config, schema.Diagnostics) {
	earlier := New()
	earlier.meter.isOff = true

	config, diagnostics := earlier.ParseSaved(files)
	if config != nil {
		excess.Message += "; until this is corrected, new revisions are rejected"
		config.Unapplied = append(config.Unapplied, excess.WithoutSeverity())
	}
	return config, diagnostics
}

// skippableKinds returns each kind that earlier releases ignored alone, and then all of them. So an invalid Expectation
// does not keep a node from reading its Projects.
func skippableKinds() [][]string {
	var choices [][]string
	var all []string
	for _, k := range documentKinds {
		if k.wasForeign {
			choices = append(choices, []string{k.name})
			all = append(all, k.name)
		}
	}
	return append(choices, all)
}

// parseWithout parses a tree as if some kinds were foreign. diagnostics are those of the tree with these kinds.
func parseWithout(skipped []string, files []schema.File, diagnostics schema.Diagnostics) (*schema.Config, schema.Diagnostics) {
	earlier := New()
	earlier.skipped = skipped
	earlier.meter.isOff = true

	config, warnings := earlier.Parse(files)
	if config == nil {
		return nil, nil
	}

	config.SkippedKinds = earlier.skipped
	config.UnknownKinds = slices.DeleteFunc(config.UnknownKinds, func(name string) bool {
		return slices.Contains(earlier.skipped, strings.TrimSuffix(name, "."+schema.Group))
	})
	for _, d := range diagnostics {
		if d.Severity == schema.Error {
			d.Severity = schema.Warning
			d.Message += "; until this is corrected, new revisions are rejected, and no " + strings.Join(earlier.skipped, " or ") + " is read"
			config.Unapplied = append(config.Unapplied, d.WithoutSeverity())
		}
	}
	return config, warnings
}

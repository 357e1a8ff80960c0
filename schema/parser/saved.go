package parser

import (
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// ParseSaved is Parse for a tree that a node has accepted. An earlier release may have ignored kinds that are
// read now. If these make the tree invalid, they stay ignored, and their errors are in Config.Unapplied.
func (p *Parser) ParseSaved(files []schema.File) (*schema.Config, schema.Diagnostics) {
	config, diagnostics := p.Parse(files)
	if config != nil {
		return config, diagnostics
	}

	earlier := New()
	for _, k := range documentKinds {
		if k.wasForeign {
			earlier.skipped = append(earlier.skipped, k.name)
		}
	}

	config, warnings := earlier.Parse(files)
	if config == nil {
		return nil, diagnostics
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

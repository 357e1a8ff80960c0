package parser

import (
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// addUnapplied adds a warning about a document that does not work as it is written. It is also
// kept for Config.Unapplied, because the diagnostics of a file are limited.
func (f *fileParser) addUnapplied(l located, message string) {
	d := f.file.diagnostic(schema.Warning, l, message)
	f.file.diagnostics = append(f.file.diagnostics, d)
	f.file.unapplied = append(f.file.unapplied, d.WithoutSeverity())
}

// unapplied returns the warnings for Config.Unapplied.
func (c *checker) unapplied() []string {
	var out []string
	for _, f := range c.reporting {
		out = append(out, f.unapplied...)
	}

	slices.Sort(out)
	return out
}

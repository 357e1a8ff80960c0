package parser

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// unsafeSeverity marks the findings for schema.Config.Unsafe. Inside the parser they do not count as errors, because
// the tree still has a Config. Parse returns them as errors.
const unsafeSeverity schema.Severity = "unsafe"

// flagUnsafe adds a finding for schema.Config.Unsafe. The message must name the words that ask for the open behaviour.
func (f *findings) flagUnsafe(at syntax.Pointer, format string, args ...any) {
	f.unsafe = append(f.unsafe, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

// flagUnsafe is findings.flagUnsafe for a rule across documents. That rule must run after each change, see checker.rules.
func (c *checker) flagUnsafe(doc *document, at syntax.Pointer, format string, args ...any) {
	c.report(unsafeSeverity, doc, conform.Finding{At: at, Message: fmt.Sprintf(format, args...)})
}

// unsafeRules runs the rules across documents that add to Config.Unsafe.
func (c *checker) unsafeRules() {
	c.clearTextRule()
	c.firewallEffectRules()
	c.hostNetworkPolicyRule()
	c.hiddenClientRule()
	c.kustomizationRule()
	c.sourceRangesRule()
}

// settleUnsafe turns the unsafe findings into errors, and gives them to the Config. It reports whether the tree is valid.
// An invalid tree has none of them, so that each of its errors is a reason to reject it.
func (c *checker) settleUnsafe() (isValid bool) {
	if c.diagnostics.Errors() > 0 {
		c.diagnostics = slices.DeleteFunc(c.diagnostics, func(d schema.Diagnostic) bool { return d.Severity == unsafeSeverity })
		return false
	}

	var found schema.Diagnostics
	for i := range c.diagnostics {
		if d := &c.diagnostics[i]; d.Severity == unsafeSeverity {
			d.Severity = schema.Error
			d.Message = string(schema.HideHashes([]byte(d.Message)))
			found = append(found, *d)
		}
	}

	slices.SortFunc(found, compareDiagnostics)
	c.config.Unsafe = slices.Compact(found)
	return true
}

package syntax

import (
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// ambiguousNumber matches numbers that YAML 1.1 and 1.2 read differently.
var ambiguousNumber = regexp.MustCompile(`^[-+]?(0[0-9_]+|0o[0-7_]+|0b[01_]+|.*_.*|[0-9]+(:[0-5]?[0-9])+)$`)

// IsAmbiguousWord reports whether a word is a boolean in YAML 1.1 and a string
// in YAML 1.2.
func IsAmbiguousWord(s string) bool {
	if len(s) > 3 {
		return false
	}
	switch strings.ToLower(s) {
	case "y", "n", "yes", "no", "on", "off":
		return true
	}
	return false
}

func (r *yamlReader) convertScalar(n *yaml.Node, out *Node) *Node {
	out.Text, out.width = n.Value, ScalarWidth(n)
	plain := n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle|yaml.LiteralStyle|yaml.FoldedStyle|yaml.TaggedStyle) == 0
	if plain && IsAmbiguousWord(n.Value) {
		return r.doubt(n, "%s is a boolean in YAML 1.1 and a string in YAML 1.2; write true, false or %q", n.Value, n.Value)
	}
	if strings.Contains(n.Value, otherEncoding) {
		return r.doubt(n, notUTF8)
	}
	switch tag := n.ShortTag(); tag {
	case "!!str", "!!timestamp":
		out.Kind = String
	case "!!null":
		out.Kind = Null
	case "!!bool":
		out.Kind, out.Text = Bool, strings.ToLower(n.Value)
	case "!!int", "!!float":
		return r.convertNumber(n, out, tag)
	default:
		return r.doubt(n, "tag %s is not supported", tag)
	}
	return out
}

func (r *yamlReader) convertNumber(n *yaml.Node, out *Node, tag string) *Node {
	if ambiguousNumber.MatchString(n.Value) {
		return r.doubt(n, "%s is read differently by YAML 1.1 and 1.2; "+
			"write a plain decimal number, and use quotes only for text, such as a label", n.Value)
	}
	out.Kind = Int
	if tag == "!!float" {
		out.Kind = Float
		if strings.HasPrefix(strings.TrimLeft(n.Value, "+-"), ".") && strings.ContainsAny(n.Value, "iInN") {
			return r.doubt(n, "%s is not a valid number in JSON", n.Value)
		}
	}
	return out
}

// ScalarWidth returns the number of characters of a scalar on its first line.
func ScalarWidth(n *yaml.Node) int {
	if n.Kind != yaml.ScalarNode {
		return 1
	}
	first, _, _ := strings.Cut(n.Value, "\n")
	width := utf8.RuneCountInString(first)
	switch {
	case n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0:
		return width + 2
	case n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0:
		return 1
	}
	return width
}

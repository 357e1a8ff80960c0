package parser

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// The limits of one file.
const (
	// MaxFileSize is the size above which a file is refused, in bytes.
	MaxFileSize = 1 << 20
	maxNodes    = 100_000         // after aliases are followed
	maxValues   = 2 * MaxFileSize // bytes of scalars, after aliases are followed
	maxDepth    = 64
)

// syntaxError is a syntax error at a place of a file.
type syntaxError struct {
	position
	message string
}

// readYAML parses a file to one node for each of its documents, without empty
// ones. It reports everything it refuses; documents are those before the first
// error that the parser cannot go beyond.
func readYAML(content []byte) (documents []*node, errs []syntaxError) {
	if err := checkText(content); err != nil {
		return nil, []syntaxError{*err}
	}
	// The library compares each %TAG directive with all others.
	if before, _, found := bytes.Cut(content, []byte("\n%TAG")); found {
		return nil, []syntaxError{{position{bytes.Count(before, []byte("\n")) + 2, 1, 4}, "%TAG is not supported"}}
	}
	loader, err := yaml.NewLoader(bytes.NewReader(content))
	if err != nil {
		return nil, []syntaxError{{position{1, 1, 1}, err.Error()}}
	}
	r := yamlReader{budget: maxNodes, bytes: maxValues}
	for {
		var document yaml.Node
		err := loader.Load(&document)
		if errors.Is(err, io.EOF) {
			return documents, r.errs
		}
		if err != nil {
			return documents, append(r.errs, explainSyntax(content, err))
		}
		if document.Kind != yaml.DocumentNode || len(document.Content) == 0 {
			continue
		}
		before := len(r.errs)
		n := r.convert(document.Content[0], 1)
		if n != nil && n.kind != kindNull {
			n.damaged = len(r.errs) > before
			documents = append(documents, n)
		}
		if r.stopped {
			return documents, r.errs
		}
	}
}

// checkText refuses binary and large files.
func checkText(content []byte) *syntaxError {
	if len(content) > MaxFileSize {
		return &syntaxError{message: fmt.Sprintf("the file has %d bytes; at most %d (1 MiB) are read", len(content), MaxFileSize)}
	}
	line, column := 1, 1
	for i := 0; i < len(content); {
		r, size := utf8.DecodeRune(content[i:])
		switch {
		case r == utf8.RuneError && size == 1:
			return &syntaxError{position{line, column, 1}, "the text is not UTF-8"}
		case r < ' ' && r != '\n' && r != '\t' && r != '\r', r == 0x7f:
			return &syntaxError{position{line, column, 1}, fmt.Sprintf("control character %#02x", r)}
		case r == '\r' && (i+1 == len(content) || content[i+1] != '\n'), r == 0x85, r == 0x2028, r == 0x2029:
			return &syntaxError{position{line, column, 1}, fmt.Sprintf("character %U is a line break for some YAML parsers only", r)}
		}
		column++
		if r == '\n' {
			line, column = line+1, 1
		}
		i += size
	}
	return nil
}

// explainSyntax converts an error of the YAML library. Tabs as indentation, the
// most frequent mistake, have a message of their own.
func explainSyntax(content []byte, err error) syntaxError {
	var load *yaml.LoadError
	if !errors.As(err, &load) {
		return syntaxError{position{}, err.Error()}
	}
	at := position{load.Mark.Line, max(load.Mark.Column, 1), 1}
	if last := lastText(content); at.line > last.line {
		// The start of an unfinished value helps more than the end of the file.
		at = last
		if context := load.ContextMark; context.Line > 0 && context.Line <= last.line {
			at = position{context.Line, max(context.Column, 1), 1}
		}
	}
	if at.line > 0 {
		text := lineOf(content, at.line)
		indent := text[:len(text)-len(bytes.TrimLeft(text, " \t"))]
		if tab := bytes.IndexByte(indent, '\t'); tab >= 0 {
			return syntaxError{position{at.line, tab + 1, 1}, "tab used as indentation; YAML allows spaces only"}
		}
	}
	message := load.Message
	if load.ContextMsg != "" {
		message += " " + load.ContextMsg
		if load.ContextMark.Line > 0 && load.ContextMark.Line != at.line {
			message += fmt.Sprintf(" that starts in line %d", load.ContextMark.Line)
		}
	}
	return syntaxError{at, message}
}

// lastText returns the place after the last character other than white space.
func lastText(content []byte) position {
	text := bytes.TrimRight(content, " \t\r\n")
	line := bytes.LastIndexByte(text, '\n') + 1
	return position{1 + bytes.Count(text, []byte("\n")), 1 + utf8.RuneCount(text[line:]), 1}
}

// yamlReader converts the nodes of the YAML library and collects errors.
type yamlReader struct {
	budget  int
	bytes   int
	stopped bool // a limit is exceeded: the rest of the file is ignored
	errs    []syntaxError
}

func (r *yamlReader) refuse(n *yaml.Node, format string, args ...any) {
	r.errs = append(r.errs, syntaxError{position{n.Line, n.Column, max(1, scalarWidth(n))}, fmt.Sprintf(format, args...)})
}

// stop refuses a node and everything after it.
func (r *yamlReader) stop(n *yaml.Node, format string, args ...any) {
	r.refuse(n, format, args...)
	r.stopped = true
}

// convert returns nil if the node is refused.
func (r *yamlReader) convert(n *yaml.Node, depth int) *node {
	if r.stopped {
		return nil
	}
	r.budget--
	r.bytes -= len(n.Value)
	switch {
	case depth > maxDepth:
		r.stop(n, "nested deeper than %d levels", maxDepth)
		return nil
	case r.budget < 0:
		r.stop(n, "more than %d values, aliases followed", maxNodes)
		return nil
	case r.bytes < 0:
		r.stop(n, "more than %d bytes of text, aliases followed", maxValues)
		return nil
	}
	out := &node{line: n.Line, column: n.Column, width: 1}
	switch n.Kind {
	case yaml.AliasNode:
		return r.convert(n.Alias, depth+1)
	case yaml.SequenceNode:
		out.kind = kindSequence
		for _, item := range n.Content {
			if c := r.convert(item, depth+1); c != nil {
				out.items = append(out.items, c)
			}
		}
	case yaml.MappingNode:
		out.kind = kindMapping
		r.convertMapping(n, out, depth)
	default:
		return r.convertScalar(n, out)
	}
	if tag := n.ShortTag(); tag != "!!map" && tag != "!!seq" {
		r.refuse(n, "tag %s is not supported", tag)
	}
	return out
}

func (r *yamlReader) convertMapping(n *yaml.Node, out *node, depth int) {
	seen := make(map[string]int, len(n.Content)/2)
	var merged []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		if key.Kind == yaml.AliasNode {
			key = key.Alias
		}
		if key.Tag == "!!merge" {
			merged = append(merged, n.Content[i+1])
			continue
		}
		k := r.convert(key, depth+1)
		v := r.convertField(k, n.Content[i+1], depth+1)
		if k == nil || v == nil {
			continue
		}
		if k.kind != kindString {
			r.refuse(n.Content[i], "a field's name must be a string, but this is %s; put it in quotes", k.kind)
			continue
		}
		if first, ok := seen[k.text]; ok {
			r.refuse(n.Content[i], "duplicate field %q (first defined on line %d)", k.text, first)
			continue
		}
		seen[k.text] = k.line
		out.keys, out.items = append(out.keys, k), append(out.items, v)
	}
	for _, m := range merged {
		r.merge(m, out, seen, depth)
	}
}

// convertField converts the value of a field. key may be nil. The mode off of networkPolicy needs no
// quotes: people write it when policies have cut something off, and that revision must not be rejected.
func (r *yamlReader) convertField(key *node, value *yaml.Node, depth int) *node {
	if key != nil && key.text == "networkPolicy" && value.Kind == yaml.ScalarNode && value.Value == "off" {
		return &node{kind: kindString, text: value.Value, line: value.Line, column: value.Column, width: scalarWidth(value)}
	}

	return r.convert(value, depth)
}

// merge adds the fields of a merge key (<<), a map or a list of maps, that are not
// seen yet.
func (r *yamlReader) merge(m *yaml.Node, out *node, seen map[string]int, depth int) {
	source := r.convert(m, depth+1)
	if source == nil {
		return
	}
	maps := []*node{source}
	if source.kind == kindSequence {
		maps = source.items
	}
	for _, from := range maps {
		if from.kind != kindMapping {
			r.refuse(m, "a merge key (<<) requires a map or a list of maps, but this is %s", from.kind)
			continue
		}
		for i, key := range from.keys {
			if _, ok := seen[key.text]; !ok {
				seen[key.text] = key.line
				out.keys, out.items = append(out.keys, key), append(out.items, from.items[i])
			}
		}
	}
}

// ambiguousNumber matches numbers that YAML 1.1 and 1.2 read differently.
var ambiguousNumber = regexp.MustCompile(`^[-+]?(0[0-9_]+|0o[0-7_]+|0b[01_]+|.*_.*|[0-9]+(:[0-5]?[0-9])+)$`)

// isAmbiguousWord reports whether a word is a boolean in YAML 1.1 and a string
// in YAML 1.2.
func isAmbiguousWord(s string) bool {
	if len(s) > 3 {
		return false
	}
	switch strings.ToLower(s) {
	case "y", "n", "yes", "no", "on", "off":
		return true
	}
	return false
}

func (r *yamlReader) convertScalar(n *yaml.Node, out *node) *node {
	out.text, out.width = n.Value, scalarWidth(n)
	plain := n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle|yaml.LiteralStyle|yaml.FoldedStyle|yaml.TaggedStyle) == 0
	if plain && isAmbiguousWord(n.Value) {
		r.refuse(n, "%s is a boolean in YAML 1.1 and a string in YAML 1.2; write true, false or %q", n.Value, n.Value)
		return nil
	}
	switch tag := n.ShortTag(); tag {
	case "!!str", "!!timestamp":
		out.kind = kindString
	case "!!null":
		out.kind = kindNull
	case "!!bool":
		out.kind, out.text = kindBool, strings.ToLower(n.Value)
	case "!!int", "!!float":
		return r.convertNumber(n, out, tag)
	default:
		r.refuse(n, "tag %s is not supported", tag)
		return nil
	}
	return out
}

func (r *yamlReader) convertNumber(n *yaml.Node, out *node, tag string) *node {
	if ambiguousNumber.MatchString(n.Value) {
		r.refuse(n, "%s is read differently by YAML 1.1 and 1.2; write a plain decimal number or put it in quotes", n.Value)
		return nil
	}
	out.kind = kindInt
	if tag == "!!float" {
		out.kind = kindFloat
		if strings.HasPrefix(strings.TrimLeft(n.Value, "+-"), ".") && strings.ContainsAny(n.Value, "iInN") {
			r.refuse(n, "%s is not a valid number in JSON", n.Value)
			return nil
		}
	}
	return out
}

// scalarWidth returns the number of characters of a scalar on its first line.
func scalarWidth(n *yaml.Node) int {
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

package parser

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema"
)

// The limits of one file.
const (
	// MaxFileSize is the size above which a file is refused, in bytes.
	MaxFileSize = 1 << 20
	maxNodes    = 100_000         // after aliases are followed
	maxValues   = 2 * MaxFileSize // bytes of scalars, after aliases are followed
	maxDepth    = 64
)

const notUTF8 = "the text is not UTF-8; save it as UTF-8"

// syntaxError is a syntax error at a place of a file.
type syntaxError struct {
	position
	message  string
	severity schema.Severity // "": an error
	// about is set for a doubt: a value whose meaning depends on the parser. See settleDoubts.
	about *node
	isTag bool // about a tag such as !Ref, which other programs define
}

func errorAt(at position, message string) syntaxError {
	return syntaxError{position: at, message: message}
}

// readYAML parses a file to one node for each of its documents, without empty
// ones. It reports everything it refuses; documents are those before the first
// error that the parser cannot go beyond.
func readYAML(content []byte) (documents []*node, errs []syntaxError) {
	r := yamlReader{budget: maxNodes, bytes: maxValues, notUTF8: !utf8.Valid(content)}
	if r.notUTF8 && len(content) <= MaxFileSize {
		content = []byte(string(bytes.Runes(content))) // like kubectl, which accepts Latin-1 in comments
	}
	if err := checkText(content); err != nil {
		return nil, []syntaxError{*err}
	}
	// The library compares each %TAG directive with all others.
	if before, _, found := bytes.Cut(content, []byte("\n%TAG")); found {
		return nil, []syntaxError{errorAt(position{bytes.Count(before, []byte("\n")) + 2, 1, 4}, "%TAG is not supported")}
	}
	loader, err := yaml.NewLoader(bytes.NewReader(acceptVersion12(content)))
	if err != nil {
		return nil, []syntaxError{errorAt(position{1, 1, 1}, err.Error())}
	}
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
			n.damaged = slices.ContainsFunc(r.errs[before:], func(e syntaxError) bool { return e.about == nil })
			documents = append(documents, n)
		}
		if r.stopped {
			return documents, r.errs
		}
	}
}

var version12 = regexp.MustCompile(`(?m)^(%YAML[ \t]+1\.)2\b`)

// acceptVersion12 replaces the directive of YAML 1.2, which the library refuses, by that of 1.1.
// The version changes no result: what the two read differently is a doubt.
func acceptVersion12(content []byte) []byte {
	if !bytes.Contains(content, []byte("%YAML")) {
		return content
	}

	return version12.ReplaceAll(content, []byte("${1}1"))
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
			return new(errorAt(position{line, column, 1}, notUTF8))
		case r < ' ' && r != '\n' && r != '\t' && r != '\r', r == 0x7f:
			return new(errorAt(position{line, column, 1}, fmt.Sprintf("control character %#02x", r)))
		case r == '\r' && (i+1 == len(content) || content[i+1] != '\n'), r == 0x85, r == 0x2028, r == 0x2029:
			return new(errorAt(position{line, column, 1}, fmt.Sprintf("character %U is a line break for some YAML parsers only", r)))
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
		return errorAt(position{}, err.Error())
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
		if bytes.HasPrefix(text, []byte("%YAML")) && strings.Contains(load.Message, "incompatible") {
			return errorAt(position{at.line, 1, len("%YAML")}, "the directive %YAML must have the version 1.1 or 1.2")
		}
		indent := text[:len(text)-len(bytes.TrimLeft(text, " \t"))]
		if tab := bytes.IndexByte(indent, '\t'); tab >= 0 {
			return errorAt(position{at.line, tab + 1, 1}, "tab used as indentation; YAML allows spaces only")
		}
	}
	message := load.Message
	if load.ContextMsg != "" {
		message += " " + load.ContextMsg
		if load.ContextMark.Line > 0 && load.ContextMark.Line != at.line {
			message += fmt.Sprintf(" that starts in line %d", load.ContextMark.Line)
		}
	}
	for line := max(at.line-1, 1); line <= at.line; line++ { // the library may notice it one line later
		if bytes.ContainsRune(lineOf(content, line), '\u00a0') {
			message += fmt.Sprintf("; line %d has a no-break space (U+00A0), which is not white space in YAML", line)
			break
		}
	}
	return errorAt(at, message)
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
	notUTF8 bool // U+FFFD stands for bytes of another encoding
	errs    []syntaxError
}

func (r *yamlReader) refuse(n *yaml.Node, format string, args ...any) {
	r.errs = append(r.errs, errorAt(position{n.Line, n.Column, max(1, scalarWidth(n))}, fmt.Sprintf(format, args...)))
}

func (r *yamlReader) refuseTag(n *yaml.Node, tag string) {
	r.refuse(n, "tag %s is not supported", tag)
	r.errs[len(r.errs)-1].isTag = true
}

// doubt records a value whose meaning depends on the parser. It returns a placeholder for settleDoubts.
func (r *yamlReader) doubt(n *yaml.Node, format string, args ...any) *node {
	placeholder := &node{doubtful: true, text: n.Value, line: n.Line, column: n.Column, width: scalarWidth(n)}
	r.refuse(n, format, args...)
	r.errs[len(r.errs)-1].about = placeholder

	return placeholder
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
		r.refuseTag(n, tag)
	}
	return out
}

func (r *yamlReader) convertMapping(n *yaml.Node, out *node, depth int) {
	seen := make(map[string]int, len(n.Content)/2) // indices in out
	var merged []int                               // indices of merge keys
	out.keys, out.items = slices.Grow(out.keys, len(n.Content)/2), slices.Grow(out.items, len(n.Content)/2)
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		if key.Kind == yaml.AliasNode {
			key = key.Alias
		}
		if key.Tag == "!!merge" {
			merged = append(merged, i)
			continue
		}
		k := r.convert(key, depth+1)
		v := r.convertField(k, n.Content[i+1], depth+1)
		if k == nil || v == nil {
			continue
		}
		if k.kind != kindString && !k.doubtful {
			k = r.doubt(n.Content[i], "a field's name must be a string, but this is %s; put it in quotes", k.kind)
		}
		if first, ok := seen[k.text]; ok {
			k = r.doubt(n.Content[i], "duplicate field %q (first defined on line %d)", k.text, out.keys[first].line)
		} else {
			seen[k.text] = len(out.keys)
		}
		out.keys, out.items = append(out.keys, k), append(out.items, v)
	}
	for _, i := range merged {
		r.merge(yamlField{n.Content[i], n.Content[i+1]}, out, seen, depth)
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

// yamlField is a field of a map.
type yamlField struct{ key, value *yaml.Node }

// merge adds the missing fields from the value of a merge key (<<), which is a map or a list of maps.
// That is the rule of YAML. kubectl also overwrites the fields that come before the key.
func (r *yamlReader) merge(m yamlField, out *node, seen map[string]int, depth int) {
	source := r.convert(m.value, depth+1)
	if source == nil {
		return
	}

	maps := []*node{source}
	if source.kind == kindSequence {
		maps = source.items
	}

	before := len(out.keys)
	for _, from := range maps {
		if from.kind != kindMapping {
			r.refuse(m.value, "a merge key (<<) requires a map or a list of maps, but this is %s", from.kind)
			continue
		}

		for i, k := range from.keys {
			switch j, exists := seen[k.text]; {
			case !exists:
				seen[k.text] = len(out.keys)
				out.keys, out.items = append(out.keys, k), append(out.items, from.items[i])
			case j < before && isBefore(out.keys[j], m.key) && !isSameScalar(out.items[j], from.items[i]):
				r.refuse(m.key, "kubectl lets this merge key (<<) replace the earlier field %q, but YAML and Poplin do not; "+
					"write one merge key, at the start of the map", k.text)
				r.errs[len(r.errs)-1].severity = schema.Warning
				r.errs[len(r.errs)-1].about = out
			}
		}
	}
}

func isSameScalar(a, b *node) bool {
	return a.kind == b.kind && a.kind < kindSequence && a.text == b.text
}

func isBefore(a *node, b *yaml.Node) bool {
	return a.line < b.Line || a.line == b.Line && a.column < b.Column
}

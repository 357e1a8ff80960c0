package syntax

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
	maxRepeated = 100_000         // values that aliases add
	maxValues   = 2 * MaxFileSize // bytes of scalars, after aliases are followed
	maxDepth    = 64
)

const notUTF8 = "the text is not UTF-8; save it as UTF-8"

// otherEncoding takes the place of bytes that are not UTF-8, which the library refuses. Like kubectl, Poplin accepts
// them in comments, but not in a value that it uses. Unicode reserves this character for such purposes.
const otherEncoding = "\ufdd0"

// Error is a syntax error at a place of a file.
type Error struct {
	Position
	Message  string
	Severity schema.Severity // "": an error
	// About is set for a doubt: a value whose meaning depends on the parser. The caller settles it, and calls Prune.
	About *Node
	IsTag bool // about a tag such as !Ref, which other programs define
}

func errorAt(at Position, message string) Error {
	return Error{Position: at, Message: message}
}

// ReadYAML parses a file to one node for each of its documents, without empty
// ones. It reports everything it refuses; documents are those before the first
// error that the parser cannot go beyond.
func ReadYAML(content []byte) (documents []*Node, errs []Error) {
	r := yamlReader{bytes: maxValues}
	content = bytes.ToValidUTF8(content, []byte(otherEncoding))
	if err := checkText(content); err != nil {
		return nil, []Error{*err}
	}
	// The library compares each %TAG directive with all others.
	if before, _, found := bytes.Cut(content, []byte("\n%TAG")); found {
		return nil, []Error{errorAt(Position{bytes.Count(before, []byte("\n")) + 2, 1, 4}, "%TAG is not supported")}
	}
	loader, err := yaml.NewLoader(bytes.NewReader(AcceptVersion12(content)))
	if err != nil {
		return nil, []Error{errorAt(Position{1, 1, 1}, err.Error())}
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
		before, repeated := len(r.errs), r.repeated
		n := r.convert(document.Content[0], 1)
		if n != nil && n.Kind != Null {
			n.Damaged = slices.ContainsFunc(r.errs[before:], func(e Error) bool { return e.About == nil })
			n.Repeated = int32(r.repeated - repeated)
			documents = append(documents, n)
		}
		if r.stopped {
			return documents, r.errs
		}
	}
}

var version12 = regexp.MustCompile(`(?m)^(%YAML[ \t]+1\.)2\b`)

// AcceptVersion12 replaces the directive of YAML 1.2, which the library refuses, by that of 1.1.
// The version changes no result: what the two read differently is a doubt.
func AcceptVersion12(content []byte) []byte {
	if !bytes.Contains(content, []byte("%YAML")) {
		return content
	}

	return version12.ReplaceAll(content, []byte("${1}1"))
}

// checkText refuses binary and large files.
func checkText(content []byte) *Error {
	if len(content) > MaxFileSize {
		return &Error{Message: fmt.Sprintf("the file has %d bytes; at most %d (1 MiB) are read, so split it", len(content), MaxFileSize)}
	}
	line, column := 1, 1
	for i := 0; i < len(content); {
		r, size := utf8.DecodeRune(content[i:])
		switch {
		case r == utf8.RuneError && size == 1:
			return new(errorAt(Position{line, column, 1}, notUTF8))
		case r == 0: // as in UTF-16 without a byte order mark
			return new(errorAt(Position{line, column, 1}, "null byte; save the file as UTF-8"))
		case r < ' ' && r != '\n' && r != '\t' && r != '\r', r == 0x7f:
			return new(errorAt(Position{line, column, 1}, fmt.Sprintf("control character %#02x", r)))
		case r == '\r' && (i+1 == len(content) || content[i+1] != '\n'), r == 0x85, r == 0x2028, r == 0x2029:
			return new(errorAt(Position{line, column, 1}, fmt.Sprintf("character %U is a line break for some YAML parsers only", r)))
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
func explainSyntax(content []byte, err error) Error {
	var load *yaml.LoadError
	if !errors.As(err, &load) {
		return errorAt(Position{}, err.Error())
	}
	at := Position{load.Mark.Line, max(load.Mark.Column, 1), 1}
	if last := lastText(content); at.Line > last.Line {
		// The start of an unfinished value helps more than the end of the file.
		at = last
		if context := load.ContextMark; context.Line > 0 && context.Line <= last.Line {
			at = Position{context.Line, max(context.Column, 1), 1}
		}
	}
	if at.Line > 0 {
		text := LineOf(content, at.Line)
		if bytes.HasPrefix(text, []byte("%YAML")) && strings.Contains(load.Message, "incompatible") {
			return errorAt(Position{at.Line, 1, len("%YAML")}, "the directive %YAML must have the version 1.1 or 1.2")
		}
		indent := text[:len(text)-len(bytes.TrimLeft(text, " \t"))]
		if tab := bytes.IndexByte(indent, '\t'); tab >= 0 {
			return errorAt(Position{at.Line, tab + 1, 1}, "tab used as indentation; YAML allows spaces only")
		}
	}
	message := load.Message
	if load.ContextMsg != "" {
		message += " " + load.ContextMsg
		if load.ContextMark.Line > 0 && load.ContextMark.Line != at.Line {
			message += fmt.Sprintf(" that starts in line %d", load.ContextMark.Line)
		}
	}
	for line := max(at.Line-1, 1); line <= at.Line; line++ { // the library may notice it one line later
		if bytes.ContainsRune(LineOf(content, line), '\u00a0') {
			message += fmt.Sprintf("; line %d has a no-break space (U+00A0), which is not white space in YAML", line)
			break
		}
	}
	return errorAt(at, message)
}

// lastText returns the place after the last character other than white space.
func lastText(content []byte) Position {
	text := bytes.TrimRight(content, " \t\r\n")
	line := bytes.LastIndexByte(text, '\n') + 1
	return Position{1 + bytes.Count(text, []byte("\n")), 1 + utf8.RuneCount(text[line:]), 1}
}

// yamlReader converts the nodes of the YAML library and collects errors.
type yamlReader struct {
	aliases  int  // those that lead to the current node
	repeated int  // the values that aliases have added
	bytes    int  // of scalars that may still follow
	stopped  bool // a limit is exceeded: the rest of the file is ignored
	errs     []Error
}

func (r *yamlReader) refuse(n *yaml.Node, format string, args ...any) {
	r.errs = append(r.errs, errorAt(Position{n.Line, n.Column, max(1, ScalarWidth(n))}, fmt.Sprintf(format, args...)))
}

func (r *yamlReader) refuseTag(n *yaml.Node, tag string) {
	r.refuse(n, "tag %s is not supported", tag)
	r.errs[len(r.errs)-1].IsTag = true
}

// doubt records a value whose meaning depends on the parser. It returns a placeholder, which Prune removes.
func (r *yamlReader) doubt(n *yaml.Node, format string, args ...any) *Node {
	placeholder := &Node{Doubtful: true, Text: n.Value, Line: n.Line, Column: n.Column, width: ScalarWidth(n)}
	r.refuse(n, format, args...)
	r.errs[len(r.errs)-1].About = placeholder

	return placeholder
}

// stop refuses a node and everything after it.
func (r *yamlReader) stop(n *yaml.Node, format string, args ...any) {
	r.refuse(n, format, args...)
	r.stopped = true
}

// convert returns nil if the node is refused.
func (r *yamlReader) convert(n *yaml.Node, depth int) *Node {
	if r.stopped {
		return nil
	}
	if r.aliases > 0 {
		r.repeated++
	}
	r.bytes -= len(n.Value)
	switch {
	case depth > maxDepth:
		r.stop(n, "nested deeper than %d levels", maxDepth)
		return nil
	case r.repeated > maxRepeated:
		r.stop(n, "aliases repeat more than %d values; write the values out, or split the file", maxRepeated)
		return nil
	case r.bytes < 0:
		r.stop(n, "more than %d bytes of text, aliases followed; split the file", maxValues)
		return nil
	}
	out := &Node{Line: n.Line, Column: n.Column, width: 1}
	switch n.Kind {
	case yaml.AliasNode:
		return r.convertAlias(n, depth+1)
	case yaml.SequenceNode:
		out.Kind = Sequence
		for _, item := range n.Content {
			if c := r.convert(item, depth+1); c != nil {
				out.Items = append(out.Items, c)
			}
		}
	case yaml.MappingNode:
		out.Kind = Mapping
		r.convertMapping(n, out, depth)
	default:
		return r.convertScalar(n, out)
	}
	if tag := n.ShortTag(); tag != "!!map" && tag != "!!seq" {
		r.refuseTag(n, tag)
	}
	return out
}

// convertAlias converts the node that an alias names, and counts its values as repeated.
func (r *yamlReader) convertAlias(n *yaml.Node, depth int) *Node {
	r.aliases++
	out := r.convert(n.Alias, depth)
	r.aliases--

	return out
}

func (r *yamlReader) convertMapping(n *yaml.Node, out *Node, depth int) {
	seen := make(map[string]int, len(n.Content)/2) // indices in out
	var merged []int                               // indices of merge keys
	out.Keys, out.Items = slices.Grow(out.Keys, len(n.Content)/2), slices.Grow(out.Items, len(n.Content)/2)
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		if key.Kind == yaml.AliasNode {
			key = key.Alias
		}
		if key.Tag == "!!merge" {
			merged = append(merged, i)
			continue
		}
		k := r.convert(n.Content[i], depth+1)
		v := r.convertField(k, n.Content[i+1], depth+1)
		if k == nil || v == nil {
			continue
		}
		if k.Kind != String && !k.Doubtful {
			k = r.doubt(n.Content[i], "a field's name must be a string, but this is %s; put it in quotes", k.Kind)
		}
		if first, ok := seen[k.Text]; ok {
			k = r.doubt(n.Content[i], "duplicate field %q (first defined on line %d)", k.Text, out.Keys[first].Line)
		} else {
			seen[k.Text] = len(out.Keys)
		}
		out.Keys, out.Items = append(out.Keys, k), append(out.Items, v)
	}
	for _, i := range merged {
		r.merge(YamlField{n.Content[i], n.Content[i+1]}, out, seen, depth)
	}
}

// convertField converts the value of a field. key may be nil. The mode off of networkPolicy needs no
// quotes: people write it when policies have cut something off, and that revision must not be rejected.
func (r *yamlReader) convertField(key *Node, value *yaml.Node, depth int) *Node {
	if key != nil && key.Text == "networkPolicy" && value.Kind == yaml.ScalarNode && value.Value == "off" {
		return &Node{Kind: String, Text: value.Value, Line: value.Line, Column: value.Column, width: ScalarWidth(value)}
	}

	return r.convert(value, depth)
}

// YamlField is a field of a map.
type YamlField struct{ Key, Value *yaml.Node }

// merge adds the missing fields from the value of a merge key (<<), which is a map or a list of maps.
// That is the rule of YAML. kubectl also overwrites the fields that come before the key.
func (r *yamlReader) merge(m YamlField, out *Node, seen map[string]int, depth int) {
	source := r.convert(m.Value, depth+1)
	if source == nil {
		return
	}

	maps := []*Node{source}
	if source.Kind == Sequence {
		maps = source.Items
	}

	before := len(out.Keys)
	for _, from := range maps {
		if from.Kind != Mapping {
			r.refuse(m.Value, "a merge key (<<) requires a map or a list of maps, but this is %s", from.Kind)
			continue
		}

		for i, k := range from.Keys {
			switch j, exists := seen[k.Text]; {
			case !exists:
				seen[k.Text] = len(out.Keys)
				out.Keys, out.Items = append(out.Keys, k), append(out.Items, from.Items[i])
			case j < before && isBefore(out.Keys[j], m.Key) && !isSameScalar(out.Items[j], from.Items[i]):
				r.refuse(m.Key, "kubectl lets this merge key (<<) replace the earlier field %q, but YAML and Poplin do not; "+
					"write one merge key, at the start of the map", k.Text)
				r.errs[len(r.errs)-1].Severity = schema.Warning
				r.errs[len(r.errs)-1].About = out
			}
		}
	}
}

func isSameScalar(a, b *Node) bool {
	return a.Kind == b.Kind && a.Kind < Sequence && a.Text == b.Text
}

func isBefore(a *Node, b *yaml.Node) bool {
	return a.Line < b.Line || a.Line == b.Line && a.Column < b.Column
}

// LineOf returns a line of the content, counted from 1, without its end.
func LineOf(content []byte, line int) []byte {
	for ; line > 1; line-- {
		_, content, _ = bytes.Cut(content, []byte("\n"))
	}
	content, _, _ = bytes.Cut(content, []byte("\n"))
	return bytes.TrimSuffix(content, []byte("\r"))
}

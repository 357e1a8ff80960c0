package scaffold

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema/text"
)

// This file edits YAML as text, so that comments, empty lines and the style of all other values stay.

func parseYAML(content []byte) (documents []*yaml.Node, err error) {
	for decoder := yaml.NewDecoder(bytes.NewReader(content)); ; {
		document := new(yaml.Node)
		if err := decoder.Decode(document); errors.Is(err, io.EOF) {
			return documents, nil
		} else if err != nil {
			return nil, err
		}
		documents = append(documents, document.Content...)
	}
}

// properties matches the anchor and the tag at the start of a node.
var properties = text.Pattern(`^([&!]\S*\s+)*`)

// offsetOf returns where the value of a node starts.
func offsetOf(content []byte, n *yaml.Node) int {
	rest := bytes.TrimPrefix(content, []byte("\ufeff"))
	for range n.Line - 1 {
		_, rest, _ = bytes.Cut(rest, []byte("\n"))
	}
	for range n.Column - 1 {
		_, size := utf8.DecodeRune(rest)
		rest = rest[size:]
	}
	return len(content) - len(rest) + len(properties().Find(rest))
}

var quoted = text.Pattern(`^(?s:"(?:\\.|[^"\\])*"|'(?:''|[^'])*')`)

// replaceScalar gives a scalar another value. The caller must check the result.
func replaceScalar(content []byte, n *yaml.Node, value string) []byte {
	start := offsetOf(content, n)
	end := start + len(quoted().Find(content[start:]))
	if end > start {
		return slices.Concat(content[:start], []byte(strconv.Quote(value)), content[end:])
	}

	isBlock := n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0
	if isBlock {
		end += bytes.IndexByte(content[start:], '\n') + 1
	}

	// Without quotes, the file has each word of the value as it is. A block stays one if it can keep its spaces.
	before, after := strings.Fields(n.Value), strings.Fields(value)
	block := slices.Clone(content[start:end])
	for i, word := range before {
		gap := bytes.Index(content[end:], []byte(word))
		if gap < 0 {
			return content
		}

		if i < len(after) {
			block = append(append(block, content[end:end+gap]...), after[i]...)
		}
		end += gap + len(word)
	}

	if !isBlock || !slices.Equal(word().Split(n.Value, -1), word().Split(value, -1)) {
		block = []byte(strconv.Quote(value))
	}
	return slices.Concat(content[:start], block, content[end:])
}

var word = text.Pattern(`\S+`)

// prependToList adds an entry in flow style to the list below some keys, in the document whose first key is in a line.
// It creates the keys that are missing. ok is false if the file has a form that needs a person, such as an anchor.
func prependToList(content []byte, line int, keys []string, entry string) (edited []byte, ok bool) {
	documents, _ := parseYAML(content) // the parser has accepted it
	i := slices.IndexFunc(documents, func(n *yaml.Node) bool { return len(n.Content) > 0 && n.Content[0].Line == line })
	if i < 0 {
		return nil, false
	}

	parent := documents[i]
	for ; len(keys) > 0 && parent.Anchor == "" && valueOf(parent, keys[0]) != nil; keys = keys[1:] {
		parent = valueOf(parent, keys[0])
	}
	if parent.Anchor != "" || valueOf(parent, "<<") != nil {
		return nil, false
	}

	inFlow, inBlock := entry, "- "+entry
	if len(keys) > 0 {
		inFlow = strings.Join(keys, ": {") + ": [" + entry + "]" + strings.Repeat("}", len(keys)-1)
		inBlock = inFlow
	}

	at := offsetOf(content, parent)
	added := inBlock + newlineOf(content) + strings.Repeat(" ", parent.Column-1)
	if parent.Style&yaml.FlowStyle != 0 {
		at++
		added = inFlow + strings.Repeat(", ", min(len(parent.Content), 1))
	}
	edited = slices.Concat(content[:at], []byte(added), content[at:])

	// The same change of the nodes tells what the text must mean.
	expected, _ := parseYAML([]byte(inBlock))
	parent.Content = append(expected[0].Content, parent.Content...)
	after, err := parseYAML(edited)
	return edited, err == nil && parent.Kind == expected[0].Kind && slices.EqualFunc(documents, after, haveSameValue)
}

func haveSameValue(a, b *yaml.Node) bool {
	var x, y any
	return a.Decode(&x) == nil && b.Decode(&y) == nil && reflect.DeepEqual(x, y)
}

// valueOf returns the value of a key in a mapping, or nil.
func valueOf(mapping *yaml.Node, key string) *yaml.Node {
	for pair := range slices.Chunk(mapping.Content, 2) {
		if mapping.Kind == yaml.MappingNode && pair[0].Value == key {
			return pair[1]
		}
	}
	return nil
}

func newlineOf(content []byte) string {
	if bytes.Contains(content, []byte("\r\n")) {
		return "\r\n"
	}
	return "\n"
}

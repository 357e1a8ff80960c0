package parser

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// nodeKind is the kind of a value in a document.
type nodeKind uint8

const (
	kindNull nodeKind = iota
	kindBool
	kindInt
	kindFloat
	kindString
	kindSequence
	kindMapping
)

// String returns the words for messages.
func (k nodeKind) String() string {
	return [...]string{"nothing", "a boolean", "a whole number", "a number", "a string", "a list", "a map"}[k]
}

// node is a value in a document with its place. Aliases are resolved, keys
// are strings and distinct.
type node struct {
	kind nodeKind
	// damaged documents are incomplete because of syntax errors.
	damaged bool
	// doubtful nodes are placeholders until settleDoubts removes them.
	doubtful bool
	text     string // of a scalar: the value of a string, else the source text
	line     int    // from 1
	column   int    // from 1, in characters
	width    int    // characters on its first line
	keys     []*node
	items    []*node        // values of keys, or elements
	fields   map[string]int // index of keys by name, made by field for large maps
}

// get returns the value of a field; nil if it is missing or null. n may be nil.
func (n *node) get(name string) *node {
	if i := n.field(name); i >= 0 && n.items[i].kind != kindNull {
		return n.items[i]
	}
	return nil
}

// entries yields the fields of a map. As in Kubernetes, a field that is null is
// absent. Validation and conversion read maps only through entries and get, so
// that they see the same data.
func (n *node) entries(yield func(name string, value *node) bool) {
	for i, key := range n.keys {
		if n.items[i].kind != kindNull && !yield(key.text, n.items[i]) {
			return
		}
	}
}

// hasOnly reports whether a map has no fields but the named ones.
func (n *node) hasOnly(names ...string) bool {
	for name := range n.entries {
		if !slices.Contains(names, name) {
			return false
		}
	}
	return true
}

// key returns the node of a field's name, or nil.
func (n *node) key(name string) *node {
	if i := n.field(name); i >= 0 {
		return n.keys[i]
	}
	return nil
}

// field returns the index of a field, or -1. Large maps have an index, because
// every key can be wrong and be looked up for a message.
func (n *node) field(name string) int {
	if n == nil || n.kind != kindMapping {
		return -1
	}
	if len(n.keys) < 32 {
		return slices.IndexFunc(n.keys, func(k *node) bool { return k.text == name })
	}
	if n.fields == nil {
		n.fields = make(map[string]int, len(n.keys))
		for i, k := range n.keys {
			n.fields[k.text] = i
		}
	}
	if i, ok := n.fields[name]; ok {
		return i
	}
	return -1
}

// child returns a field of a map, or an element of a list.
func (n *node) child(step string) *node {
	if n == nil || n.kind != kindSequence {
		return n.get(step)
	}
	i, err := strconv.Atoi(step)
	if err != nil || i < 0 || i >= len(n.items) {
		return nil
	}
	return n.items[i]
}

// string returns the text of a scalar field, or "".
func (n *node) string(name string) string {
	v := n.get(name)
	if v == nil || v.kind == kindSequence || v.kind == kindMapping {
		return ""
	}
	return v.text
}

// strings returns a field that maps strings to strings, or nil.
func (n *node) strings(name string) map[string]string {
	v := n.get(name)
	if v == nil || v.kind != kindMapping {
		return nil
	}
	out := make(map[string]string, len(v.keys))
	for key, value := range v.entries {
		out[key] = value.text
	}
	return out
}

// list returns the elements of a field, or nil. The schema has checked that it is a
// list.
func (n *node) list(name string) []*node {
	if v := n.get(name); v != nil {
		return v.items
	}
	return nil
}

// texts returns the elements of a field that is a list of strings.
func (n *node) texts(name string) []string {
	var out []string
	for _, item := range n.list(name) {
		out = append(out, item.text)
	}
	return out
}

// int returns an integer field, or fallback if it is missing.
func (n *node) int(name string, fallback int) int {
	v := n.get(name)
	if v == nil {
		return fallback
	}
	if i, err := strconv.ParseInt(v.text, 0, 64); err == nil {
		return int(i)
	}
	return int(min(v.float(), math.MaxInt32)) // 80.0 and 8e1 are integers too
}

// bool returns a boolean field, or fallback if it is missing.
func (n *node) bool(name string, fallback bool) bool {
	if v := n.get(name); v != nil {
		return v.text == "true"
	}
	return fallback
}

// port returns a field with the number or the name of a port.
func (n *node) port(name string) schema.PortRef {
	if v := n.get(name); v != nil && v.kind == kindString {
		return schema.PortRef{Name: v.text}
	}
	return schema.PortRef{Number: uint16(n.int(name, 0))}
}

// at follows a pointer as far as it goes.
func (n *node) at(p pointer) *node {
	for _, step := range p.parts() {
		n = n.child(step)
	}
	return n
}

// position is a place in a file with the characters to underline.
type position struct{ line, column, width int }

func (n *node) position() position { return position{n.line, n.column, max(n.width, 1)} }

// find returns the position of a value: the value itself if it is a scalar,
// else the name of its field. If the value does not exist, it is the position
// of the innermost value around it.
func (n *node) find(p pointer) position {
	where := n.position()
	for _, step := range p.parts() {
		key, value := n.key(step), n.child(step)
		if value == nil {
			if key != nil {
				return key.position()
			}
			return where
		}
		where = value.position()
		if key != nil && (value.kind == kindMapping || value.kind == kindSequence) {
			where = key.position()
		}
		n = value
	}
	return where
}

// json converts the node to the types of encoding/json.
func (n *node) json() any {
	switch n.kind {
	case kindBool:
		return n.text == "true"
	case kindInt:
		if i, err := strconv.ParseInt(n.text, 0, 64); err == nil {
			return i
		}
		return n.float()
	case kindFloat:
		return n.float()
	case kindString:
		return n.text
	case kindSequence:
		list := make([]any, len(n.items))
		for i, item := range n.items {
			list[i] = item.json()
		}
		return list
	case kindMapping:
		object := make(map[string]any, len(n.keys))
		for key, value := range n.entries {
			object[key] = value.json()
		}
		return object
	}
	return nil
}

// float returns the number of a scalar. Numbers out of range become the largest
// finite one, which no field accepts.
func (n *node) float() float64 {
	f, err := strconv.ParseFloat(n.text, 64)
	if err != nil || math.IsInf(f, 0) || math.IsNaN(f) {
		return math.MaxFloat64
	}
	return f
}

// pointer is a JSON pointer (RFC 6901) into a document: "/spec/ports/0".
type pointer string

var (
	pointerEscape   = strings.NewReplacer("~", "~0", "/", "~1")
	pointerUnescape = strings.NewReplacer("~1", "/", "~0", "~")
)

// field returns the pointer to a field of the value.
func (p pointer) field(names ...string) pointer {
	for _, name := range names {
		p += "/" + pointer(pointerEscape.Replace(name))
	}
	return p
}

// item returns the pointer to an element of the value.
func (p pointer) item(i int) pointer { return p + "/" + pointer(strconv.Itoa(i)) }

// parts returns the unescaped steps of the pointer.
func (p pointer) parts() []string {
	if p == "" {
		return nil
	}
	parts := strings.Split(string(p[1:]), "/")
	for i := range parts {
		parts[i] = pointerUnescape.Replace(parts[i])
	}
	return parts
}

// parent returns the pointer without its last step.
func (p pointer) parent() pointer { return p[:strings.LastIndexByte(string(p), '/')] }

// last returns the last step of the pointer, unescaped.
func (p pointer) last() string {
	return pointerUnescape.Replace(string(p[strings.LastIndexByte(string(p), '/')+1:]))
}

// path formats the pointer as spec.ports[0]. The root distinguishes elements of
// lists from fields whose names are digits. It may be nil.
func (p pointer) path(root *node) string {
	var b strings.Builder
	n := root
	for _, part := range p.parts() {
		switch {
		case n != nil && n.kind == kindSequence:
			b.WriteString("[" + part + "]")
		case strings.ContainsAny(part, "./[] "):
			b.WriteString("[" + strconv.Quote(part) + "]")
		default:
			if b.Len() > 0 {
				b.WriteByte('.')
			}
			b.WriteString(part)
		}
		n = n.child(part)
	}
	return b.String()
}

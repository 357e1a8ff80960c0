// Package syntax reads YAML and JSON into values that know their place in the file. It checks no document.
package syntax

import (
	"math"
	"slices"
	"strconv"

	"github.com/poplin-net/poplin/schema"
)

// Kind is the kind of a value in a document.
type Kind uint8

const (
	Null Kind = iota
	Bool
	Int
	Float
	String
	Sequence
	Mapping
)

// String returns the words for messages.
func (k Kind) String() string {
	return [...]string{"nothing", "a boolean", "a whole number", "a number", "a string", "a list", "a map"}[k]
}

// Node is a value in a document with its place. Aliases are resolved, keys
// are strings and distinct.
type Node struct {
	Kind Kind
	// Damaged documents are incomplete because of syntax errors.
	Damaged bool
	// Doubtful nodes are placeholders until Prune removes them.
	Doubtful bool
	// Repeated is how many values of a document come from aliases. Only its root has it.
	Repeated int32
	Text     string // of a scalar: the value of a string, else the source text
	Line     int    // from 1
	Column   int    // from 1, in characters
	width    int    // characters on its first line
	Keys     []*Node
	Items    []*Node        // values of keys, or elements
	fields   map[string]int // index of keys by name, made by field for large maps
}

// Get returns the value of a field; nil if it is missing or null. n may be nil.
func (n *Node) Get(name string) *Node {
	if i := n.Field(name); i >= 0 && n.Items[i].Kind != Null {
		return n.Items[i]
	}
	return nil
}

// Entries yields the fields of a map. As in Kubernetes, a field that is null is
// absent. Validation and conversion read maps only through entries and get, so
// that they see the same data.
func (n *Node) Entries(yield func(name string, value *Node) bool) {
	for i, key := range n.Keys {
		if n.Items[i].Kind != Null && !yield(key.Text, n.Items[i]) {
			return
		}
	}
}

// HasOnly reports whether a map has no fields but the named ones.
func (n *Node) HasOnly(names ...string) bool {
	for name := range n.Entries {
		if !slices.Contains(names, name) {
			return false
		}
	}
	return true
}

// Key returns the node of a field's name, or nil.
func (n *Node) Key(name string) *Node {
	if i := n.Field(name); i >= 0 {
		return n.Keys[i]
	}
	return nil
}

// Field returns the index of a field, or -1. Large maps have an index, because
// every key can be wrong and be looked up for a message.
func (n *Node) Field(name string) int {
	if n == nil || n.Kind != Mapping {
		return -1
	}
	if len(n.Keys) < 32 {
		return slices.IndexFunc(n.Keys, func(k *Node) bool { return k.Text == name })
	}
	if n.fields == nil {
		n.fields = make(map[string]int, len(n.Keys))
		for i, k := range n.Keys {
			n.fields[k.Text] = i
		}
	}
	if i, ok := n.fields[name]; ok {
		return i
	}
	return -1
}

// child returns a field of a map, or an element of a list.
func (n *Node) child(step string) *Node {
	if n == nil || n.Kind != Sequence {
		return n.Get(step)
	}
	i, err := strconv.Atoi(step)
	if err != nil || i < 0 || i >= len(n.Items) {
		return nil
	}
	return n.Items[i]
}

// String returns the text of a scalar field, or "".
func (n *Node) String(name string) string {
	v := n.Get(name)
	if v == nil || v.Kind == Sequence || v.Kind == Mapping {
		return ""
	}
	return v.Text
}

// Strings returns a field that maps strings to strings, or nil.
func (n *Node) Strings(name string) map[string]string {
	v := n.Get(name)
	if v == nil || v.Kind != Mapping {
		return nil
	}
	out := make(map[string]string, len(v.Keys))
	for key, value := range v.Entries {
		out[key] = value.Text
	}
	return out
}

// List returns the elements of a field, or nil. The schema has checked that it is a
// list.
func (n *Node) List(name string) []*Node {
	if v := n.Get(name); v != nil {
		return v.Items
	}
	return nil
}

// Texts returns the elements of a field that is a list of strings.
func (n *Node) Texts(name string) []string {
	var out []string
	for _, item := range n.List(name) {
		out = append(out, item.Text)
	}
	return out
}

// Int returns an integer field, or fallback if it is missing.
func (n *Node) Int(name string, fallback int) int {
	v := n.Get(name)
	if v == nil {
		return fallback
	}
	if i, err := strconv.ParseInt(v.Text, 0, 64); err == nil {
		return int(i)
	}
	return int(min(v.float(), math.MaxInt32)) // 80.0 and 8e1 are integers too
}

// Bool returns a boolean field, or fallback if it is missing.
func (n *Node) Bool(name string, fallback bool) bool {
	if v := n.Get(name); v != nil {
		return v.Text == "true"
	}
	return fallback
}

// Port returns a field with the number or the name of a port.
func (n *Node) Port(name string) schema.PortRef {
	if v := n.Get(name); v != nil && v.Kind == String {
		return schema.PortRef{Name: v.Text}
	}
	return schema.PortRef{Number: uint16(n.Int(name, 0))}
}

// At follows a pointer as far as it goes.
func (n *Node) At(p Pointer) *Node {
	for _, step := range p.Parts() {
		n = n.child(step)
	}
	return n
}

// Position is a place in a file with the characters to underline.
type Position struct{ Line, Column, Width int }

func (n *Node) Position() Position { return Position{n.Line, n.Column, max(n.width, 1)} }

// Find returns the position of a value: the value itself if it is a scalar,
// else the name of its field. If the value does not exist, it is the position
// of the innermost value around it.
func (n *Node) Find(p Pointer) Position {
	where := n.Position()
	for _, step := range p.Parts() {
		key, value := n.Key(step), n.child(step)
		if value == nil {
			if key != nil {
				return key.Position()
			}
			return where
		}
		where = value.Position()
		if key != nil && (value.Kind == Mapping || value.Kind == Sequence) {
			where = key.Position()
		}
		n = value
	}
	return where
}

// JSON converts the node to the types of encoding/json.
func (n *Node) JSON() any {
	switch n.Kind {
	case Bool:
		return n.Text == "true"
	case Int:
		if i, err := strconv.ParseInt(n.Text, 0, 64); err == nil {
			return i
		}
		return n.float()
	case Float:
		return n.float()
	case String:
		return n.Text
	case Sequence:
		list := make([]any, len(n.Items))
		for i, item := range n.Items {
			list[i] = item.JSON()
		}
		return list
	case Mapping:
		object := make(map[string]any, len(n.Keys))
		for key, value := range n.Entries {
			object[key] = value.JSON()
		}
		return object
	}
	return nil
}

// float returns the number of a scalar. Numbers out of range become the largest
// finite one, which no field accepts.
func (n *Node) float() float64 {
	f, err := strconv.ParseFloat(n.Text, 64)
	if err != nil || math.IsInf(f, 0) || math.IsNaN(f) {
		return math.MaxFloat64
	}
	return f
}

// Prune removes the fields and elements with placeholders. It reports whether one was not settled.
func (n *Node) Prune(settled map[*Node]bool) (damaged bool) {
	kept := 0
	for i, item := range n.Items {
		key := item
		if n.Kind == Mapping {
			key = n.Keys[i]
		}

		if item.Prune(settled) || item.Doubtful && !settled[item] || key.Doubtful && !settled[key] {
			damaged = true
		}
		if item.Doubtful || key.Doubtful {
			continue
		}

		n.Items[kept] = item
		if n.Kind == Mapping {
			n.Keys[kept] = key
		}
		kept++
	}

	n.Items = n.Items[:kept]
	n.Keys = n.Keys[:min(kept, len(n.Keys))]
	n.fields = nil

	return damaged
}

// AddText adds a field with a string to a map, at the place of the map.
func (n *Node) AddText(name, value string) {
	text := func(s string) *Node { return &Node{Kind: String, Text: s, Line: n.Line, Column: n.Column} }
	n.Keys = append(slices.Clip(n.Keys), text(name))
	n.Items = append(slices.Clip(n.Items), text(value))
	n.fields = nil
}

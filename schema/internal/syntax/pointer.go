package syntax

import (
	"strconv"
	"strings"
)

// Pointer is a JSON pointer (RFC 6901) into a document: "/spec/ports/0".
type Pointer string

var (
	pointerEscape   = strings.NewReplacer("~", "~0", "/", "~1")
	pointerUnescape = strings.NewReplacer("~1", "/", "~0", "~")
)

// Field returns the pointer to a field of the value.
func (p Pointer) Field(names ...string) Pointer {
	for _, name := range names {
		p += "/" + Pointer(pointerEscape.Replace(name))
	}
	return p
}

// Item returns the pointer to an element of the value.
func (p Pointer) Item(i int) Pointer { return p + "/" + Pointer(strconv.Itoa(i)) }

// Parts returns the unescaped steps of the pointer.
func (p Pointer) Parts() []string {
	if p == "" {
		return nil
	}
	parts := strings.Split(string(p[1:]), "/")
	for i := range parts {
		parts[i] = pointerUnescape.Replace(parts[i])
	}
	return parts
}

// Parent returns the pointer without its last step.
func (p Pointer) Parent() Pointer { return p[:strings.LastIndexByte(string(p), '/')] }

// Last returns the last step of the pointer, unescaped.
func (p Pointer) Last() string {
	return pointerUnescape.Replace(string(p[strings.LastIndexByte(string(p), '/')+1:]))
}

// Path formats the pointer as spec.ports[0]. The root distinguishes elements of
// lists from fields whose names are digits. It may be nil.
func (p Pointer) Path(root *Node) string {
	var b strings.Builder
	n := root
	for _, part := range p.Parts() {
		switch {
		case n != nil && n.Kind == Sequence:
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

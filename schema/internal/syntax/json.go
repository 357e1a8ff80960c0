package syntax

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// ReadJSON parses a file with one JSON value, or several one after another,
// under the limits and with the strictness of readYAML.
func ReadJSON(content []byte) (documents []*Node, errs []Error) {
	if err := checkText(content); err != nil {
		return nil, []Error{*err}
	}
	syntax := json.NewDecoder(bytes.NewReader(content))
	r := jsonReader{
		content: content, tokens: json.NewDecoder(bytes.NewReader(content)), Position: Position{Line: 1, Column: 1},
	}
	r.tokens.UseNumber()
	for !r.stopped {
		// The tokens of a value are read only if its syntax is correct.
		var value json.RawMessage
		if err := syntax.Decode(&value); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return documents, append(r.errs, r.explain(err))
		}
		before := len(r.errs)
		if n := r.value(1); n.Kind != Null {
			n.Damaged = len(r.errs) > before
			documents = append(documents, n)
		}
	}
	return documents, r.errs
}

// IsJSONStream reports whether content starts with a JSON object that another one follows. That is never valid YAML.
func IsJSONStream(content []byte) bool {
	startsObject := func(text []byte) bool { return bytes.HasPrefix(bytes.TrimLeft(text, " \t\r\n"), []byte("{")) }
	if !startsObject(content) {
		return false
	}

	decoder := json.NewDecoder(bytes.NewReader(content))
	return decoder.Decode(new(json.RawMessage)) == nil && startsObject(content[decoder.InputOffset():])
}

// jsonReader converts the tokens of a decoder to nodes.
type jsonReader struct {
	content  []byte
	tokens   *json.Decoder
	Position // of the offset at
	at       int
	stopped  bool // a limit is exceeded: the rest of the file is ignored
	errs     []Error
}

// explain converts a syntax error of the decoder.
func (r *jsonReader) explain(err error) Error {
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		r.moveTo(r.startOfInvalid(syntax))
		return errorAt(Position{r.Line, r.Column, 1}, strings.TrimPrefix(err.Error(), "json: "))
	}
	return errorAt(lastText(r.content), "the file ends inside a JSON value")
}

// startOfInvalid returns the offset of the character or the escape that an error quotes. The error's own offset is the end of it.
func (r *jsonReader) startOfInvalid(err *json.SyntaxError) int {
	read := r.content[:err.Offset]
	if strings.HasPrefix(err.Error(), "invalid escape sequence") {
		return bytes.LastIndexByte(read, '\\')
	}

	_, size := utf8.DecodeLastRune(read)
	return len(read) - size
}

// moveTo counts lines and columns up to an offset.
func (r *jsonReader) moveTo(offset int) {
	for r.at < offset {
		c, size := utf8.DecodeRune(r.content[r.at:])
		r.at += size
		r.Column++
		if c == '\n' {
			r.Line, r.Column = r.Line+1, 1
		}
	}
}

// token reads one token and returns a node with its place.
func (r *jsonReader) token() (json.Token, *Node) {
	start := int(r.tokens.InputOffset())
	start += len(r.content[start:]) - len(bytes.TrimLeft(r.content[start:], " \t\r\n,:"))
	r.moveTo(start)
	token, _ := r.tokens.Token()
	return token, &Node{Line: r.Line, Column: r.Column, width: utf8.RuneCount(r.content[start:r.tokens.InputOffset()])}
}

func (r *jsonReader) value(depth int) *Node {
	token, n := r.token()
	if depth > maxDepth {
		r.stop(n, "nested deeper than %d levels", maxDepth)
	}
	switch v := token.(type) {
	case nil:
		n.Text = "null"
	case bool:
		n.Kind, n.Text = Bool, fmt.Sprint(v)
	case string:
		n.Kind, n.Text = String, v
	case json.Number:
		n.Kind, n.Text = Int, v.String()
		if strings.ContainsAny(n.Text, ".eE") {
			n.Kind = Float
		}
	case json.Delim:
		n.Kind = Mapping
		if v == '[' {
			n.Kind = Sequence
		}
		r.elements(n, depth)
	}
	return n
}

// stop refuses a value and everything after it.
func (r *jsonReader) stop(n *Node, format string, args ...any) {
	r.errs = append(r.errs, errorAt(n.Position(), fmt.Sprintf(format, args...)))
	r.stopped = true
}

// elements reads the elements of a list or the fields of a map.
func (r *jsonReader) elements(n *Node, depth int) {
	seen := map[string]int{}
	for !r.stopped && r.tokens.More() {
		if n.Kind == Sequence {
			n.Items = append(n.Items, r.value(depth+1))
			continue
		}
		name, key := r.token()
		key.Kind, key.Text = String, name.(string)
		value := r.value(depth + 1)
		if first, ok := seen[key.Text]; ok {
			r.errs = append(r.errs, errorAt(key.Position(), fmt.Sprintf("duplicate field %q (first defined on line %d)", key.Text, first)))
			continue
		}
		seen[key.Text] = key.Line
		n.Keys, n.Items = append(n.Keys, key), append(n.Items, value)
	}
	if !r.stopped {
		_, _ = r.tokens.Token() // the closing bracket
	}
}

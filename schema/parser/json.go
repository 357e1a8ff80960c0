package parser

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// readJSON parses a file with one JSON value, or several one after another,
// under the limits and with the strictness of readYAML.
func readJSON(content []byte) (documents []*node, errs []syntaxError) {
	if err := checkText(content); err != nil {
		return nil, []syntaxError{*err}
	}
	syntax := json.NewDecoder(bytes.NewReader(content))
	r := jsonReader{content: content, tokens: json.NewDecoder(bytes.NewReader(content)), position: position{line: 1, column: 1}, budget: maxNodes}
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
		if n := r.value(1); n.kind != kindNull {
			n.damaged = len(r.errs) > before
			documents = append(documents, n)
		}
	}
	return documents, r.errs
}

// isJSONStream reports whether content starts with a JSON object that another one follows. That is never valid YAML.
func isJSONStream(content []byte) bool {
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
	position // of the offset at
	at       int
	budget   int
	stopped  bool // a limit is exceeded: the rest of the file is ignored
	errs     []syntaxError
}

// explain converts a syntax error of the decoder.
func (r *jsonReader) explain(err error) syntaxError {
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		r.moveTo(int(syntax.Offset) - 1)
		return errorAt(position{r.line, r.column, 1}, strings.TrimPrefix(err.Error(), "json: "))
	}
	return errorAt(lastText(r.content), "the file ends inside a JSON value")
}

// moveTo counts lines and columns up to an offset.
func (r *jsonReader) moveTo(offset int) {
	for r.at < offset {
		c, size := utf8.DecodeRune(r.content[r.at:])
		r.at += size
		r.column++
		if c == '\n' {
			r.line, r.column = r.line+1, 1
		}
	}
}

// token reads one token and returns a node with its place.
func (r *jsonReader) token() (json.Token, *node) {
	start := int(r.tokens.InputOffset())
	start += len(r.content[start:]) - len(bytes.TrimLeft(r.content[start:], " \t\r\n,:"))
	r.moveTo(start)
	token, _ := r.tokens.Token()
	return token, &node{line: r.line, column: r.column, width: utf8.RuneCount(r.content[start:r.tokens.InputOffset()])}
}

func (r *jsonReader) value(depth int) *node {
	token, n := r.token()
	r.budget--
	switch {
	case r.budget < 0:
		r.stop(n, "more than %d values", maxNodes)
	case depth > maxDepth:
		r.stop(n, "nested deeper than %d levels", maxDepth)
	}
	switch v := token.(type) {
	case nil:
		n.text = "null"
	case bool:
		n.kind, n.text = kindBool, fmt.Sprint(v)
	case string:
		n.kind, n.text = kindString, v
	case json.Number:
		n.kind, n.text = kindInt, v.String()
		if strings.ContainsAny(n.text, ".eE") {
			n.kind = kindFloat
		}
	case json.Delim:
		n.kind = kindMapping
		if v == '[' {
			n.kind = kindSequence
		}
		r.elements(n, depth)
	}
	return n
}

// stop refuses a value and everything after it.
func (r *jsonReader) stop(n *node, format string, args ...any) {
	r.errs = append(r.errs, errorAt(n.position(), fmt.Sprintf(format, args...)))
	r.stopped = true
}

// elements reads the elements of a list or the fields of a map.
func (r *jsonReader) elements(n *node, depth int) {
	seen := map[string]int{}
	for !r.stopped && r.tokens.More() {
		if n.kind == kindSequence {
			n.items = append(n.items, r.value(depth+1))
			continue
		}
		name, key := r.token()
		key.kind, key.text = kindString, name.(string)
		value := r.value(depth + 1)
		if first, ok := seen[key.text]; ok {
			r.errs = append(r.errs, errorAt(key.position(), fmt.Sprintf("duplicate field %q (first defined on line %d)", key.text, first)))
			continue
		}
		seen[key.text] = key.line
		n.keys, n.items = append(n.keys, key), append(n.items, value)
	}
	if !r.stopped {
		_, _ = r.tokens.Token() // the closing bracket
	}
}

// Package unknown keeps the JSON fields that a Go type does not have, so that a node
// can relay what a newer release has added. It is pure.
package unknown

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"strings"
)

// Fields is a JSON value without the fields that its type has, or "" if nothing
// remains. It keeps the objects and arrays that lead to unknown fields.
type Fields string

// Decode decodes one valid JSON value, and reports whether it has unknown fields.
func Decode[T any](data []byte, value *T) (found bool, err error) {
	strict := json.NewDecoder(bytes.NewReader(data))
	strict.DisallowUnknownFields()
	if strict.Decode(value) == nil {
		return false, nil
	}

	return true, json.Unmarshal(data, value)
}

// Extract returns the fields of data that T does not have, at any depth of structs
// and slices. All fields of T that are not embedded must have a name in their tag.
func Extract[T any](data []byte) Fields {
	return Fields(extract(data, reflect.TypeFor[T]()))
}

func extract(data json.RawMessage, t reflect.Type) json.RawMessage {
	switch t.Kind() {
	case reflect.Pointer:
		return extract(data, t.Elem())
	case reflect.Struct:
		return extractFromObject(data, t)
	case reflect.Slice:
		return extractFromArray(data, t.Elem())
	}
	return nil
}

func extractFromObject(data json.RawMessage, t reflect.Type) json.RawMessage {
	var object map[string]json.RawMessage
	if json.Unmarshal(data, &object) != nil {
		return nil // a struct that is encoded as text, such as an address
	}

	for _, field := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "" || name == "-" {
			continue
		}
		nested := extract(object[name], field.Type)

		// encoding/json ignores case. Another spelling must not be relayed, because it
		// could replace the value that this node has checked.
		maps.DeleteFunc(object, func(key string, _ json.RawMessage) bool { return strings.EqualFold(key, name) })
		if nested != nil {
			object[name] = nested
		}
	}

	if len(object) == 0 {
		return nil
	}
	return encode(object)
}

func extractFromArray(data json.RawMessage, element reflect.Type) json.RawMessage {
	var array []json.RawMessage
	if json.Unmarshal(data, &array) != nil {
		return nil
	}

	found := false
	for i := range array {
		array[i] = extract(array[i], element)
		found = found || array[i] != nil
	}

	if !found {
		return nil
	}
	return encode(array)
}

// AddTo adds the fields to the encoding of the value from which they were extracted.
func (f Fields) AddTo(data json.RawMessage) json.RawMessage {
	if f == "" {
		return data
	}
	if data == nil {
		return json.RawMessage(f)
	}

	var object, fields map[string]json.RawMessage
	if json.Unmarshal(data, &object) == nil && object != nil && json.Unmarshal([]byte(f), &fields) == nil {
		for name, value := range fields {
			object[name] = Fields(value).AddTo(object[name])
		}
		return encode(object)
	}

	var array, elements []json.RawMessage
	if json.Unmarshal(data, &array) == nil && json.Unmarshal([]byte(f), &elements) == nil {
		for i := range min(len(array), len(elements)) {
			array[i] = Fields(elements[i]).AddTo(array[i])
		}
		return encode(array)
	}

	return data
}

func encode[T map[string]json.RawMessage | []json.RawMessage](value T) json.RawMessage {
	data, _ := json.Marshal(value) // never fails: the parts are valid JSON
	return data
}

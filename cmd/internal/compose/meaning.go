package compose

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema/text"
)

// Meaning is like Text, without the known differences between versions of compose: quotes, the order of keys, the base of
// a mode, and create_host_path, whose default has changed and which does not concern an existing container.
// Stored digests cover the result.
func (c *Config) Meaning(keys ...string) string {
	node := clone(lookup(c.tree, keys...))
	if node == nil {
		return ""
	}

	for _, mount := range items(node, "volumes") {
		deleteKeys(child(mount, "bind"), "create_host_path")
		for _, key := range []string{"bind", "volume"} {
			if len(items(mount, key)) == 0 {
				deleteKeys(mount, key)
			}
		}
	}

	useDecimalModes(node)
	return sortedText(node)
}

func sortedText(node *yaml.Node) string {
	var parts []string

	switch {
	case node.Kind == yaml.MappingNode:
		for pair := range slices.Chunk(node.Content, 2) {
			parts = append(parts, sortedText(pair[0])+":"+sortedText(pair[1]))
		}
		slices.Sort(parts)
		return "{" + strings.Join(parts, ",") + "}"
	case node.Kind == yaml.SequenceNode:
		for _, item := range node.Content {
			parts = append(parts, sortedText(item))
		}
		return "[" + strings.Join(parts, ",") + "]"
	case node.Tag == "!!null":
		return "null"
	}
	return strconv.Quote(node.Value)
}

// TextOfV2 is like Text, with the quotes and defaults of Compose 2.26 in place of those of Compose 5.
func (c *Config) TextOfV2(keys ...string) string {
	node := clone(lookup(c.tree, keys...))
	if node == nil {
		return ""
	}

	for _, mount := range items(node, "volumes") {
		if bind := child(mount, "bind"); bind != nil && child(bind, "create_host_path") == nil {
			bind.Style = mount.Style
			bind.Content = append(bind.Content, plain("create_host_path"), plain("true"))
		}
	}

	for text := range descendants(node) {
		if text.Style == yaml.SingleQuotedStyle && ambiguous().MatchString(text.Value) {
			text.Style = yaml.DoubleQuotedStyle
		}
	}

	useDecimalModes(node)
	return (&Config{tree: node}).Text()
}

// ambiguous matches the texts that YAML 1.1 reads as a boolean, or as a number with base 60.
var ambiguous = text.Pattern(`^(?i:y|n|yes|no|on|off|[-+]?\d[\d_]*(:\d\d?)+(\.[\d_]*)?)$`)

func useDecimalModes(service *yaml.Node) {
	for _, file := range slices.Concat(items(service, "secrets"), items(service, "configs")) {
		if mode := child(file, "mode"); mode != nil {
			if number, err := strconv.ParseUint(mode.Value, 0, 32); err == nil {
				*mode = *plain(strconv.FormatUint(number, 10))
			}
		}
	}
}

// WithoutComments returns a text that is the same for compose files that differ only in their comments and indentation.
func WithoutComments(content []byte) string {
	var text strings.Builder

	for decoder := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return text.String()
		case err != nil:
			return string(content)
		}

		for node := range descendants(&document) {
			fmt.Fprintf(&text, "%q %q %q %d\n", node.Tag, node.Anchor, node.Value, len(node.Content))
		}
	}
}

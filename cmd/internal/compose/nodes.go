package compose

import (
	"iter"
	"slices"

	"go.yaml.in/yaml/v4"
)

func plain(text string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: text} }

func scalar(text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: text}
}

// child returns the value of a key in a mapping, or nil.
func child(node *yaml.Node, key string) *yaml.Node {
	if node.Kind != yaml.MappingNode {
		return nil
	}

	for pair := range slices.Chunk(node.Content, 2) {
		if pair[0].Value == key {
			return pair[1]
		}
	}
	return nil
}

// descendants yields a node and all nodes below it, each once. It follows aliases. root may be nil.
func descendants(root *yaml.Node) iter.Seq[*yaml.Node] {
	return func(yield func(*yaml.Node) bool) {
		seen := map[*yaml.Node]bool{nil: true}

		for queue := []*yaml.Node{root}; len(queue) > 0; queue = queue[1:] {
			node := queue[0]
			if seen[node] {
				continue
			}
			if !yield(node) {
				return
			}

			seen[node] = true
			queue = append(append(queue, node.Alias), node.Content...)
		}
	}
}

// lookup returns the node below some keys, or nil. node may be nil.
func lookup(node *yaml.Node, keys ...string) *yaml.Node {
	for _, key := range keys {
		if node != nil {
			node = child(node, key)
		}
	}
	return node
}

// items returns the content of the node below some keys.
func items(node *yaml.Node, keys ...string) []*yaml.Node {
	if node = lookup(node, keys...); node == nil {
		return nil
	}
	return node.Content
}

func hasQuotedKey(mapping *yaml.Node, key string) bool {
	for pair := range slices.Chunk(items(mapping), 2) {
		if pair[0].Value == key {
			return pair[0].Style == yaml.DoubleQuotedStyle
		}
	}
	return false
}

// deleteKeys removes entries of a mapping, which may be nil.
func deleteKeys(mapping *yaml.Node, keys ...string) {
	if mapping == nil {
		return
	}

	var rest []*yaml.Node
	for pair := range slices.Chunk(mapping.Content, 2) {
		if !slices.Contains(keys, pair[0].Value) {
			rest = append(rest, pair...)
		}
	}
	mapping.Content = rest
}

// clone returns a deep copy of a tree without aliases, or nil.
func clone(node *yaml.Node) *yaml.Node {
	if node == nil {
		return nil
	}

	out := *node
	out.Content = nil
	for _, item := range node.Content {
		out.Content = append(out.Content, clone(item))
	}
	return &out
}

package compose

import (
	"cmp"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Origin is a compose file, and the directory to which its paths are relative.
type Origin struct {
	File, Dir string

	variables *Variables // nil if they are unknown
}

// Value is a value in a compose file. Its methods follow aliases and merge keys, and accept values of any type.
// A missing value has the zero node.
type Value struct {
	Origin
	Node *yaml.Node
}

func (o Origin) value(node *yaml.Node) Value {
	if node.Kind == yaml.AliasNode {
		node = node.Alias
	}
	return Value{Origin: o, Node: node}
}

// Expand interpolates a text of the file. If the variables are unknown, it returns the text as it is.
func (o Origin) Expand(text string) string {
	if o.variables == nil {
		return text
	}
	return o.variables.Expand(text)
}

// Text returns a scalar after Expand, or "" for other values.
func (v Value) Text() string { return v.Expand(v.Node.Value) }

// LikelyText is like Text, but replaces unknown variables by their defaults, and PWD by a dot. Of the others it leaves a $.
func (v Value) LikelyText() string {
	unknown := &Variables{values: map[string]string{"PWD": "."}, placeholder: "$"}
	return cmp.Or(v.variables, unknown).Expand(v.Node.Value)
}

// Guess is like Text, but a variable that is not set and has no default stays, as ${NAME}. The variables must be known.
// isCertain is false if the text has a variable that is not set, so that another env file could change it.
func (v Value) Guess() (text string, isCertain bool) {
	known := &Variables{values: v.variables.values, keepsUnset: true}

	var u usage
	text = known.expand(v.Node.Value, &u)

	isSet := func(name string) bool { _, ok := known.values[name]; return ok }
	isCertain = len(u.missing) == 0 && len(u.defaults) == 0
	substitute(v.Node.Value, func(s substitution) string {
		isCertain = isCertain && isSet(s.name) // the usage lacks the condition of ${NAME:+BRANCH}
		return ""
	})
	return text, isCertain
}

// Fields returns the fields of a map.
func (v Value) Fields() map[string]Value {
	var nodes map[string]yaml.Node
	_ = v.Node.Decode(&nodes) // other values have no fields

	fields := map[string]Value{}
	for name, node := range nodes {
		fields[name] = v.value(&node)
	}
	return fields
}

// Field returns a field of a map.
func (v Value) Field(name string) Value {
	if field, ok := v.Fields()[name]; ok {
		return field
	}
	return v.value(new(yaml.Node))
}

// ShortOrField returns a scalar, which is the short syntax, or else the field that it stands for.
func (v Value) ShortOrField(name string) Value {
	if v.Node.Kind == yaml.ScalarNode {
		return v
	}
	return v.Field(name)
}

// Elements returns the elements of a list. Any other value counts as a list of one.
func (v Value) Elements() []Value {
	switch {
	case v.Node.IsZero() || v.Node.ShortTag() == "!!null":
		return nil
	case v.Node.Kind != yaml.SequenceNode:
		return []Value{v}
	}

	var elements []Value
	for _, node := range v.Node.Content {
		elements = append(elements, v.value(node))
	}
	return elements
}

// InlineAssignments returns the variables that the services of a document set in environment and in the args of builds, by line.
func InlineAssignments(document Value) (all []Assignment) {
	for _, service := range document.Field("services").Fields() {
		for _, section := range []Value{service.Field("environment"), service.Field("build").Field("args")} {
			for name, v := range section.Fields() {
				all = append(all, Assignment{Line: v.Node.Line, Name: name, Value: v.Node.Value})
			}

			for _, v := range section.Elements() {
				if name, value, hasValue := strings.Cut(v.Node.Value, "="); hasValue {
					all = append(all, Assignment{Line: v.Node.Line, Name: name, Value: value})
				}
			}
		}
	}

	slices.SortFunc(all, func(a, b Assignment) int { return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Name, b.Name)) })
	return all
}

// IsRelative is false for a URL, a path of the host, and one that starts with a variable of the host.
func IsRelative(name string) bool {
	head, _, _ := strings.Cut(name, "$")
	return head != "" && strings.IndexAny(head, "/~") != 0 && !strings.Contains(head, ":")
}

// path returns the path that a value names. It is absolute, or relative to the project's tree.
func (v Value) path() string {
	switch name := v.Text(); {
	case strings.HasPrefix(name, "~/"):
		return environment["HOME"] + name[1:]
	case path.IsAbs(name):
		return name
	default:
		return path.Join(v.Dir, name)
	}
}

// isInTree reports whether a value names a known path in the project's tree.
func (v Value) isInTree() bool {
	isKnown := v.variables != nil || !strings.Contains(v.Text(), "$")
	return isKnown && IsRelative(v.Text()) && filepath.IsLocal(v.path())
}

// envPaths returns the paths in entries of env_file or label_file.
func envPaths(entries []Value) (paths []string) {
	for _, entry := range entries {
		if file := entry.ShortOrField("path"); file.Text() != "" {
			paths = append(paths, file.path())
		}
	}
	return paths
}

package secrets

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/schema/lists"
)

// mark starts the comment of each line that this package keeps. The other constants may follow it.
const (
	mark       = "# poplin: "
	isKept     = "kept by `poplin secrets`"
	isRepeated = "from your rule below"
	isJoined   = "written from " + listField
)

// listField has the keys of a rule of this package, one in each line, so that each can have a mark. sops skips the field, and reads
// the same keys from age as one text: release 3.10 fails for the whole file if age is a list. In memory, the list is in age.
const listField = "recipients"

// rule is an entry of creation_rules.
type rule struct {
	node *yaml.Node
	settings
}

// settings are the fields of a rule, or of one of its key groups.
type settings struct {
	PathRegex string  `yaml:"path_regex"`
	Age       keyList `yaml:"age"`
	PGP       keyList `yaml:"pgp"`
	// A rule with KeyGroups has no other keys. A group has those in Merge, too.
	KeyGroups []settings `yaml:"key_groups"`
	Merge     []settings `yaml:"merge"`

	Others map[string]yaml.Node `yaml:",inline"`
}

// keyServices are the other fields that decide who can read a file. The remaining ones are for other formats: with the
// encrypted_regex of a rule for Kubernetes, no variable would be encrypted.
var keyServices = []string{"kms", "aws_profile", "gcp_kms", "hckms", "azure_keyvault", "hc_vault_transit_uri"}

// keyList is a list of keys, or a text that separates them by commas.
type keyList []string

// UnmarshalYAML implements yaml.Unmarshaler.
func (l *keyList) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return n.Decode((*[]string)(l))
	}

	*l = lists.Without(lists.Map(strings.Split(n.Value, ","), strings.TrimSpace), []string{""})
	return nil
}

var errKeyGroups = errors.New("its key_groups have a key service or several groups; add a rule without those for these files")

// keys returns the keys that can each decrypt a file, by their fields.
func (s settings) keys() (map[string]keyList, error) {
	if len(s.KeyGroups) > 1 {
		return nil, errKeyGroups
	}

	keys := map[string]keyList{"age": nil, "pgp": nil}
	if len(s.KeyGroups) == 1 {
		return keys, s.KeyGroups[0].addGroup(keys)
	}

	keys["age"] = lists.Map(s.Age, sops.Recipient)
	keys["pgp"] = s.PGP
	for _, name := range keyServices {
		var list keyList
		if node, isSet := s.Others[name]; isSet {
			if err := node.Decode(&list); err != nil {
				return nil, err
			}
		}
		keys[name] = list
	}
	return keys, nil
}

func (s settings) addGroup(keys map[string]keyList) error {
	if len(s.Others) > 0 {
		return errKeyGroups
	}

	keys["age"] = append(keys["age"], lists.Map(s.Age, sops.Recipient)...)
	keys["pgp"] = append(keys["pgp"], s.PGP...)
	for _, merged := range s.Merge {
		if err := merged.addGroup(keys); err != nil {
			return err
		}
	}
	return nil
}

// recipients returns the keys of age, and the number of others. r may be nil.
func (r *rule) recipients() (age []string, others int) {
	if r == nil {
		return nil, 0
	}

	keys, _ := r.keys() // fill reports the error
	age = lists.Union(keys["age"], nil)
	delete(keys, "age")
	delete(keys, "aws_profile")
	return age, len(slices.Concat(slices.Collect(maps.Values(keys))...))
}

func (r *rule) isManaged() bool { return isMarked(lookUp(r.node, "path_regex")) }

func isMarked(n *yaml.Node) bool { return strings.HasPrefix(n.LineComment, mark) }

func marked(value, remark string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value, LineComment: mark + remark}
}

// lookUp returns a value of a map, or an empty node.
func lookUp(mapping *yaml.Node, name string) *yaml.Node {
	for pair := range slices.Chunk(mapping.Content, 2) {
		if mapping.Kind == yaml.MappingNode && pair[0].Value == name {
			return pair[1]
		}
	}
	return new(yaml.Node)
}

// field is like lookUp, but adds a missing value as null.
func field(mapping *yaml.Node, name string) *yaml.Node {
	if lookUp(mapping, name).IsZero() {
		null := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null"}
		mapping.Content = append(mapping.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name}, null)
	}
	return lookUp(mapping, name)
}

// removeField takes a value out of a map.
func removeField(mapping *yaml.Node, name string) {
	for i := 0; i < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == name {
			mapping.Content = slices.Delete(mapping.Content, i, i+2)
			return
		}
	}
}

// join gives a rule of this package the form that it has in the file.
func (r *rule) join() {
	list := *lookUp(r.node, "age")
	if list.Kind == yaml.SequenceNode && len(list.Content) > 0 {
		joined := marked(strings.Join(r.Age, ",\n"), isJoined)
		joined.Style = yaml.LiteralStyle // other styles would break a line in the middle of an SSH key

		*field(r.node, "age") = *joined
		*field(r.node, listField) = list
	}
}

// split is the reverse of join. Release 0.5.0 writes a list in age, and leaves the user's own lines in listField.
func (r *rule) split() {
	list := lookUp(r.node, listField)
	if list.Kind != yaml.SequenceNode {
		return
	}

	switch age := field(r.node, "age"); {
	case age.Kind == yaml.SequenceNode:
		age.Content = append(age.Content, list.Content...)
	case isMarked(age) || age.ShortTag() == "!!null":
		*age = *list
	default: // fill reports the user's own text
		return
	}
	removeField(r.node, listField)
}

// removeMarked takes the keys of this package out of its rule, and reports whether anything of the user is left.
func removeMarked(own *yaml.Node) bool {
	var kept []*yaml.Node
	for pair := range slices.Chunk(own.Content, 2) {
		name, value := pair[0].Value, pair[1]
		value.Content = slices.DeleteFunc(value.Content, isMarked)

		isEmpty := value.Kind == yaml.SequenceNode && len(value.Content) == 0
		if name == "path_regex" || (!isMarked(value) && !isEmpty) {
			kept = append(kept, pair...)
		}
	}

	own.Content = kept
	return len(kept) > 2
}

// fill writes the rule of a scope.
func fill(own *yaml.Node, s scope, ours []recipient) error {
	removeMarked(own)
	*field(own, "path_regex") = *marked(s.pattern, isKept)

	var byHand settings
	if err := own.Decode(&byHand); err != nil {
		return err
	}

	age := field(own, "age")
	if age.ShortTag() == "!!null" {
		*age = yaml.Node{Kind: yaml.SequenceNode}
	}
	if age.Kind != yaml.SequenceNode || len(byHand.KeyGroups) > 0 {
		return fmt.Errorf("the rule %s must have your own keys as a list in %s, and no key_groups", s.pattern, listField)
	}

	repeated, err := repeatKeys(own, s.base)
	if err != nil {
		return err
	}

	// The user's own entry of a key counts, because it stays when an author or a node leaves.
	age.Style = 0
	present := lists.Map(byHand.Age, sops.Recipient)
	for _, r := range append(ours, repeated...) {
		if !slices.Contains(present, r.key) {
			present = append(present, r.key)
			age.Content = append(age.Content, marked(r.key, r.title))
		}
	}
	return nil
}

// repeatKeys copies the keys of the user's rule, which may be nil. It returns those of age instead.
func repeatKeys(own *yaml.Node, base *rule) (age []recipient, err error) {
	if base == nil {
		return nil, nil
	}

	keys, err := base.keys()
	if err != nil {
		return nil, fmt.Errorf("the rule in line %d matches files of a Project, but %w", base.node.Line, err)
	}

	for _, name := range slices.Sorted(maps.Keys(keys)) {
		if len(keys[name]) > 0 && lookUp(own, name).IsZero() {
			*field(own, name) = *marked(strings.Join(keys[name], ","), isRepeated)
		}
	}
	return lists.Map(keys["age"], func(key string) recipient { return recipient{isRepeated, key} }), nil
}

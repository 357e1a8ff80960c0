package secrets

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/schema/lists"
)

// content returns the file to write. It differs from the source only in the rules of this package, if that is possible: the
// encoder would drop the user's empty lines, and wrap the others anew.
func (c *config) content() ([]byte, error) {
	stored := &config{source: c.source}
	encoded, err := encode(c.document)
	if err := cmp.Or(err, stored.parse(encoded)); err != nil {
		return nil, err
	}

	for _, r := range lists.Filter(stored.rules, (*rule).isManaged) {
		r.join()
	}
	if encoded, err = encode(stored.document); err != nil {
		return nil, err
	}

	spliced := stored.splice()
	if check := new(config); check.parse(spliced) == nil {
		if again, _ := encode(check.document); bytes.Equal(again, encoded) {
			return spliced, nil
		}
	}
	return encoded, nil
}

// splice replaces the lines of the first rules in the source. The result is wrong for unusual YAML.
func (c *config) splice() []byte {
	source := new(config)
	if source.parse(c.source) != nil || len(source.rules) == 0 {
		return nil
	}

	top := source.document.Content[0].Content
	start := top[slices.Index(top, source.list)-1].Line
	end := start
	for _, node := range source.firstRules() {
		end = lastLine(node)
	}

	var own []string
	if first := c.firstRules(); len(first) > 0 {
		encoded, _ := encode(&yaml.Node{Kind: yaml.SequenceNode, Content: first}) // content has encoded them before
		for line := range strings.Lines(string(encoded)) {
			own = append(own, strings.Repeat(" ", source.list.Column-1)+line)
		}
	}

	lines := strings.SplitAfter(string(c.source), "\n")
	return []byte(strings.Join(slices.Replace(lines, min(start, len(lines)), min(end, len(lines)), own...), ""))
}

// firstRules returns those before the first one of the user.
func (c *config) firstRules() (nodes []*yaml.Node) {
	for _, r := range c.rules {
		if !r.isManaged() {
			break
		}
		nodes = append(nodes, r.node)
	}
	return nodes
}

func lastLine(n *yaml.Node) int {
	if len(n.Content) == 0 {
		return n.Line
	}
	return lastLine(n.Content[len(n.Content)-1])
}

func encode(n *yaml.Node) ([]byte, error) {
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)

	if err := encoder.Encode(n); err != nil {
		return nil, err
	}

	err := encoder.Close()
	return out.Bytes(), err
}

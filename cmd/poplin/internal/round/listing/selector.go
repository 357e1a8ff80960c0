package listing

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// Keys and values have the characters of Kubernetes, and : @ + / in addition, because container
// engines do not restrict labels.
const (
	keyPattern   = `([\w./:@+-]+)`
	valuePattern = `[\w./:@+-]*`
	listPattern  = `\s*` + valuePattern + `\s*(?:,\s*` + valuePattern + `\s*)*`
)

var (
	existsSyntax   = regexp.MustCompile(`^(!?)\s*` + keyPattern + `$`)
	equalitySyntax = regexp.MustCompile(`^` + keyPattern + `\s*(==|=|!=)\s*(` + valuePattern + `)$`)
	setSyntax      = regexp.MustCompile(`^` + keyPattern + `\s+(in|notin)\s*\((` + listPattern + `)\)$`)
)

// ParseSelector parses a label selector in the syntax of `kubectl get -l`. The error is an *api.QueryError.
func ParseSelector(text string) (schema.LabelSelector, error) {
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}

	var out schema.LabelSelector
	for _, part := range splitRequirements(text) {
		r, err := parseRequirement(strings.TrimSpace(part))
		if err != nil {
			return nil, &api.QueryError{Message: fmt.Sprintf("invalid label selector %.200q: %v", text, err)}
		}
		out = append(out, r)
	}
	return out, nil
}

// splitRequirements splits a selector at the commas outside of parentheses.
func splitRequirements(text string) []string {
	var out []string
	start, inSet := 0, false
	for i, c := range text {
		switch {
		case c == '(' || c == ')':
			inSet = c == '('
		case c == ',' && !inSet:
			out = append(out, text[start:i])
			start = i + 1
		}
	}
	return append(out, text[start:])
}

func parseRequirement(text string) (schema.LabelRequirement, error) {
	operators := map[string]schema.LabelOperator{
		"": schema.LabelExists, "!": schema.LabelDoesNotExist,
		"=": schema.LabelIn, "==": schema.LabelIn, "in": schema.LabelIn, "!=": schema.LabelNotIn, "notin": schema.LabelNotIn,
	}

	if m := existsSyntax.FindStringSubmatch(text); m != nil {
		return schema.LabelRequirement{Key: m[2], Operator: operators[m[1]]}, nil
	}

	for _, syntax := range []*regexp.Regexp{equalitySyntax, setSyntax} {
		if m := syntax.FindStringSubmatch(text); m != nil {
			values := strings.Split(m[3], ",")
			for i := range values {
				values[i] = strings.TrimSpace(values[i])
			}
			return schema.LabelRequirement{Key: m[1], Operator: operators[m[2]], Values: values}, nil
		}
	}

	switch {
	case text == "":
		return schema.LabelRequirement{}, errors.New("a comma needs a requirement on both sides")
	case strings.Count(text, "(") != strings.Count(text, ")"):
		return schema.LabelRequirement{}, fmt.Errorf("unbalanced parentheses in %.200q", text)
	}
	return schema.LabelRequirement{}, fmt.Errorf("%.200q is not KEY=VALUE, KEY!=VALUE, KEY, !KEY, KEY in (A,B) or KEY notin (A,B)", text)
}

// labels is what this node knows about the labels of a pod.
type labels struct {
	node    string // the value of schema.NodeLabel, whatever the others say
	clear   map[string]string
	digests record.LabelDigests
	// complete says that the pod has no label that is in neither of them.
	complete bool
}

// selection is the result of a selector.
type selection int

const (
	fails selection = iota
	undecided
	matches
)

// requirement is a part of a selector with the digests of its key and its values.
type requirement struct {
	schema.LabelRequirement
	key    string
	values []record.LabelDigests
}

type matcher []requirement

func newMatcher(selector schema.LabelSelector) matcher {
	var out matcher
	for _, r := range selector {
		digested := requirement{LabelRequirement: r, key: record.DigestLabel(r.Key, "").Key()}
		for _, value := range r.Values {
			digested.values = append(digested.values, record.DigestLabel(r.Key, value))
		}
		out = append(out, digested)
	}
	return out
}

func (m matcher) judge(l labels) selection {
	out := matches
	for _, r := range m {
		out = min(out, r.judge(l))
	}
	return out
}

func (r requirement) judge(l labels) selection {
	value, exists := r.lookUp(l)
	switch {
	case !exists && !l.complete, value == schema.UnknownValue && len(r.Values) > 0:
		return undecided
	case r.Meets(value, exists):
		return matches
	}
	return fails
}

// lookUp returns the value of the requirement's label. A digest reveals only the values that the
// requirement names.
func (r requirement) lookUp(l labels) (value string, exists bool) {
	if r.Key == schema.NodeLabel {
		return l.node, true
	}

	value, exists = l.clear[r.Key]
	if exists && value != policy.OtherValue {
		return value, true
	}

	for digest := range l.digests.All() {
		if digest.Key() != r.key {
			continue
		}
		if i := slices.Index(r.values, digest); i >= 0 {
			return r.Values[i], true
		}
		return policy.OtherValue, true
	}

	if exists && !l.complete {
		return schema.UnknownValue, true
	}
	return value, exists
}

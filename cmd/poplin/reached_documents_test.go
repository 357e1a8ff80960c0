//go:build linux

package main

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// choicePattern matches a choice in testdata/reached.yaml: that of a document to exist, or a list of alternatives.
var choicePattern = regexp.MustCompile(`(?m)^--- #(optional|absent)?$|<([^<>]*\|[^<>]*)>`)

// documentChoice is a place where the documents can vary.
type documentChoice struct {
	line         int
	alternatives []string
	// beginsDocument says that the alternatives are "present" and "absent".
	beginsDocument bool
	// text follows the choice, up to the next one.
	text string
}

// variedDocuments are documents with choices.
type variedDocuments struct {
	choices []documentChoice
	// chosen has the index of the alternative for each choice that is not at its first one.
	chosen map[int]int
}

func newVariedDocuments(template string) *variedDocuments {
	d := &variedDocuments{chosen: map[int]int{}}
	first := strings.Index(template, "\n--- #")
	matches := slices.DeleteFunc(choicePattern.FindAllStringIndex(template, -1), func(m []int) bool { return m[0] < first })

	for i, m := range matches {
		end := len(template)
		if i+1 < len(matches) {
			end = matches[i+1][0]
		}

		c := documentChoice{line: strings.Count(template[:m[0]], "\n") + 1, text: template[m[1]:end], beginsDocument: true}
		switch mark := template[m[0]:m[1]]; mark {
		case "--- #":
			c.alternatives = []string{"present"}
		case "--- #optional":
			c.alternatives = []string{"present", "absent"}
		case "--- #absent":
			c.alternatives = []string{"absent", "present"}
		default:
			c.alternatives, c.beginsDocument = strings.Split(mark[1:len(mark)-1], "|"), false
		}
		d.choices = append(d.choices, c)
	}
	return d
}

// String returns the documents with the chosen alternatives.
func (d *variedDocuments) String() string {
	var out strings.Builder
	isPresent := false

	for i, c := range d.choices {
		alternative := c.alternatives[d.chosen[i]]
		if c.beginsDocument {
			isPresent, alternative = alternative == "present", "---"
		}
		if isPresent {
			out.WriteString(alternative + c.text)
		}
	}
	return out.String()
}

// parse returns a nil Config if the documents are invalid.
func (d *variedDocuments) parse() (*schema.Config, schema.Diagnostics) {
	return parser.New().Parse([]schema.File{{Path: "all.yaml", Content: []byte(d.String())}})
}

// change chooses another alternative at one place, so that the documents differ and stay valid. It describes the change.
//
// Many alternatives break something. So the more of them are chosen, the more often a change undoes one. Otherwise few
// connections would be left that a change could end.
func (d *variedDocuments) change(random *rand.Rand) string {
	const damping = 50
	before := d.String()

	for {
		i := random.IntN(len(d.choices))
		next := random.IntN(len(d.choices[i].alternatives))
		if random.IntN(len(d.chosen)+damping) < len(d.chosen)/2 {
			i, next = slices.Sorted(maps.Keys(d.chosen))[random.IntN(len(d.chosen))], 0
		}

		former := d.chosen[i]
		d.choose(i, next)
		if d.String() != before {
			if config, _ := d.parse(); config != nil {
				c := d.choices[i]
				return fmt.Sprintf("line %d: %s → %s", c.line, cmp.Or(c.alternatives[former], "nothing"), cmp.Or(c.alternatives[next], "nothing"))
			}
		}
		d.choose(i, former)
	}
}

func (d *variedDocuments) choose(choice, alternative int) {
	if d.chosen[choice] = alternative; alternative == 0 {
		delete(d.chosen, choice)
	}
}

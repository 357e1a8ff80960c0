package parser

import (
	"bytes"
	"regexp"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// formerlyForeign are the lists that a saved revision may have with any content, because they were once ignored.
// An error in them drops the list, and does not refuse the tree.
var formerlyForeign = []string{"ServiceList", "PodList"}

// reconsiderLists returns the result for a tree without the lists that ignoreKinds names,
// or that make it invalid. c is the result with all lists.
func (p *Parser) reconsiderLists(c *checker) *checker {
	named := slices.DeleteFunc(slices.Clone(formerlyForeign), func(kind string) bool { return !c.files.silent[kind] })
	if len(named) == 0 && !c.hasErrors() {
		return c
	}

	var withLists []string
	for _, f := range p.parsed {
		if f.mentionsLists() {
			withLists = append(withLists, f.path)
		}
	}
	if len(withLists) == 0 {
		return c
	}

	if len(named) > 0 {
		c = p.checkWithout(named, nil)
	}
	if !c.hasErrors() {
		return c
	}

	// As few lists as possible are dropped. A conflict is reported at one document, and names the other.
	located, involved := filesOfErrors(c.diagnostics)
	among := func(files map[string]bool) []string {
		return slices.DeleteFunc(slices.Clone(withLists), func(path string) bool { return !files[path] })
	}
	for _, paths := range slices.CompactFunc([][]string{among(located), among(involved), withLists}, slices.Equal) {
		if len(paths) == 0 {
			continue
		}

		if without := p.checkWithout(named, paths); !without.hasErrors() {
			warnings := asListWarnings(c.diagnostics)
			without.diagnostics = append(without.diagnostics, warnings...)
			for _, d := range warnings {
				without.config.ListErrors = append(without.config.ListErrors, d.WithoutSeverity())
			}
			slices.Sort(without.config.ListErrors) // some rules iterate over maps
			return without
		}
	}

	return c
}

// namedPlace matches the file of a schema.Place in a message.
var namedPlace = regexp.MustCompile(` at (.+?):[0-9]+`)

// filesOfErrors returns the files that have errors, and these together with the files that the errors name.
func filesOfErrors(diagnostics schema.Diagnostics) (located, involved map[string]bool) {
	located, involved = map[string]bool{}, map[string]bool{}
	for _, d := range diagnostics {
		if d.Severity != schema.Error {
			continue
		}

		located[d.File] = true
		involved[d.File] = true
		if match := namedPlace.FindStringSubmatch(d.Message); match != nil {
			involved[match[1]] = true
		}
	}

	return located, involved
}

func (f *parsedFile) mentionsLists() bool {
	content := text.Decode(f.content)
	return slices.ContainsFunc(formerlyForeign, func(kind string) bool { return bytes.Contains(content, []byte(kind)) })
}

// checkWithout checks the tree again, without the lists of some kinds and those of some files. paths is sorted.
func (p *Parser) checkWithout(kinds, paths []string) *checker {
	return p.parseAgain(func(f *parsedFile) kindFilter {
		skipped := kinds
		if _, found := slices.BinarySearch(paths, f.path); found {
			skipped = formerlyForeign
		}
		return kindFilter{barred: f.reads.barred, skipped: slices.Concat(skipped, f.reads.skipped)}
	}).checkAll()
}

// asListWarnings returns the errors among the diagnostics as warnings.
func asListWarnings(diagnostics schema.Diagnostics) schema.Diagnostics {
	var out schema.Diagnostics
	for _, d := range diagnostics {
		if d.Severity == schema.Error {
			d.Severity = schema.Warning
			d.Message += "; until this is corrected, a whole ServiceList or PodList is ignored"
			out = append(out, d)
		}
	}

	return out
}

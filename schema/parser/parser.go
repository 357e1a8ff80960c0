// Package parser parses and checks the documents of a cluster: their syntax
// (YAML or JSON), the JSON Schema, and rules across documents. Diagnostics have
// file, line and column. The package is pure: the caller reads the files.
package parser

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// MaxFileSize is the size above which a file is refused, in bytes.
const MaxFileSize = syntax.MaxFileSize

// DidYouMean returns the second half of a message about an unknown word: "; did
// you mean WORD?" with the most similar known word, or "" if none is similar.
func DidYouMean(word string, known []string) string { return suggest.DidYouMean(word, known) }

// Parser parses and checks trees of documents. It remembers the last tree: a
// file whose content did not change is not parsed again, and its documents are
// the same pointers in the next Config. A list of these without a change is the
// same slice, unless the Cluster changed or there was an error. A Parser is not
// safe for concurrent use.
type Parser struct {
	validator *conform.Validator
	files     []schema.File // of the last tree, sorted by path, without those of Helm charts
	hasCharts bool          // the last tree had Helm charts
	parsed    []*parsedFile // in the same order
	checker   *checker      // of the last tree, if that had no errors
	skipped   []string      // kinds that count as foreign, see ParseSaved
	counts    schema.Counts
	features  features // the files are parsed with the documents of these

	meter       meter // the size of parsed
	wasTooLarge bool  // the last tree exceeded one of treeLimits
}

// New returns a parser without a last tree.
func New() *Parser { return &Parser{validator: conform.Shared()} }

// Counts returns the number of files and documents in the last tree, also if
// it was refused.
func (p *Parser) Counts() schema.Counts { return p.counts }

// Parse parses a tree. The Config is nil if one of the diagnostics is an
// error, other than those of Config.Unsafe. The caller must not change the Config, which shares documents with the
// next one, nor the contents of the files.
func (p *Parser) Parse(files []schema.File) (_ *schema.Config, diagnostics schema.Diagnostics) {
	defer p.rejectOnPanic(&diagnostics)

	c := p.check(files)
	isValid := c.settleUnsafe(c.config)
	diagnostics = c.files.withSources(c.diagnostics)
	c.texts = nil
	if !isValid {
		return nil, diagnostics
	}
	return c.config, diagnostics
}

// internalError is the format of the message about a panic. All nodes read the same
// documents, so a panic must reject them instead of stopping every daemon.
const internalError = "internal error of Poplin, please report it: %v"

// rejectOnPanic must be deferred. It turns a panic into an error of the tree, and
// forgets the last tree, which may be updated in part.
func (p *Parser) rejectOnPanic(diagnostics *schema.Diagnostics) {
	value := recover()
	if value == nil {
		return
	}

	*diagnostics = schema.Diagnostics{{Severity: schema.Error, Message: diagnose.Abbreviate(fmt.Sprintf(internalError, value))}}

	// Without the counts, callers would take the tree for an empty one.
	counts := schema.Counts{Files: len(p.parsed)}
	for _, f := range p.parsed {
		counts.Documents += len(f.documents)
	}
	*p = Parser{validator: p.validator, counts: counts}
}

func (p *Parser) check(files []schema.File) *checker {
	hadFeatures := p.features != 0
	p.wasTooLarge = false

	changed := p.parseFiles(files)
	c := p.checker
	if c == nil || p.meter.isExceeded() || p.changesFeatures(changed) || !c.update(p.parsed, changed) {
		c = p.checkAll()
	}

	if p.meter.isExceeded() {
		if c = p.refuseSize(); hadFeatures {
			return p.check(files) // this tree may turn off the feature whose documents were counted
		}
		return c
	}

	p.checker = nil
	if !c.hasErrors() {
		p.checker = c
	}

	c = p.reconsiderPolicies(p.reconsiderLists(c))
	p.counts = c.config.Counts

	return c
}

// checkAll checks the parsed files with a new checker. It returns nil if they exceed one of treeLimits.
func (p *Parser) checkAll() *checker {
	if p.followFeatures(); p.meter.isExceeded() {
		return nil
	}

	c := &checker{reporter: &reporter{}}
	c.check(p.parsed)

	return c
}

// parseAgain returns a parser that has parsed the same files with other filters.
func (p *Parser) parseAgain(filter func(*parsedFile) kindFilter) *Parser {
	other := &Parser{validator: p.validator, meter: meter{isOff: true}}
	for _, f := range p.parsed {
		other.parsed = append(other.parsed, &parsedFile{path: f.path, content: f.content, reads: filter(f)})
	}

	other.parseAll(other.parsed)
	return other
}

// parseFiles parses the files that differ from those of the last tree.
func (p *Parser) parseFiles(files []schema.File) change[*parsedFile] {
	first, end, oldEnd := differing(p.files, files)
	if p.hasCharts || slices.ContainsFunc(files[first:end], isChart) {
		files, p.hasCharts = withoutCharts(files)
		first, end, oldEnd = differing(p.files, files)
	}
	byPath := func(a, b schema.File) int { return strings.Compare(a.Path, b.Path) }
	if !slices.IsSortedFunc(files[max(first-1, 0):min(end+1, len(files))], byPath) {
		return p.parseFiles(slices.SortedFunc(slices.Values(files), byPath))
	}
	var changed change[*parsedFile]
	var parsed []*parsedFile
	old := first
	for _, f := range files[first:end] {
		for ; old < oldEnd && p.files[old].Path < f.Path; old++ {
			changed.removed = append(changed.removed, p.parsed[old])
		}
		if old < oldEnd && sameFile(p.files[old], f) {
			parsed = append(parsed, p.parsed[old])
			old++
			continue
		}
		file := &parsedFile{path: f.Path, content: f.Content, reads: kindFilter{features: p.features, skipped: p.skipped}}
		parsed, changed.added = append(parsed, file), append(changed.added, file)
	}
	changed.removed = append(changed.removed, p.parsed[old:oldEnd]...)
	p.files = slices.Replace(p.files, first, oldEnd, files[first:end]...)
	p.parsed = slices.Replace(p.parsed, first, oldEnd, parsed...)
	p.meter.remove(changed.removed...)
	p.parseAll(changed.added)
	return changed
}

// parseAll parses files in parallel.
func (p *Parser) parseAll(files []*parsedFile) {
	p.meter.estimate(files)
	if len(files) == 1 { // the usual change is not worth a goroutine
		p.parseFile(files[0])
		return
	}

	// A goroutine for each file would spend a tenth of the time on growing its stack.
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(runtime.GOMAXPROCS(0), runtime.NumCPU(), len(files)) {
		workers.Go(func() {
			for i := next.Add(1); i <= int64(len(files)); i = next.Add(1) {
				p.parseFile(files[i-1])
			}
		})
	}
	workers.Wait()
}

// differing returns the part of a list of files that differs from an old list:
// old[first:oldEnd] has become list[first:end].
func differing(old, list []schema.File) (first, end, oldEnd int) {
	end, oldEnd = len(list), len(old)
	for first < min(end, oldEnd) && sameFile(old[first], list[first]) {
		first++
	}
	for min(end, oldEnd) > first && sameFile(old[oldEnd-1], list[end-1]) {
		end, oldEnd = end-1, oldEnd-1
	}
	return first, end, oldEnd
}

// sameFile compares two files. That costs little for the same memory.
func sameFile(a, b schema.File) bool { return a.Path == b.Path && bytes.Equal(a.Content, b.Content) }

package source

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/poplin-net/poplin/schema/text"
)

// ignoreFile lists files and folders that are left out. It is in the root of the
// tree.
const ignoreFile = ".poplinignore"

// maxPatterns limits the lines of the file, because each of them is compared with each
// path of the tree.
const maxPatterns = 256

// ignorePattern is a line of the file, in the syntax of gitignore(5).
type ignorePattern struct {
	text       string // of the glob
	glob       glob
	wholePath  bool // else the pattern is for names in all folders
	onlyFolder bool
	negated    bool
}

func parseIgnorePattern(line string) (p ignorePattern, err error) {
	line, p.negated = strings.CutPrefix(line, "!")
	line, p.onlyFolder = strings.CutSuffix(line, "/")
	p.wholePath = strings.Contains(line, "/")
	p.text = strings.TrimPrefix(line, "/")
	p.glob, err = parseGlob(p.text)

	return p, err
}

// ignores reports whether a path of the tree is left out. The last pattern that matches decides.
// As in git, no pattern brings back what is in an ignored folder, because the walk does not enter it.
func (w *walker) ignores(name string, isFolder bool) bool {
	if len(w.ignored) == 0 {
		return false
	}

	all := strings.Split(name, "/")

	for _, p := range slices.Backward(w.ignored) {
		names := all
		if !p.wholePath {
			names = all[len(all)-1:]
		}

		if (isFolder || !p.onlyFolder) && p.glob.matches(names) {
			return !p.negated
		}
	}
	return false
}

// parseIgnoreFile sets the patterns.
func (w *walker) parseIgnoreFile(content []byte) error {
	if line := text.DamagedLine(content); line > 0 {
		w.scan.warn(ignoreFile, line, "the text is UTF-16, but is damaged here; save the file as UTF-8")
	}
	content = text.Decode(content)

	// Windows PowerShell appends UTF-16 to a file. The other lines must keep their effect.
	if before, _, found := bytes.Cut(content, []byte{0}); found {
		w.scan.warn(ignoreFile, 1+bytes.Count(before, []byte("\n")), "lines with a null byte have no effect; save the file as UTF-8")
	}

	for i, raw := range strings.Split(string(content), "\n") {
		if strings.ContainsRune(raw, 0) {
			continue
		}

		line := trimPattern(raw, unicode.IsSpace)
		if strings.Contains(line, "\r") {
			w.scan.warn(ignoreFile, i+1, "a carriage return does not end a line; save the file with LF or CRLF")
		}
		if line = strings.TrimLeftFunc(line, unicode.IsSpace); line == "" || line[0] == '#' {
			continue
		}
		if line != trimPattern(strings.TrimSuffix(raw, "\r"), func(r rune) bool { return r == ' ' }) {
			w.scan.warn(ignoreFile, i+1, "Poplin drops the white space around %.80q, but git would match it; remove or escape it", line)
		}

		p, err := parseIgnorePattern(line)
		if err != nil {
			// Git lets any invalid pattern match nothing. A typing error, such as an open bracket, refuses the tree instead.
			if _, malformed := path.Match(p.text, ""); malformed != nil {
				return fmt.Errorf("line %d: pattern %.80q is invalid: %w", i+1, line, err)
			}
			w.scan.warn(ignoreFile, i+1, "pattern %.80q matches nothing: %v", line, err)
			continue
		}

		if len(w.ignored) == maxPatterns {
			return fmt.Errorf("line %d: more than %d patterns; combine them with wildcards", i+1, maxPatterns)
		}
		w.ignored = append(w.ignored, p)
	}

	return nil
}

// trimPattern removes the white space at the end of a line, unless a backslash escapes it.
func trimPattern(line string, isSpace func(rune) bool) string {
	end, escaped := 0, false
	for i, r := range line {
		if escaped || !isSpace(r) {
			end = i + len(firstCharacter(line[i:]))
		}
		escaped = !escaped && r == '\\'
	}

	return line[:end]
}

// readIgnoreFile reads the patterns, and records the file as an entry, so that a
// change of it is a change of the tree.
func (w *walker) readIgnoreFile() error {
	info, err := w.root.Stat(w.scan.belowTop(ignoreFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return walkError(ignoreFile, err)
	}
	content, err := readSmall(w.scan.top, w.scan.belowTop(ignoreFile), 1<<20)
	if err != nil {
		return walkError(ignoreFile, err)
	}
	if err := w.parseIgnoreFile(content); err != nil {
		return walkError(ignoreFile, err)
	}
	return w.scan.add(entry{path: ignoreFile, stamp: stampOf(info)})
}

package compose

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema/text"
)

// envStatement matches an assignment at the start of a text, or else the rest of the line. Its groups are the name, and the value in
// single quotes, in double quotes or without quotes. Only quoted values can have several lines.
var envStatement = text.Pattern(`^[\s\x{a0}]*(?:(?:export[ \t]+)?([\pL\pN_.\[\]-]+)` + blanks + `[=:]` + blanks +
	`(?:'((?s:\\.|[^'\\])*)'|"((?s:\\.|[^"\\])*)"|(.*))|.*)`)

const blanks = `[ \t\x{a0}]*`

// doubleQuoted resolves the escape sequences of the specification. It keeps a dollar sign escaped for the interpolation.
var doubleQuoted = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, "$$", `\n`, "\n", `\r`, "\r", `\t`, "\t")

// singleQuoted escapes each dollar sign, because nothing in single quotes is interpolated.
var singleQuoted = strings.NewReplacer(`\'`, "'", "$", "$$")

// with returns the variables together with those of some env files. A later assignment overrides an earlier one, but never v.
// It skips invalid lines, which compose reports.
func (v *Variables) with(contents ...[]byte) *Variables {
	all := &Variables{values: maps.Clone(v.values), tree: v.tree, readCommitted: v.readCommitted}

	for _, content := range contents {
		for _, a := range Assignments(content) {
			value := all.expand(a.Value, &all.usage)
			if _, isSet := v.values[a.Name]; !isSet {
				all.values[a.Name] = value
			}
		}
	}
	return all
}

// Assignment is a variable with its value before interpolation, in which $$ stands for a dollar sign.
type Assignment struct {
	// Line is the first line. EndLine is the last one, and is set only for an env file.
	Line, EndLine int
	Name, Value   string
}

// Assignments returns those of an env file. It skips invalid lines.
func Assignments(content []byte) (all []Assignment) {
	line := 1
	for rest := text.TrimMark(string(content)); rest != ""; {
		match := envStatement().FindStringSubmatch(rest)
		rest = rest[len(match[0]):]
		line += strings.Count(match[0], "\n")

		if match[1] != "" {
			start := line - strings.Count(match[2]+match[3], "\n")
			all = append(all, Assignment{Line: start, EndLine: line, Name: match[1], Value: envValue(match[2], match[3], match[4])})
		}
	}
	return all
}

// HaveSameVariables reports whether two env files give the same variables the same values.
func HaveSameVariables(a, b []byte) bool {
	x, y := NewVariables(nil, a), NewVariables(nil, b)
	isSame := func(a, b string) bool { return a == b && len(a) < maxValue }

	return maps.EqualFunc(x.values, y.values, isSame) && slices.Equal(x.usage.missing, y.usage.missing)
}

// envValue returns the value of an assignment, which has one of three forms.
func envValue(inSingleQuotes, inDoubleQuotes, unquoted string) string {
	switch {
	case inSingleQuotes != "":
		return singleQuoted.Replace(inSingleQuotes)
	case inDoubleQuotes != "":
		return doubleQuoted.Replace(inDoubleQuotes)
	}

	unquoted, _, _ = strings.Cut(unquoted, " #")
	return strings.TrimSpace(unquoted)
}

// withFiles is like with, for files of the tree or with absolute paths. Unknown variables, which are nil, stay unknown.
func (v *Variables) withFiles(names []string) *Variables {
	if v == nil {
		return nil
	}

	var contents [][]byte
	for _, name := range names {
		content, _ := v.readEnvFile(name) // compose reports a file that it needs
		contents = append(contents, content)
	}
	return v.with(contents...)
}

func (v *Variables) readEnvFile(name string) ([]byte, error) {
	switch {
	case v.readCommitted != nil && fs.ValidPath(name):
		return v.readCommitted(name)
	case v.readCommitted != nil:
		return nil, fs.ErrNotExist
	case path.IsAbs(name):
		return readRegular(os.DirFS("/"), path.Clean(name)[1:])
	}
	return readRegular(v.tree, name)
}

// readRegular reads no pipe or device, since these may never end.
func readRegular(tree fs.FS, name string) ([]byte, error) {
	if info, err := fs.Stat(tree, name); err == nil && !info.Mode().IsRegular() {
		return nil, fs.ErrInvalid
	}
	return fs.ReadFile(tree, name)
}

package compose

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema/text"
)

// envStatement matches an assignment at the start of a text, or else the rest of the line. Its groups are the name, and the value in
// single quotes, in double quotes or without quotes. Only quoted values can have several lines.
var envStatement = regexp.MustCompile(`^[\s\x{a0}]*(?:(?:export[ \t]+)?([\pL\pN_.\[\]-]+)` + blanks + `[=:]` + blanks +
	`(?:'((?s:\\.|[^'\\])*)'|"((?s:\\.|[^"\\])*)"|(.*))|.*)`)

const blanks = `[ \t\x{a0}]*`

// doubleQuoted resolves the escape sequences of the specification. It keeps a dollar sign escaped for the interpolation.
var doubleQuoted = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, "$$", `\n`, "\n", `\r`, "\r", `\t`, "\t")

// with returns the variables together with those of some env files. A later assignment overrides an earlier one, but never v.
// It skips invalid lines, which compose reports.
func (v *Variables) with(contents ...[]byte) *Variables {
	all := &Variables{values: maps.Clone(v.values), tree: v.tree, readCommitted: v.readCommitted}

	for _, content := range contents {
		for rest := text.TrimMark(string(content)); rest != ""; {
			match := envStatement.FindStringSubmatch(rest)
			rest = rest[len(match[0]):]

			name := match[1]
			value := all.envValue(match[2], match[3], match[4])
			if _, isSet := v.values[name]; !isSet && name != "" {
				all.values[name] = value
			}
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
func (v *Variables) envValue(inSingleQuotes, inDoubleQuotes, unquoted string) string {
	switch {
	case inSingleQuotes != "":
		return strings.ReplaceAll(inSingleQuotes, `\'`, "'")
	case inDoubleQuotes != "":
		return v.expand(doubleQuoted.Replace(inDoubleQuotes), &v.usage)
	}

	unquoted, _, _ = strings.Cut(unquoted, " #")
	return v.expand(strings.TrimSpace(unquoted), &v.usage)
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

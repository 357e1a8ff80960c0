package text

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Command formats a command that people paste into a shell. Each %s of format
// becomes a name, quoted if a shell would change it. A " -- " in format marks the
// end of the flags. It is left out unless a name starts with a hyphen.
func Command(format string, names ...string) string {
	if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "-") }) {
		format = strings.ReplaceAll(format, " -- ", " ")
	}

	words := make([]any, len(names))
	for i, name := range names {
		words[i] = quote(name)
	}

	return fmt.Sprintf(format, words...)
}

// plainCharacters have no meaning in an argument for sh, bash or zsh, except that zsh expands a leading =.
const plainCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=@%:,./"

// quote returns a word of sh(1) for a name. The word is one line of printable
// text unless the name has a newline, so it survives JSON and terminals.
func quote(name string) string {
	if name != "" && name[0] != '=' && strings.Trim(name, plainCharacters) == "" {
		return name
	}

	var b strings.Builder
	for name != "" {
		r, size := utf8.DecodeRuneInString(name)
		switch {
		case r == '\'':
			b.WriteString(`'\''`)
		case r == '\n' || r != utf8.RuneError && unicode.IsPrint(r): // $(…) would drop a newline
			b.WriteRune(r)
		default:
			for _, c := range []byte(name[:size]) {
				fmt.Fprintf(&b, `'"$(printf '\%03o')"'`, c)
			}
		}
		name = name[size:]
	}

	return "'" + b.String() + "'"
}

package compose

import (
	"io/fs"
	"strings"

	"github.com/poplin-net/poplin/schema/text"
)

// This file and envfile.go do not use the packages template and dotenv of compose-go. Those log the names of unset variables, which
// are often parts of passwords, to a global logger. They also limit no value, and do not tell which branch has a variable.

const (
	// maxValue is the length at which values are cut. A longer one is no path, and each line of an env file could double it.
	maxValue = 4096
	// maxNesting limits the braces in a substitution, because each level is scanned again.
	maxNesting = 64
)

// environment has the variables of compose's process that paths use. They override those of an env file.
var environment = map[string]string{"PWD": ".", "HOME": "/root"}

// Variables are the values with which compose interpolates a file.
type Variables struct {
	values      map[string]string
	placeholder string // stands for a variable that is not set
	tree        fs.FS  // has further env files
	usage       usage  // of the env files

	// readCommitted takes the place of tree if the files of the host are unknown.
	readCommitted func(name string) ([]byte, error)
	// keepsUnset leaves a variable that is not set, and has no default, in the text.
	keepsUnset bool
}

// NewVariables returns the variables of a project in a tree. dotEnv is the content of its .env.
func NewVariables(tree fs.FS, dotEnv []byte) *Variables {
	process := &Variables{values: environment, tree: tree}
	return process.with(dotEnv)
}

// CommittedVariables is like NewVariables, but reads further env files only from a commit, and none with an absolute path.
func CommittedVariables(readFile func(name string) ([]byte, error), dotEnv []byte) *Variables {
	process := &Variables{values: environment, readCommitted: readFile}
	return process.with(dotEnv)
}

// Expand interpolates a text as the Compose specification says. It reports no errors, because compose does:
// a required variable that is not set is empty, and invalid syntax stays as it is.
func (v *Variables) Expand(text string) string { return v.expand(text, new(usage)) }

// MaskVariables replaces each variable, with its default, by a $.
func MaskVariables(text string) string {
	return substitute(text, func(substitution) string { return "$" })
}

// usage records how texts have used variables.
type usage struct {
	missing  []string       // are not set, and have no default
	skipped  []string       // are in a branch that was not taken
	defaults []substitution // have their default, because the variable is not set
}

// skip records all variables of a branch.
func (u *usage) skip(branch string) {
	substitute(branch, func(s substitution) string {
		u.skipped = append(u.skipped, s.name)
		u.skip(s.branch)
		return ""
	})
}

func (v *Variables) expand(text string, u *usage) string {
	return substitute(text, func(s substitution) string {
		value, isSet := v.values[s.name]
		operator, rejectsEmpty := strings.CutPrefix(s.operator, ":")
		hasValue := isSet && (value != "" || !rejectsEmpty)

		if !isSet {
			value = v.placeholder

			switch operator {
			case "", "?":
				u.missing = append(u.missing, s.name)
				if v.keepsUnset {
					value = "${" + s.name + "}"
				}
			case "-":
				u.defaults = append(u.defaults, s)
			}
		}

		if (operator == "-" && !hasValue) || (operator == "+" && hasValue) {
			return v.expand(s.branch, u)
		}

		u.skip(s.branch)
		return value
	})
}

// substitution is $NAME, ${NAME}, or a form such as ${NAME:-BRANCH}.
type substitution struct{ name, operator, branch string }

// substitutionStart matches $$, $NAME, ${NAME}, or the other forms up to their branch.
var substitutionStart = text.Pattern(`\$(?:\$|[A-Za-z_]\w*|\{[A-Za-z_]\w*(?:\}|:?[-+?]))`)

// substitute replaces the outermost substitutions of a text, and $$ by $.
func substitute(text string, replace func(substitution) string) string {
	var out strings.Builder
	write := func(part string) { out.WriteString(part[:min(len(part), maxValue-out.Len())]) }

	for {
		match := substitutionStart().FindStringIndex(text)
		if match == nil {
			break
		}

		head := strings.Trim(text[match[0]:match[1]], "${}")
		name := strings.TrimRight(head, ":-+?")
		s := substitution{name: name, operator: head[len(name):]}

		rest := text[match[1]:]
		if s.operator != "" {
			end := branchEnd(rest)
			if end < 0 {
				break
			}
			s.branch = rest[:end]
			rest = rest[end+1:]
		}

		write(text[:match[0]])
		if name == "" {
			write("$")
		} else {
			write(replace(s))
		}
		text = rest
	}

	write(text)
	return out.String()
}

// branchEnd returns the index of the brace that closes a branch, or -1. If the braces do not balance, compose takes the line's last.
func branchEnd(text string) int {
	end := -1
	depth := 1

	for i := 0; i < len(text) && text[i] != '\n' && depth > 0; i++ {
		switch text[i] {
		case '{':
			depth++
		case '}':
			depth--
			end = i
		}

		if depth > maxNesting {
			return -1
		}
	}
	return end
}

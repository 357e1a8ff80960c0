package compose

import (
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema/text"
)

// Secrets are the texts that must not leave the host. Any value of an env file may be a password.
type Secrets []string

var (
	assignment = text.Pattern(`^(export\s+)?([\w.-]+)\s*[=:]\s*([^=].*)?$`)
	secretName = text.Pattern(`(?i)pass|pw|pin|secret|token|key`)

	// part matches the pieces into which quoting, interpolation or a URL can split a value.
	part = text.Pattern(`[^\s"'\\$#{}:@/,;=]{4,}`)

	// envSyntax matches the errors that quote a line of an env file.
	envSyntax = text.Pattern(`(?i)(unexpected character|unterminated quoted value|invalid template|key cannot contain).*`)
)

// Add adds the values of an env file. It does not rely on a correct syntax, because errors quote incorrect lines.
func (s *Secrets) Add(content []byte) {
	for line := range strings.Lines(string(content)) {
		value := strings.TrimSpace(line)
		if strings.HasPrefix(value, "#") {
			continue
		}

		// Hiding each value as short as 1 or no would make messages unreadable.
		shortest := 4
		if match := assignment().FindStringSubmatch(value); match != nil {
			value = strings.Trim(match[3], `"'`)
			if secretName().MatchString(match[2]) {
				shortest = 2
			}
		}

		if len(value) >= shortest {
			*s = append(append(*s, value), part().FindAllString(value, -1)...)
		}
	}
}

// Hide returns a text of compose or Docker without the secrets.
func (s Secrets) Hide(text string) string {
	var pairs []string
	for _, secret := range slices.SortedFunc(slices.Values(s), func(a, b string) int { return len(b) - len(a) }) {
		pairs = append(pairs, secret, "***", strings.ToUpper(secret), "***", strings.ToLower(secret), "***")
	}
	return strings.NewReplacer(pairs...).Replace(envSyntax().ReplaceAllString(text, "invalid syntax"))
}

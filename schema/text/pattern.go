package text

import (
	"regexp"
	"sync"
)

// Pattern is regexp.MustCompile for a package's variable, but compiles at the first use. A command needs few of
// the program's patterns, and compiling all of them takes longer than most requests to the daemon.
func Pattern(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}

package source

import (
	"fmt"
	"path"
	"strings"
	"unicode/utf8"

	"github.com/poplin-net/poplin/schema"
)

// maxWarnings limits the warnings of a scan.
const maxWarnings = 20

// warn records a warning about a file. line is 0 for the file as a whole.
func (s *scan) warn(name string, line int, format string, args ...any) {
	if len(s.warnings) == maxWarnings {
		s.warnings[maxWarnings-1].More++
		return
	}

	s.warnings = append(s.warnings, diagnosticAt(schema.Warning, name, line, fmt.Sprintf(format, args...)))
}

func diagnosticAt(severity schema.Severity, name string, line int, message string) schema.Diagnostic {
	return schema.Diagnostic{Severity: severity, File: escapeInvalid(name), Line: line, Column: min(line, 1), Width: 1, Message: message}
}

// isDocument reports whether files with this name are read.
func isDocument(name string) bool {
	switch path.Ext(name) {
	case ".yaml", ".yml", ".json":
		return true
	}
	return false
}

// escapeInvalid writes the bytes of a name that are not UTF-8 as \xfc. JSON would replace
// them, and the saved copy of a tree would no longer match its digest.
func escapeInvalid(name string) string {
	if utf8.ValidString(name) {
		return name
	}

	var b strings.Builder
	for name != "" {
		c := firstCharacter(name)
		name = name[len(c):]

		if !utf8.ValidString(c) {
			c = fmt.Sprintf(`\x%02x`, c[0])
		}
		b.WriteString(c)
	}

	return b.String()
}

// firstCharacter returns the first character of s, or its first byte if that starts none.
func firstCharacter(s string) string {
	_, size := utf8.DecodeRuneInString(s)
	return s[:size]
}

// checkDistinct returns an error if escapeInvalid has given a file the name of another one. files is sorted.
func checkDistinct(files []document) error {
	for i := 1; i < len(files); i++ {
		if files[i].path == files[i-1].path {
			return fmt.Errorf("%w: %s: two files have this name, in one of which it is not UTF-8; rename one", ErrRefused, files[i].path)
		}
	}
	return nil
}

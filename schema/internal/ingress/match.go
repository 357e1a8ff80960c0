package ingress

import (
	"encoding/hex"
	"path"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/text"
)

// decoratedHost matches a host with the parts of a URL that people write around it.
var decoratedHost = text.Pattern(`^\s*(?:[a-z]+://)?([^:/\s]*?)\.?(?::[0-9]+)?(?:/\S*)?\s*$`)

// hostOf returns the host of a rule, or the one that an invalid rule means. ok is false if that is unknown.
func hostOf(rule *syntax.Node) (host string, ok bool) {
	if rule.Kind != syntax.Mapping {
		return "", false
	}

	n := rule.Get("host")
	if n == nil {
		// A rule with a misspelled host must not take the requests of all hosts.
		for key, value := range rule.Entries {
			if key != "http" && suggest.Nearest(key, []string{"host"}) == "" {
				return "", false
			} else if key != "http" {
				n = value
			}
		}
	}
	if n == nil || n.Text == "*" || n.Kind == syntax.String && n.Text == "" {
		return "", true
	}

	if n.Kind == syntax.Sequence && len(n.Items) > 0 {
		n = n.Items[0]
	}
	match := decoratedHost().FindStringSubmatch(strings.ToLower(n.Text))
	if match == nil || !formats.IsHTTPHost(match[1]) && !formats.IsIP(match[1]) {
		return "", false
	}

	return match[1], true
}

// maxPath is the maximum length of a path in bytes.
const maxPath = 1024

// patternCharacters make a path a regular expression or a glob. A dot alone is taken literally.
const patternCharacters = `*+?()[]{}|^$\`

// path sets the match and the path of a route. A path that is not served becomes the one that takes its requests.
func (c *conversion) path(n *syntax.Node, route *routeDraft, options *routeOptions) {
	text, pathType := n.String("path"), n.String("pathType")
	at := route.at.Field("path")
	isLiteral := pathType == "Exact" || pathType == "Prefix"

	route.written = text
	route.Match = schema.MatchPrefix
	if len(text) > maxPath {
		c.Refuse(at, "the path has %d bytes; the limit is %d", len(text), maxPath)
		route.Path = literalPrefix(text[:maxPath], true)
		route.standIn = true
		return
	}
	if options.isPattern(text, pathType) {
		c.pattern(text, route, options)
		return
	}
	if strings.ContainsAny(text, patternCharacters) && (!isLiteral || options.patterns) {
		c.Refuse(at, "the path %q is a regular expression or a glob; write its fixed start, with pathType: Prefix, "+
			`or the annotation %suse-regex: "true"`, text, nginxPrefix)
		route.Path = literalPrefix(text, options.restricts())
		route.standIn = true
		return
	}

	before, _, hasQuery := strings.Cut(strings.ReplaceAll(text, "#", "?"), "?")
	decoded, isEscaped := unescapePath(before)
	route.Path = cleanPath(decoded)
	route.standIn = text == "" && (isLiteral || !n.HasOnly("path", "pathType", "backend"))

	switch slashed := strings.TrimSuffix(route.Path, "/") + "/"; {
	case text == "" && !isLiteral:
	case !strings.HasPrefix(text, "/"):
		c.Refuse(at, "the path %q must start with a slash", text)
	case hasQuery:
		c.Refuse(at, "the path %q has a query or a fragment, but routes match only paths; write %q", text, route.Path)
	case !isEscaped || strings.Contains(strings.ToLower(text), "%2f"):
		c.Refuse(at, "the path %q has a control character, an invalid escape or an escaped slash", text)
	case decoded != route.Path && (decoded != slashed || decoded == "//"):
		c.Refuse(at, "the path %q has an empty segment, . or ..; write %q", text, route.Path)
	case strings.TrimSpace(text) != text:
		c.Refuse(at, "the path %q ends with a space; remove it, or write %%20", text)
		route.Path = cleanPath(strings.TrimSpace(decoded))
	case strings.ContainsAny(text, "*(["):
		c.Warn(at, "the path %q is matched literally, not as a pattern; a Prefix already matches all paths below it", text)
	}

	route.IsLoosePrefix = !isLiteral && !route.standIn && text != "" && !strings.HasSuffix(text, "/")
	if pathType == "Exact" && !route.standIn {
		route.Match = schema.MatchExact
		if strings.HasSuffix(decoded, "/") && route.Path != "/" {
			route.Path += "/"
		}
	}
}

// cleanPath returns a printable path that starts with a slash, and has no final one.
func cleanPath(s string) string {
	return path.Clean("/" + strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, s))
}

// unescapePath decodes the escapes of a URL. It keeps the invalid ones, and reports whether the result is valid text.
func unescapePath(s string) (decoded string, ok bool) {
	var out []byte
	ok = true

	for i := 0; i < len(s); i++ {
		if s[i] != '%' {
			out = append(out, s[i])
		} else if value, err := hex.DecodeString(s[i+1 : min(i+3, len(s))]); err == nil && len(value) == 1 {
			out = append(out, value[0])
			i += 2
		} else {
			out = append(out, '%')
			ok = false
		}
	}

	return string(out), ok && utf8.Valid(out) && !strings.ContainsFunc(string(out), unicode.IsControl)
}

// innerGroup matches a group of a regular expression that has no other group inside.
var innerGroup = text.Pattern(`\([^()]*\)`)

// literalPrefix returns the prefix that stands in for a regular expression or a glob.
//
// A prefix matches whole segments, so /api/v[12] needs /api. For /admin.* that is the whole host. This is worth it only if
// the route restricts access; otherwise the result is /admin.
func literalPrefix(pattern string, restricts bool) string {
	if strings.Contains(innerGroup().ReplaceAllString(pattern, ""), "|") {
		return "/"
	}

	pattern = strings.TrimPrefix(pattern, "^")
	end := strings.IndexAny(pattern, patternCharacters+".")
	if end < 0 {
		end = len(pattern)
	}

	literal, _ := unescapePath(pattern[:end])
	rest := pattern[end:]
	endsSegment := rest == "$" || rest == "(/.*)?" || rest == "(/.*)" ||
		strings.HasPrefix(rest, "(/|$)") || strings.HasPrefix(rest, "($|/)")
	if restricts && literal != "" && len(rest) > 1 && strings.ContainsAny(rest[:1], "?*{") {
		literal = literal[:len(literal)-1] // optional, and it may be a slash
	}

	if parent := cleanPath(literal[:strings.LastIndexByte(literal, '/')+1]); !endsSegment && (restricts || parent != "/") {
		return parent
	}

	return cleanPath(literal)
}

package source

import (
	"errors"
	"fmt"
	"strings"
)

// glob is a pattern of gitignore(5), with one element for each name in a path.
// Like git, it compares bytes, not characters.
type glob []nameGlob

// nameGlob is the part of a glob between two slashes.
type nameGlob struct {
	items    []globItem
	anyNames bool // it is **
}

// globItem matches one byte of a set or, if it is *, any bytes.
type globItem struct {
	set      [4]uint64
	anyBytes bool
}

func (i *globItem) add(low, high byte) {
	for c := int(low); c <= int(high); c++ {
		i.set[c/64] |= 1 << (c % 64)
	}
}

func (i *globItem) has(c byte) bool { return i.set[c/64]&(1<<(c%64)) != 0 }

// matches reports whether the glob matches a path that is split at its slashes.
func (g glob) matches(names []string) bool {
	return matchWildcards(len(g), len(names),
		func(p int) bool { return g[p].anyNames },
		func(p, n int) bool { return g[p].matches(names[n]) })
}

func (g nameGlob) matches(name string) bool {
	return matchWildcards(len(g.items), len(name),
		func(p int) bool { return g.items[p].anyBytes },
		func(p, n int) bool { return g.items[p].has(name[n]) })
}

// matchWildcards matches a sequence against a pattern, each of whose elements matches either
// one element or any number. It returns only to the last wildcard, so the time is never exponential.
func matchWildcards(patternLength, length int, isWildcard func(p int) bool, matches func(p, n int) bool) bool {
	p, wildcard, resume := 0, -1, 0
	for n := 0; n < length; {
		switch {
		case p < patternLength && isWildcard(p):
			wildcard, resume = p, n
			p++
		case p < patternLength && matches(p, n):
			p++
			n++
		case wildcard >= 0:
			resume++
			p, n = wildcard+1, resume
		default:
			return false
		}
	}

	for p < patternLength && isWildcard(p) {
		p++
	}
	return p == patternLength
}

func parseGlob(pattern string) (glob, error) {
	g := glob{{}}
	for pattern != "" {
		last := &g[len(g)-1]
		var item globItem
		var err error

		switch {
		case pattern[0] == '/' || strings.HasPrefix(pattern, `\/`):
			_, pattern, _ = strings.Cut(pattern, "/")
			if len(g) > 1 && last.anyNames && g[len(g)-2].anyNames {
				g = g[:len(g)-1] // **/**/ is **/
			}
			g = append(g, nameGlob{})
			continue
		case pattern[0] == '*':
			rest := strings.TrimLeft(pattern, "*")
			last.anyNames = len(pattern)-len(rest) > 1 && len(last.items) == 0 && (rest == "" || rest[0] == '/')
			item.anyBytes = true
			pattern = rest
		case pattern[0] == '?':
			item.add(0, 255)
			pattern = pattern[1:]
		case pattern[0] == '[':
			item, pattern, err = parseClass(pattern[1:])
		default:
			var c byte
			c, pattern, err = cutLiteral(pattern)
			item.add(c, c)
		}

		if err != nil {
			return nil, err
		}
		last.items = append(last.items, item)
	}

	// A final ** matches what is in a folder, but not the folder.
	if last := g[len(g)-1]; last.anyNames {
		g = append(g, nameGlob{items: last.items})
	}
	return g, nil
}

// cutLiteral returns the first byte of a pattern, which a backslash may escape.
func cutLiteral(pattern string) (c byte, rest string, err error) {
	if pattern = strings.TrimPrefix(pattern, `\`); pattern == "" {
		return 0, "", errors.New("it ends with a backslash")
	}
	return pattern[0], pattern[1:], nil
}

// namedClasses has the first and the last byte of each range in the classes of POSIX.
var namedClasses = map[string]string{
	"alnum": "09AZaz", "alpha": "AZaz", "blank": "  \t\t", "cntrl": "\x00\x1f\x7f\x7f", "digit": "09", "graph": "!~",
	"lower": "az", "print": " ~", "punct": "!/:@[`{~", "space": "  \t\n\r\r", "upper": "AZ", "xdigit": "09AFaf",
}

// parseClass parses what follows a [.
func parseClass(pattern string) (item globItem, rest string, err error) {
	negated := strings.HasPrefix(pattern, "!") || strings.HasPrefix(pattern, "^")
	if negated {
		pattern = pattern[1:]
	}

	fromBracket := pattern // from the next ] on; searching it for each member would take quadratic time
	for first := true; first || !strings.HasPrefix(pattern, "]"); first = false {
		if first || len(fromBracket) > len(pattern) {
			i := strings.IndexByte(pattern, ']')
			if i < 0 {
				return item, "", errors.New("a [ is not closed")
			}
			fromBracket = pattern[i:]
		}

		if pattern, err = item.addMember(pattern, len(pattern)-len(fromBracket)); err != nil {
			return item, "", err
		}
	}

	if negated {
		for i := range item.set {
			item.set[i] = ^item.set[i]
		}
	}
	return item, pattern[1:], nil
}

// addMember adds the byte, range or named class at the start of a pattern. bracket is the index of its first ].
func (i *globItem) addMember(pattern string, bracket int) (rest string, err error) {
	member, rest := pattern[:bracket], pattern[bracket+1:]
	if len(member) > 2 && strings.HasPrefix(member, "[:") && strings.HasSuffix(member, ":") {
		ranges, known := namedClasses[member[2:len(member)-1]]
		if !known {
			return "", fmt.Errorf("there is no class %.40q", member+"]")
		}

		for ; ranges != ""; ranges = ranges[2:] {
			i.add(ranges[0], ranges[1])
		}
		return rest, nil
	}

	low, rest, err := cutLiteral(pattern)
	i.add(low, low)
	if len(rest) > 1 && rest[0] == '-' && rest[1] != ']' {
		var high byte
		high, rest, err = cutLiteral(rest[1:])
		i.add(low, high)
	}
	return rest, err
}

package proxy

import (
	"net/url"
	"reflect"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/net/idna"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/router"
)

// maxReadings bounds the work for one path. A path that can be read in more ways counts as ambiguous.
const maxReadings = 64

// patternBudget does the same for the bytes of all readings, where regular expressions must read them.
const patternBudget = 4 * maxPath

// A reinterpretation is a step by which a server changes an escaped path before it uses it. Servers differ in which
// steps they take, and in the order.
type reinterpretation func(path string) string

func decoding(code, text string) reinterpretation {
	return strings.NewReplacer(code, text, strings.ToLower(code), text).Replace
}

var (
	decodeSlashes     = decoding("%2F", "/")
	turnBackslashes   = decoding(`\`, "/")
	decodeDots        = decoding("%2E", ".")
	decodeBackslashes = decoding("%5C", `\`)

	// ofCleanPath are the steps that matter for a clean path, once its dots and backslashes are decoded.
	ofCleanPath = []reinterpretation{
		decodeSlashes, decoding("%3B", ";"), turnBackslashes, removePlainDots, removeParameters, mergeSlashes,
	}
	ofAnyPath = append(slices.Clip(ofCleanPath), decodeDots, decodeBackslashes, removeAuthority, removeFinalDots, cutAtStrayByte)
)

func removePlainDots(path string) string {
	return removeDots(path, func(segment string) string { return segment })
}

// removeFinalDots resolves a final dot segment as file systems do, without leaving a slash.
func removeFinalDots(path string) string {
	if !strings.HasSuffix(path, "/.") && !strings.HasSuffix(path, "/..") {
		return path
	}
	return "/" + strings.TrimSuffix(removePlainDots(path)[1:], "/")
}

// removeParameters cuts each segment at its first semicolon, as servlet containers do.
func removeParameters(path string) string {
	if !strings.Contains(path, ";") {
		return path
	}

	segments := strings.Split(path, "/")
	for i := range segments {
		segments[i], _, _ = strings.Cut(segments[i], ";")
	}
	return strings.Join(segments, "/")
}

// removeAuthority reads //host/path as parsers of relative URLs do.
func removeAuthority(path string) string {
	if !strings.HasPrefix(path, "//") {
		return path
	}

	_, rest, _ := strings.Cut(strings.TrimLeft(path, "/"), "/")
	return "/" + rest
}

// cutAtStrayByte ends a path at a fragment, or at a byte that is white space in some encoding.
func cutAtStrayByte(path string) string {
	if i := strings.IndexFunc(path, func(c rune) bool { return c == '#' || c > unicode.MaxASCII }); i >= 0 {
		return path[:i]
	}
	return path
}

// forwardedPath returns the path for the endpoint: the client's own if that is safe, or else the clean one. It fails if an
// endpoint could read even that as the path of a route with another backend or other restrictions.
func (t *routeSet) forwardedPath(host string, path cleanPath, matched *route) (string, bool) {
	// A login server has rules for paths too, and cannot know how the endpoint reads one.
	hasLogin := matched.Options.Login != nil
	if hasLogin && mayLeadUp(path.escaped) {
		return "", false
	}

	if path.sent != path.escaped && !hasLogin && !mayLeaveRoot(path.sent) && !t.namesOtherSite(host, path.sent) &&
		!t.isAmbiguous(host, path.sent, ofAnyPath, matched) {
		return path.sent, true
	}

	if !strings.ContainsAny(path.decoded, encodedSlash+encodedSemicolon+`\;`) {
		return path.escaped, true
	}
	return path.escaped, !t.isAmbiguous(host, decodeDots(decodeBackslashes(path.escaped)), ofCleanPath, matched)
}

// namesOtherSite reports whether a path such as //admin.example/ is a relative URL for another host with routes.
func (t *routeSet) namesOtherSite(host, path string) bool {
	path = turnBackslashes(path)
	if !strings.HasPrefix(path, "//") {
		return false
	}

	authority, _, _ := strings.Cut(strings.TrimLeft(path, "/"), "/")
	authority, _, _ = strings.Cut(authority, "#")
	name, _, _ := strings.Cut(authority[strings.LastIndexByte(authority, '@')+1:], ":")

	name, _ = url.PathUnescape(name)    // the server has checked the path
	name, _ = idna.Lookup.ToASCII(name) // it maps an invalid name, too
	name = strings.TrimSuffix(name, ".")

	_, parent, _ := strings.Cut(name, ".")
	return name != "" && name != host && (t.sites[name] != nil || t.sites["*."+parent] != nil)
}

// mayLeaveRoot reports whether dot segments lead above "/" in a reading of a path. A careless file server would follow them.
func mayLeaveRoot(path string) bool {
	readings := []string{path}
	for _, step := range []reinterpretation{decodeSlashes, decodeBackslashes, turnBackslashes, removeParameters} {
		for _, reading := range readings {
			readings = append(readings, step(reading))
		}
	}
	return slices.ContainsFunc(readings, leavesRoot)
}

func leavesRoot(path string) bool {
	depth := 0
	for segment := range strings.SplitSeq(path, "/") {
		switch dotsOfEscaped(segment) {
		case "", ".":
		case "..":
			depth--
		default:
			depth++
		}

		if depth < 0 {
			return true
		}
	}
	return false
}

// isAmbiguous reports whether some steps can turn an escaped path into one that is not treated like the matched route.
func (t *routeSet) isAmbiguous(host, path string, steps []reinterpretation, matched *route) bool {
	if s := t.sites[host]; s != nil && s.hasRoot && !s.isMixed {
		return false
	}

	hasPatterns := t.hasPatterns(host)
	budget := patternBudget
	alike := []*route{matched}

	return anyReading(path, steps, func(decoded string) bool {
		if budget -= len(decoded); budget < 0 && hasPatterns {
			return true
		}

		found := t.find(host, decoded)
		if found != nil && found.IsImplied() {
			found = t.find(host, "/"+encodedSlash) // the route whose start page the redirect replaces
		}
		if slices.Contains(alike, found) {
			return false
		}

		alike = append(alike, found)
		return found == nil || !found.isLike(matched)
	})
}

// hasPatterns reports whether regular expressions choose among the routes of a host.
func (t *routeSet) hasPatterns(host string) bool {
	hosts := router.Hosts(host)
	return slices.ContainsFunc(hosts[:], func(name string) bool { return t.sites[name] != nil && t.sites[name].hasPatterns })
}

// anyReading reports whether some steps can turn an escaped path into a decoded one that is bad, or into too many.
func anyReading(path string, steps []reinterpretation, isBad func(decoded string) bool) bool {
	readings := []string{path}
	for i := 0; i < len(readings); i++ {
		if decoded, _ := decodePath(readings[i]); isBad(decoded) { // no step splits an escape
			return true
		}

		for _, step := range steps {
			if reading := step(readings[i]); !slices.Contains(readings, reading) {
				readings = append(readings, reading)
			}
		}
		if len(readings) > maxReadings {
			return true
		}
	}
	return false
}

// mayLeadUp reports whether a reading of an escaped path has the segment "..".
func mayLeadUp(path string) bool {
	path = decodeDots(path)
	hasDots := func(decoded string) bool { return strings.Contains(decoded+"/", "/../") }
	return strings.Contains(path, "..") && anyReading(decodeBackslashes(path), ofCleanPath, hasDots)
}

// isLike reports whether two routes have the same backend and restrictions. It names the fields that may differ, so that
// it cannot miss a new restriction.
func (r *route) isLike(other *route) bool {
	treatment := func(r ingress.Route) ingress.Route {
		r.Document = ""
		r.Host = ""
		r.Match = ""
		r.Path = ""
		r.StandIn = ""
		r.Timeouts = ingress.Timeouts{}
		r.Extras.ProxyRedirect = nil
		r.Extras.Affinity = nil
		return r
	}
	return r.Backend == other.Backend && reflect.DeepEqual(treatment(*r.Route), treatment(*other.Route))
}

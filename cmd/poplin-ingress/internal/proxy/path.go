package proxy

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// In the path that routes are matched with, these bytes stand for %2F and %3B. Unlike "/" and ";", they are data.
const (
	encodedSlash     = "\x00"
	encodedSemicolon = "\x01"
)

// maxReadings bounds the work for one path. A path that can be read in more ways counts as ambiguous.
const maxReadings = 32

var hideSeparators = strings.NewReplacer("%2F", "%00", "%2f", "%00", "%3B", "%01", "%3b", "%01")

// cleanPath is the path of a request without dot segments and doubled slashes.
type cleanPath struct {
	escaped string // for the endpoint; it keeps the client's percent-encoding
	decoded string // for the routes
}

// newCleanPath cleans the path of a request's target. It fails if the target has no path, or one with a NUL.
func newCleanPath(target *url.URL) (cleanPath, bool) {
	// EscapedPath alone would turn %2F into a slash if the client has left any other byte unescaped.
	escaped := escapeStrayBytes(cmp.Or(target.RawPath, target.EscapedPath(), "/"))
	if target.Opaque != "" || escaped[0] != '/' || strings.Contains(escaped, "%00") {
		return cleanPath{}, false
	}

	escaped = removeDots(mergeSlashes(escaped), dotsOfEscaped)
	if !strings.Contains(escaped, "%") {
		return cleanPath{escaped, escaped}, true
	}

	decoded, err := url.PathUnescape(hideSeparators.Replace(escaped))
	return cleanPath{escaped, decoded}, err == nil
}

// escapeStrayBytes percent-encodes the bytes that net/url does not send as they are.
func escapeStrayBytes(path string) string {
	isStray := func(c rune) bool {
		return c > '~' || !isAlphanumeric(byte(c)) && !strings.ContainsRune("/-._~%!$&'()*+,;=:@[]", c)
	}
	if !strings.ContainsFunc(path, isStray) {
		return path
	}

	var out []byte
	for _, c := range []byte(path) {
		if isStray(rune(c)) {
			out = fmt.Appendf(out, "%%%02X", c)
		} else {
			out = append(out, c)
		}
	}
	return string(out)
}

func mergeSlashes(path string) string {
	for strings.Contains(path, "//") {
		path = strings.ReplaceAll(path, "//", "/")
	}
	return path
}

// dotsOfEscaped decodes the dots of a segment that is short enough to be a dot segment.
func dotsOfEscaped(segment string) string {
	if len(segment) > len("%2e%2e") {
		return segment
	}
	return strings.ReplaceAll(strings.ToLower(segment), "%2e", ".")
}

// removeDots resolves the segments that decode to "." and "..", as in RFC 3986, section 5.2.4.
func removeDots(path string, decode func(segment string) string) string {
	if !strings.Contains(path, "/.") && !strings.Contains(path, "/%2") {
		return path
	}

	var kept []string
	segments := strings.Split(path[1:], "/")
	for i, segment := range segments {
		switch decode(segment) {
		case "..":
			kept = kept[:max(len(kept)-1, 0)]
		case ".":
		default:
			kept = append(kept, segment)
			continue
		}

		if i == len(segments)-1 {
			kept = append(kept, "")
		}
	}
	return "/" + strings.Join(kept, "/")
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

// reinterpretations are the steps by which servers change a path before they use it. They differ in which they take,
// and in the order.
var reinterpretations = [...]func(string) string{
	func(path string) string { return strings.ReplaceAll(path, encodedSlash, "/") },
	func(path string) string { return strings.ReplaceAll(path, encodedSemicolon, ";") },
	func(path string) string { return strings.ReplaceAll(path, `\`, "/") },
	func(path string) string { return removeDots(path, func(segment string) string { return segment }) },
	removeParameters,
	mergeSlashes,
}

// isAmbiguous reports whether an endpoint could read the path as one that does not belong to the matched route.
func (t router) isAmbiguous(host string, path cleanPath, matched *route) bool {
	if !strings.ContainsAny(path.decoded, encodedSlash+encodedSemicolon+`\;`) {
		return false
	}

	readings := []string{path.decoded}
	for i := 0; i < len(readings); i++ {
		for _, reinterpret := range reinterpretations {
			reading := reinterpret(readings[i])
			if slices.Contains(readings, reading) {
				continue
			}
			if len(readings) == maxReadings || t.find(host, reading) != matched {
				return true
			}
			readings = append(readings, reading)
		}
	}
	return false
}

package outage

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/maphash"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// visit is what a request asks for.
type visit struct {
	section, family section // the family is the section of the first segment alone
	path, url       uint64  // hashes, which are equal without a query
	pattern         uint64  // a hash of the method and the URL, without the IDs in its path
	isRoot          bool    // a GET for the route's own path without a query, like that of a probe
}

func visitOf(x *Exchange) visit {
	method, path, query := x.Request.Method, x.Path, x.Request.URL.RawQuery
	seed := x.route.health.watcher.seed

	var pattern maphash.Hash
	pattern.SetSeed(seed)
	pattern.WriteString(method)
	for segment := range strings.SplitSeq(path, "/") {
		pattern.WriteByte('/')
		if !isID(segment) {
			pattern.WriteString(segment)
		}
	}
	pattern.WriteString("?" + query)

	v := visit{
		path:    maphash.Comparable(seed, [...]string{path, ""}),
		url:     maphash.Comparable(seed, [...]string{path, query}),
		pattern: pattern.Sum64(),
		isRoot:  path == x.route.Root() && method == http.MethodGet && query == "",
	}
	v.section, v.family = x.route.sectionsOf(method, path)
	return v
}

// isID reports whether a segment of a path is a number, a UUID or a digest.
func isID(segment string) bool {
	const shortestDigest = 16
	hasOnly := func(characters string) bool { return strings.Trim(segment, characters) == "" }
	return segment != "" && (hasOnly("0123456789") || (len(segment) >= shortestDigest && hasOnly("0123456789abcdefABCDEF-")))
}

// urlSet has hashes of URLs, the latest first.
type urlSet [32]uint64

func (set *urlSet) has(url uint64) bool { return slices.Contains(set[:], url) }

func (set *urlSet) add(url uint64) {
	if !set.has(url) {
		copy(set[1:], set[:])
		set[0] = url
	}
}

func (set *urlSet) remove(url uint64) {
	if i := slices.Index(set[:], url); i >= 0 {
		set[i] = 0
	}
}

// speeds says which patterns are answered without delay as a rule. A long poll is that fast only while events wait.
// Each prompt answer adds one to the score of its pattern, and each slow one halves it.
type speeds map[uint64]uint8

const (
	maxPatterns = 64
	fastScore   = 4
	maxScore    = 16
)

func (s speeds) isFast(pattern uint64) bool { return s[pattern] >= fastScore }

func (s speeds) add(pattern uint64, isPrompt bool) {
	score, isKnown := s[pattern]
	if !isKnown && len(s) >= maxPatterns {
		lowest := slices.Min(slices.Collect(maps.Values(s)))
		maps.DeleteFunc(s, func(_ uint64, score uint8) bool { return score == lowest })
	}

	if isPrompt {
		s[pattern] = min(score+1, maxScore)
	} else {
		s[pattern] = score / 2
	}
}

// section identifies the requests of a route that probably reach the same code: those with the same method, and the same
// first segment below the route's path. All first segments with a digit are alike, since most are IDs. Paths that end
// with a word are apart from those that end with an ID, because a malformed ID makes many a healthy application fail.
//
// The value is three positions in a sectionSet. Such sets are saved, so the hash must not change.
type section [3]uint16

func (r *Route) sectionOf(method, path string) section {
	s, _ := r.sectionsOf(method, path)
	return s
}

// sectionsOf also returns the section that the path would have if it ended with an ID.
func (r *Route) sectionsOf(method, path string) (_, family section) {
	pathInRoute := strings.Trim(strings.TrimPrefix(path, r.Root()), "/")
	segment, rest, _ := strings.Cut(pathInRoute, "/")
	if strings.ContainsAny(segment, "0123456789") {
		segment = "0"
	}

	key := method + " " + segment
	family = hashSection(key)
	if last := rest[strings.LastIndex(rest, "/")+1:]; last == "" || isID(last) {
		return family, family
	}
	return hashSection(key + " " + strconv.Itoa(strings.Count(pathInRoute, "/"))), family
}

func hashSection(key string) (s section) {
	sum := sha256.Sum256([]byte(key))
	for i := range s {
		s[i] = binary.BigEndian.Uint16(sum[2*i:]) % sectionBits
	}
	return s
}

const sectionBits = 1024

// sectionSet is a Bloom filter. With 50 members, it mistakes one of 400 other sections for a member.
type sectionSet [sectionBits / 32]uint32

func (set *sectionSet) add(s section) {
	for _, bit := range s {
		set[bit/32] |= 1 << (bit % 32)
	}
}

func (set *sectionSet) has(s section) bool {
	for _, bit := range s {
		if set[bit/32]&(1<<(bit%32)) == 0 {
			return false
		}
	}
	return true
}

package proxy

import (
	"cmp"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema/router"
)

// passesRewrite sets the path and the query for the endpoint. If the endpoint must not get them, it answers and returns false.
func (x *exchange) passesRewrite() bool {
	if x.route.rewrites() {
		x.forwarded, x.query = x.route.rewrite(x.path, x.query)

		// A group can make a dot segment of a harmless name, as /static(.*) does with /static../secret.
		if mayLeadUp(x.forwarded) {
			x.answer(http.StatusBadRequest)
			return false
		}
	}

	reachesBelow := actsOnSubtree(x.request) && x.containsRestriction(x.path.decoded, x.forwarded)
	if reachesBelow || x.isDetour(x.path.decoded, x.forwarded) || x.writesAroundRestriction() {
		x.answer(http.StatusForbidden)
		return false
	}
	return true
}

// isDetour reports whether the endpoint could read an escaped path as one that another route keeps this client from sending.
// requested is the decoded path from which it was made.
func (x *exchange) isDetour(requested, forwarded string) bool {
	if x.isClosed(forwarded) {
		return true
	}

	guardsOf := x.state.routes.table.Guards(x.route.paths, x.host, requested)
	if guardsOf == nil {
		return false
	}

	keepsOut := func(guard *route) bool {
		x.isGuarded = true
		return guard.Guarded || !guard.admits(x.knownClient()) || !x.route.Options.HasLoginsOf(guard.Options)
	}

	// A route that changes the URL is also compared with the patterns of other hosts.
	meetsPatterns := x.route.rewrites() || x.route.Options.UpstreamHost != "" || x.state.routes.hasPatterns(x.host)
	budget := patternBudget

	return anyReading(forwarded, ofAnyPath, func(target string) bool {
		budget -= len(target)
		return (meetsPatterns && budget < 0) || slices.ContainsFunc(guardsOf(target), keepsOut)
	})
}

// isClosed reports whether the endpoint could read an escaped path as one that the request's route closes to this client.
func (x *exchange) isClosed(forwarded string) bool {
	closures := x.route.closures
	if len(closures) == 0 {
		return false
	}

	meetsPatterns := slices.ContainsFunc(closures, (*router.Closure).HasPatterns)
	budget := patternBudget

	return anyReading(forwarded, ofAnyPath, func(target string) bool {
		keepsOut := func(c *router.Closure) bool {
			if !c.Has(target) {
				return false
			}

			x.isGuarded = true
			return len(c.Allow)+len(c.Deny) == 0 || !isInRanges(x.knownClient(), c.Allow, c.Deny)
		}

		budget -= len(target)
		return (meetsPatterns && budget < 0) || slices.ContainsFunc(closures, keepsOut)
	})
}

func (r *route) rewrites() bool { return r.Options.Rewrite != "" }

// rewrite returns the escaped path and the query for the endpoint. As in nginx, the client's query follows that of the
// template, unless the template ends with a question mark.
func (r *route) rewrite(path cleanPath, query string) (newPath, newQuery string) {
	if !r.rewrites() {
		return path.escaped, query
	}

	template, dropsQuery := strings.CutSuffix(r.Options.Rewrite, "?")
	newPath, newQuery, _ = strings.Cut(expandURL(template, r.groupsOf(path)), "?")

	switch {
	case dropsQuery || query == "":
	case newQuery == "":
		newQuery = query
	default:
		newQuery += "&" + query
	}
	return mergeSlashes(newPath), newQuery
}

// groupsOf returns the groups of the route's pattern in a path. They keep the client's percent-encoding, so that an
// escaped slash or question mark stays data.
func (r *route) groupsOf(path cleanPath) variables {
	var bounds []int
	if pattern := r.paths.Pattern(); pattern != nil {
		bounds = pattern.FindStringSubmatchIndex(path.decoded)
	}

	return func(name string) string {
		i := 2 * groupNumber(name)
		if i == 0 || i >= len(bounds) || bounds[i] < 0 {
			return ""
		}
		return path.escaped[path.escapedOffset(bounds[i]):path.escapedOffset(bounds[i+1])]
	}
}

// groupNumber returns the group that a variable names, or 0.
func groupNumber(name string) int {
	if len(name) != 1 || name < "1" || name > "9" {
		return 0
	}
	return int(name[0] - '0')
}

// escapedOffset converts an offset in the decoded path to one in the escaped path.
func (p cleanPath) escapedOffset(decoded int) (offset int) {
	for range decoded {
		if p.escaped[offset] == '%' {
			offset += len("%2F")
		} else {
			offset++
		}
	}
	return offset
}

// rewriteHeader tells the endpoint the name and the prefix that the route has for it.
func (x *exchange) rewriteHeader(out *http.Request) {
	out.Host = cmp.Or(x.route.Options.UpstreamHost, out.Host)
	if prefix := x.route.Options.ForwardedPrefix; prefix != "" {
		out.Header.Set("X-Forwarded-Prefix", mergeSlashes(os.Expand(prefix, x.variable)))
	}
}

// endpointHost returns the name of the site that endpoints see in a request for a host.
func (r *route) endpointHost(host string) string {
	name, _, _ := hostName(r.Options.UpstreamHost)
	return cmp.Or(name, host)
}

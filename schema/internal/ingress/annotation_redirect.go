package ingress

import (
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/text"
)

// readRedirects reads the annotations that send clients elsewhere.
func (r *optionReader) readRedirects() {
	r.readLocation("permanent-redirect", 301)
	r.readLocation("temporal-redirect", 302) // it wins, as in ingress-nginx

	// A site works without these two, so a mistake in them does not close it.
	if a, found := r.list.take("app-root"); found {
		if u, err := readURL(a.value); err != nil || u.host != "" || isStartPage(u) {
			r.out.ignore(a, "it must be a path below /, such as /app")
		} else {
			r.out.appRoot = u.target
		}
	}

	if a, found := r.list.take("from-to-www-redirect"); found {
		r.out.redirectsWWW = strings.EqualFold(a.value, "true")
		if !r.out.redirectsWWW && !strings.EqualFold(a.value, "false") && !strings.EqualFold(a.value, "off") {
			r.out.ignore(a, `it must be "true" or "false"`)
		}
	}
}

// emptyAtStartPage matches the variables that add nothing to the path of a request for "/", or only slashes.
var emptyAtStartPage = anyOf(`\$\{%s\}`, `(request_)?uri is_args args [1-9]`)

// isStartPage reports whether a relative URL leads a request for "/" back there.
func isStartPage(u urlTemplate) bool {
	path, _, _ := strings.Cut(u.path(), "${is_args}")
	return cleanPath(emptyAtStartPage().ReplaceAllString(path, "")) == "/"
}

func (r *optionReader) readLocation(name string, status int) {
	a, found := r.list.take(name)
	code, hasCode := r.list.take(name + "-code")
	if !found {
		if hasCode {
			r.out.ignore(code, "it needs "+name)
		}
		return
	}

	if hasCode {
		if status, _ = strconv.Atoi(code.value); !slices.Contains([]int{301, 302, 303, 307, 308}, status) {
			r.Refuse(code.at(), "the annotation %s must be 301, 302, 303, 307 or 308", code.key)
		}
	}

	u, err := readURL(a.value)
	if err != nil {
		r.Refuse(a.at(), "the annotation %s %v", a.key, err)
	}
	r.out.Location = &schema.RouteLocation{URL: u.String(), Status: status}
}

var ownOrigin = text.Pattern(`(?:https?|\$\{scheme\})://\$\{(?:http_)?host\}(/|\$\{\w*uri\})`)

// finishRedirects adapts the redirects of an Ingress to one of its routes. None leads to a host that the client has chosen.
func (c *conversion) finishRedirects(r *routeDraft) {
	urls := ""
	if location := r.Options.Location; location != nil {
		urls = location.URL
	}
	if r.Host != "" {
		return
	}

	if r.Options.Login != nil {
		login := *r.Options.Login
		if at := ownOrigin().FindStringIndex(login.SignIn); strings.HasPrefix(login.SignIn, "/") || (at != nil && at[0] == 0) {
			login.SignIn = ownOrigin().ReplaceAllString(login.SignIn, "$1")
		}

		r.Options.Login = &login
		page, _, _ := strings.Cut(login.SignIn, "?") // the login server checks the URL to return to
		urls += page
	}

	if r.Refusal == "" && hostVariable().MatchString(urls) {
		r.Refusal = "it has no host, so each client could choose the $host of its redirect; give the rule a host"
		c.Warn(r.at, "%s%s", notServed(r.at), r.Refusal)
	}
}

// addImpliedRoutes adds the redirects of app-root and from-to-www-redirect for each host that the Ingress serves.
func (d *Document) addImpliedRoutes() {
	isDone := map[string]bool{}
	for _, r := range d.routes {
		if isDone[r.Host] || r.Refusal != "" || (r.Host == "" && r.Match == schema.MatchDefault && d.hasRules) {
			continue
		}
		isDone[r.Host] = true

		if root := d.options.appRoot; root != "" && d.options.Location == nil {
			if r.Host != "" {
				root = "${scheme}://${http_host}" + root
			}
			d.routes = append(d.routes, r.implied(schema.MatchExact, root, 302))
		}
		if d.options.redirectsWWW {
			d.addWWWRoute(r)
		}
	}
}

// addWWWRoute sends the visitors of the other name to the host of a route.
func (d *Document) addWWWRoute(r routeDraft) {
	alias, hasWWW := strings.CutPrefix(r.Host, "www.")
	if !hasWWW {
		alias = "www." + r.Host
	}
	if !schema.IsDNSName(alias) || formats.IsIP(r.Host) {
		return
	}

	scheme := "${scheme}"
	if r.Redirect {
		scheme = "https"
	}

	route := r.implied(schema.MatchPrefix, scheme+"://"+r.Host+"${request_uri}", 308)
	route.Host = alias
	route.Redirect = false
	route.aliasOf = r.Host
	d.routes = append(d.routes, route)
}

// implied returns a redirect for the path "/" beside a route. It reveals nothing that needs a login.
func (r routeDraft) implied(match schema.PathMatch, url string, status int) routeDraft {
	r.Match = match
	r.Path = "/"
	r.StandIn = ""
	r.IsLoosePrefix = false
	r.Backend = schema.RouteBackend{}
	r.Extras = schema.RouteExtras{}
	r.Options = schema.RouteOptions{Location: &schema.RouteLocation{URL: url, Status: status, IsImplied: true}}
	return r
}

func (r *routeDraft) isImplied() bool {
	return r.Options.Location != nil && r.Options.Location.IsImplied
}

package ingress

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// DescribeLogins says what a client needs for a route, or returns "". Like the functions below, it is for plan and status.
func DescribeLogins(o schema.RouteOptions) string {
	var parts []string
	if o.Password != nil {
		parts = append(parts, "a password from "+o.Password.Secret.String())
	}
	if login := o.Login; login != nil {
		parts = append(parts, "a login at "+cmp.Or(BackendName(login.Server), login.Host)+login.Target)
	}
	return strings.Join(parts, " and ")
}

// IdentityHeaders returns the headers in which the logins of a route name the user to its endpoints.
func IdentityHeaders(o schema.RouteOptions) (names []string) {
	if o.Login != nil {
		names = append(names, o.Login.Identity...)
	}
	if o.Password != nil && o.Password.UserHeader != "" {
		names = append(names, o.Password.UserHeader)
	}
	return names
}

// DescribeRate describes the rate limit of a route, or returns "".
func DescribeRate(o schema.RouteOptions) string {
	limit := o.RateLimit
	if limit == nil {
		return ""
	}

	var rates []string
	if limit.PerSecond > 0 {
		rates = append(rates, fmt.Sprintf("%d/s (burst %d)", limit.PerSecond, limit.PerSecond*limit.BurstFactor))
	}
	if limit.PerMinute > 0 {
		rates = append(rates, fmt.Sprintf("%d/min (burst %d)", limit.PerMinute, limit.PerMinute*limit.BurstFactor))
	}

	text := "a limit of " + strings.Join(rates, " and ")
	if len(limit.Exempt) > 0 {
		text += fmt.Sprintf(" outside of %v", limit.Exempt)
	}
	return text
}

// DescribeTarget describes the redirect of a route, or what its endpoints get in place of the client's URL. It may return "".
func DescribeTarget(o schema.RouteOptions) string {
	switch {
	case o.Location != nil:
		return fmt.Sprintf("%s (redirect %d)", o.Location.URL, o.Location.Status)
	case o.Rewrite != "":
		return "as " + o.UpstreamHost + o.Rewrite
	case o.UpstreamHost != "":
		return "as host " + o.UpstreamHost
	}
	return ""
}

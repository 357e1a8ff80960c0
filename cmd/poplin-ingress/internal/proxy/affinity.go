package proxy

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// The cookie of a route with affinity is a list of pins, the newest first. A pin stands for an endpoint, and is the same at all
// proxies. There are several, because the routes of a site share the cookie, but may lead to different backends.
//
// An Ingress may give the cookie the name of the application's session, such as JSESSIONID. Once the application uses that name,
// the pins move to the default one. A random text follows them, because some applications adopt any value as a session's ID.
const (
	pinSeparator = "."
	pinLength    = 12 // hexadecimal digits
	maxPins      = 16
)

var affinityValue = regexp.MustCompile(`^([0-9a-f]{12}\.)+[A-Z2-7]{26,}$`)

func pinOf(address netip.AddrPort) string {
	digest := sha256.Sum256([]byte(address.String()))
	return hex.EncodeToString(digest[:pinLength/2])
}

// pins returns those in the request's cookies, or nil if its route has no affinity.
func (x *exchange) pins() []string {
	affinity := x.route.Extras.Affinity
	if affinity == nil {
		return nil
	}
	return x.pinsIn(affinity.Name, schema.DefaultAffinityCookie)
}

func (x *exchange) pinsIn(names ...string) (all []string) {
	for _, name := range slices.Compact(names) {
		for _, cookie := range x.request.CookiesNamed(name) {
			for pin := range strings.SplitSeq(cookie.Value, pinSeparator) {
				if len(pin) == pinLength && len(all) < maxPins && !slices.Contains(all, pin) {
					all = append(all, pin)
				}
			}
		}
	}
	return all
}

// isCookieOfApplication reports whether the response sets a cookie with a name, or the request has one that no proxy has set.
func (x *exchange) isCookieOfApplication(name string, response *http.Response) bool {
	return slices.ContainsFunc(response.Cookies(), func(c *http.Cookie) bool { return c.Name == name }) ||
		slices.ContainsFunc(x.request.CookiesNamed(name), func(c *http.Cookie) bool { return !affinityValue.MatchString(c.Value) })
}

// pinned returns the endpoint of the first pin that belongs to the backend, or nil. b may be nil.
//
// An endpoint that is avoided counts too: one failed request of another visitor must not end all its sessions.
func (b *backend) pinned(pins []string) *endpoint {
	if b == nil {
		return nil
	}

	for _, pin := range pins {
		if e := b.byPin[pin]; e != nil {
			return e
		}
	}
	return nil
}

var sameSiteModes = map[string]http.SameSite{
	"strict": http.SameSiteStrictMode, "lax": http.SameSiteLaxMode, "none": http.SameSiteNoneMode,
}

// addAffinityCookie pins the visitor to the endpoint that has answered, unless its cookie does so already.
func (x *exchange) addAffinityCookie(response *http.Response) {
	affinity := x.route.Extras.Affinity
	if affinity == nil {
		return
	}

	name := affinity.Name
	if x.isCookieOfApplication(name, response) {
		name = schema.DefaultAffinityCookie
	}

	b, pins := x.state.backends[x.route.Backend], x.pinsIn(name, schema.DefaultAffinityCookie)
	if e := b.pinned(pins); e != nil && e.address == x.endpoint {
		return
	}

	others := slices.DeleteFunc(pins, func(pin string) bool { return b.byPin[pin] != nil })
	parts := slices.Concat([]string{pinOf(x.endpoint)}, others[:min(len(others), maxPins-1)], []string{rand.Text()})

	cookie := http.Cookie{
		Name: name, Value: strings.Join(parts, pinSeparator), Path: affinity.Path, Domain: affinity.Domain, MaxAge: affinity.MaxAge,
		SameSite: sameSiteModes[affinity.SameSite], Secure: affinity.Secure || x.origin.secure, HttpOnly: true,
	}
	x.Header().Add("Set-Cookie", cookie.String())
}

package proxy

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// The cookie of a route with affinity is a list of pins, the newest first. A pin stands for an endpoint, and is the same at all
// proxies. There are several, because the routes of a site share the cookie, but may lead to different backends.
const (
	pinSeparator = "."
	pinLength    = 12 // hexadecimal digits
	maxPins      = 16
)

func pinOf(address netip.AddrPort) string {
	digest := sha256.Sum256([]byte(address.String()))
	return hex.EncodeToString(digest[:pinLength/2])
}

// pins returns those in the request's cookie, or nil if its route has no affinity.
func (x *exchange) pins() (all []string) {
	affinity := x.route.Extras.Affinity
	if affinity == nil {
		return nil
	}

	for _, cookie := range x.request.CookiesNamed(affinity.Name) {
		for pin := range strings.SplitSeq(cookie.Value, pinSeparator) {
			if len(pin) == pinLength && len(all) < maxPins {
				all = append(all, pin)
			}
		}
	}
	return all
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
func (x *exchange) addAffinityCookie() {
	affinity := x.route.Extras.Affinity
	if affinity == nil {
		return
	}

	b, pins := x.state.backends[x.route.Backend], x.pins()
	if e := b.pinned(pins); e != nil && e.address == x.endpoint {
		return
	}

	others := slices.DeleteFunc(pins, func(pin string) bool { return b.byPin[pin] != nil })
	pins = append([]string{pinOf(x.endpoint)}, others[:min(len(others), maxPins-1)]...)

	cookie := http.Cookie{
		Name: affinity.Name, Value: strings.Join(pins, pinSeparator), Path: affinity.Path, Domain: affinity.Domain, MaxAge: affinity.MaxAge,
		SameSite: sameSiteModes[affinity.SameSite], Secure: affinity.Secure || x.origin.secure, HttpOnly: true,
	}
	x.Header().Add("Set-Cookie", cookie.String())
}

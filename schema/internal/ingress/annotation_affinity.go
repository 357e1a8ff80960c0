package ingress

import (
	"errors"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

var cookiePath = text.Pattern(`^/[!-:<-~]{0,200}$`) // printable, without a semicolon

// readAffinity reads the annotations that keep a visitor at one endpoint. A mistake in a detail leaves its default.
func (o *routeOptions) readAffinity(list *nginxAnnotations) {
	cookie := &schema.RouteAffinity{Name: schema.DefaultAffinityCookie, Path: "/"}

	isOn := false
	if a, found := list.takeCompatible("cookie-persistence"); found { // HAProxy
		isOn = true
		if err := readCookieName(a.value, cookie); err != nil {
			o.ignore(a, err.Error())
		}
	}
	if a, found := list.takeCompatible("affinity"); found && strings.EqualFold(a.value, "cookie") {
		isOn = true
	} else if found {
		o.ignore(a, `it must be "cookie"`)
	}

	for _, option := range affinityOptions {
		switch a, found := list.takeCompatible(option.name); {
		case !found:
		case !isOn:
			o.ignore(a, "it needs affinity: cookie")
		default:
			if err := option.read(a.value, cookie); err != nil {
				o.ignore(a, err.Error())
			}
		}
	}

	if isOn {
		o.extras.Affinity = cookie
	}
}

var affinityOptions = []struct {
	name string
	read func(value string, cookie *schema.RouteAffinity) error
}{
	{"session-cookie-name", readCookieName},
	{"session-cookie-path", readCookiePath},
	{"session-cookie-domain", readCookieDomain},
	{"session-cookie-expires", readCookieAge},
	{"session-cookie-max-age", readCookieAge},
	{"session-cookie-samesite", readCookieSameSite},
	{"session-cookie-secure", readCookieSecure},

	// A visitor stays when endpoints are added, and moves when its own one fails.
	{"affinity-mode", func(string, *schema.RouteAffinity) error { return nil }},
	{"session-cookie-change-on-failure", func(string, *schema.RouteAffinity) error { return nil }},
}

func readCookieName(value string, cookie *schema.RouteAffinity) error {
	if !headerName().MatchString(strings.ReplaceAll(value, ".", "_")) {
		return errors.New("a name has only letters, digits and . _ -; the cookie is " + schema.DefaultAffinityCookie)
	}
	cookie.Name = value
	return nil
}

func readCookiePath(value string, cookie *schema.RouteAffinity) error {
	if !cookiePath().MatchString(value) {
		return errors.New("it must be a path, such as /shop")
	}
	cookie.Path = value
	return nil
}

func readCookieDomain(value string, cookie *schema.RouteAffinity) error {
	domain := strings.ToLower(strings.TrimPrefix(value, "."))
	if !schema.IsDNSName(domain) {
		return errors.New("it must be a domain, such as example.com")
	}
	cookie.Domain = domain
	return nil
}

func readCookieAge(value string, cookie *schema.RouteAffinity) error {
	seconds, err := readSeconds(value)
	if err != nil {
		return errors.New("it " + err.Error())
	}
	cookie.MaxAge = max(seconds, 0)
	return nil
}

func readCookieSameSite(value string, cookie *schema.RouteAffinity) error {
	mode := strings.ToLower(value)
	if !slices.Contains([]string{"strict", "lax", "none"}, mode) {
		return errors.New("it must be Strict, Lax or None")
	}
	cookie.SameSite = mode
	return nil
}

func readCookieSecure(value string, cookie *schema.RouteAffinity) (err error) {
	if cookie.Secure, err = readSwitch(value); err != nil {
		return errors.New("it " + err.Error())
	}
	return nil
}

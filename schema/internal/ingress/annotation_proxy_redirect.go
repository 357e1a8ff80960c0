package ingress

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/router"
)

// readProxyRedirect reads the annotations that correct the redirects of a backend. A mistake in them does not close the site.
func (r *optionReader) readProxyRedirect() {
	from, hasFrom := r.list.take("proxy-redirect-from")
	to, hasTo := r.list.take("proxy-redirect-to")

	switch {
	case !hasFrom && hasTo && !to.isOff():
		r.out.ignore(to, "it needs proxy-redirect-from")
		return
	case !hasFrom || from.isOff() || from.value == "default": // the default replaces a name that no backend sees here
		return
	case to.value == "" || to.isOff():
		r.out.ignore(from, "it needs proxy-redirect-to")
		return
	}

	redirect, err := readRedirectStart(from.value)
	if err != nil {
		r.out.ignore(from, "it "+err.Error())
		return
	}
	if redirect.To, err = readTemplate(to.value); err != nil {
		r.out.ignore(to, "it "+err.Error())
		return
	}
	r.out.extras.ProxyRedirect = &redirect
}

// readRedirectStart reads the start of a URL. As in nginx, ~ begins a regular expression, and ~* one that ignores case.
func readRedirectStart(value string) (schema.RouteProxyRedirect, error) {
	pattern, isPattern := strings.CutPrefix(value, "~")
	if !isPattern {
		template, err := readTemplate(value)
		if err == nil && template == "" {
			err = errors.New("must be the start of a URL, such as http://app:8080/")
		}
		return schema.RouteProxyRedirect{From: template}, err
	}

	if rest, ignoresCase := strings.CutPrefix(pattern, "*"); ignoresCase {
		pattern = "(?i)" + rest
	}
	if _, err := regexp.Compile(pattern); err != nil || len(pattern) > maxPath {
		return schema.RouteProxyRedirect{}, fmt.Errorf("must be a regular expression in Go's syntax, of at most %d bytes", maxPath)
	}

	// The limits of a path's pattern also bound the work for each redirect.
	if _, err := router.Compile(&schema.Route{Match: schema.MatchPattern, Path: "/|" + pattern}); err != nil {
		return schema.RouteProxyRedirect{}, fmt.Errorf("is no usable regular expression: %w", err)
	}
	return schema.RouteProxyRedirect{From: pattern, IsPattern: true}, nil
}

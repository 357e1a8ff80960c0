package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// readLogin reads the annotations for a login server. Resolve finds the server, because that takes the other documents.
func (r *optionReader) readLogin() {
	// The proxy asks about each request, keeps its connections, and always passes cookies on.
	for name := range strings.FieldsSeq(`auth-cache-key auth-cache-duration auth-always-set-cookie auth-keepalive
		auth-keepalive-requests auth-keepalive-timeout auth-keepalive-share-vars`) {
		r.list.take(name)
	}

	// Without a server, its details mean nothing. The other annotations show that the site expects a login, and so close it.
	if !slices.ContainsFunc(r.list, func(a annotation) bool { return a.key == loginAnnotation }) {
		for _, name := range []string{"auth-method", "auth-request-redirect", "auth-signin-redirect-param"} {
			if a, found := r.list.take(name); found {
				r.out.ignore(a, "it needs auth-url, so no login server protects the routes")
			}
		}
		return
	}

	login := &loginDraft{RouteLogin: schema.RouteLogin{Method: "GET"}, returnParameter: "rd"}
	for _, option := range []struct {
		name string
		read func(value string) error
	}{
		{"auth-url", login.readURL},
		{"auth-method", login.readMethod},
		{"auth-response-headers", login.readIdentity},
		{"auth-request-redirect", func(value string) error { return login.setHeader("X-Auth-Request-Redirect", value) }},
		{"auth-snippet", login.readSnippet},
		{"auth-signin-redirect-param", login.readReturnParameter},
		{"auth-signin", login.readSignIn},
	} {
		if a, found := r.list.take(option.name); found {
			if err := option.read(a.value); err != nil {
				r.lack(a, err.Error())
			}
		}
	}

	login.omitConflictingHeaders()
	r.out.Login = &login.RouteLogin
	r.out.loginURL = login.url
}

const loginAnnotation = nginxPrefix + "auth-url"

// loginDraft is a login while its annotations are read.
type loginDraft struct {
	schema.RouteLogin
	url             urlTemplate
	returnParameter string
}

func (l *loginDraft) readURL(value string) (err error) {
	if l.url, err = readURL(value); err != nil {
		return err
	}

	path, query, _ := strings.Cut(l.url.target, "?")
	switch {
	case l.url.host == "":
		return errors.New("needs a host; write it like http://NAME.NAMESPACE.svc.cluster.local:PORT/PATH")
	case strings.Contains(path, "$") || strings.Contains(query, "${args}") || strings.Contains(l.url.target, "#"):
		return errors.New("must have a fixed path and no $args, or clients could choose what is asked; use variables in parameters")
	}

	l.Host = l.url.host + l.url.port
	l.Target = "/" + strings.TrimPrefix(l.url.target, "/")
	return nil
}

// conflictingHeaders has the endpoints of the servers that fail if a request is described for both ingress-nginx and Traefik,
// and the headers that they must not get. Other servers get all, because one that misses its header may admit anybody.
var conflictingHeaders = []struct {
	path    func() *regexp.Regexp
	headers []string
}{
	// Tinyauth refuses both sets from 5.2 on. Each of its releases reads X-Forwarded-Uri, and the early ones nothing else.
	{anyOf(`/api/auth/%s$`, `nginx traefik caddy`), []string{"X-Original-Url", "X-Original-Uri", "X-Original-Method"}},
	// Older releases of authentik prefer X-Original-Uri to X-Original-Url, and then lack the host.
	{anyOf(`/outpost\.goauthentik\.io/auth/%s$`, `nginx traefik caddy`), []string{"X-Original-Uri"}},
}

// omitConflictingHeaders gives those headers an empty value, unless a snippet has set them.
func (l *loginDraft) omitConflictingHeaders() {
	for _, server := range conflictingHeaders {
		if !server.path().MatchString(l.url.path()) {
			continue
		}

		headers := map[string]string{}
		for _, name := range server.headers {
			headers[name] = ""
		}
		maps.Copy(headers, l.Headers)
		l.Headers = headers
	}
}

func (l *loginDraft) readMethod(value string) error {
	l.Method = strings.ToUpper(value)
	if !slices.Contains([]string{"GET", "HEAD", "POST", "PUT"}, l.Method) {
		return errors.New("must be GET, HEAD, POST or PUT")
	}
	return nil
}

// maxLoginHeaders limits each list of headers. The proxy gets a copy for each route.
const maxLoginHeaders = 32

var (
	headerName    = text.Pattern(`^[\w-]{1,100}$`)
	framingHeader = anyOf(`(?i)^%s$`, `host connection content-length transfer-encoding upgrade te trailer expect`)
	commentLine   = text.Pattern(`(?m)^\s*#.*$`)
	// headerDirective matches one directive at the start of a snippet, and a comment after it.
	headerDirective = text.Pattern(`^proxy_set_header\s+["']?([\w-]+)["']?\s+` +
		`(?:"([^"\\]*)"|'([^'\\]*)'|([^\s;"'\\]+))\s*;\s*(?:#.*\s*)?`)
)

func (l *loginDraft) readIdentity(value string) error {
	for name := range strings.SplitSeq(commentLine().ReplaceAllString(value, ""), ",") {
		switch name = strings.TrimSpace(name); {
		case name == "" || strings.EqualFold(name, "Set-Cookie"): // that is for the client
		case !headerName().MatchString(name) || framingHeader().MatchString(name):
			return fmt.Errorf("has %.60q, which cannot be passed on; write names of headers, separated by commas", name)
		case len(l.Identity) == maxLoginHeaders:
			return fmt.Errorf("has more than %d headers", maxLoginHeaders)
		default:
			l.Identity = append(l.Identity, canonicalHeader(name))
		}
	}

	slices.Sort(l.Identity)
	return nil
}

func (l *loginDraft) readSnippet(value string) error {
	for rest := strings.TrimSpace(commentLine().ReplaceAllString(value, "")); rest != ""; {
		parts := headerDirective().FindStringSubmatch(rest)
		if parts == nil {
			return errors.New("may only have lines of the form `proxy_set_header NAME VALUE;`; " +
				"for headers to the application, write auth-response-headers")
		}

		if err := l.setHeader(parts[1], cmp.Or(parts[2:]...)); err != nil {
			return err
		}
		rest = rest[len(parts[0]):]
	}
	return nil
}

func (l *loginDraft) setHeader(name, value string) error {
	template, err := readTemplate(value)

	switch name = canonicalHeader(name); {
	case err != nil:
		return err
	case name == "Host":
		l.Host = template
	case framingHeader().MatchString(name) && template == "":
	case framingHeader().MatchString(name) || !headerName().MatchString(name):
		return fmt.Errorf("cannot set the header %.60s; remove that line", name)
	case len(l.Headers) == maxLoginHeaders:
		return fmt.Errorf("has more than %d headers", maxLoginHeaders)
	case l.Headers == nil:
		l.Headers = map[string]string{name: template}
	default:
		l.Headers[name] = template
	}
	return nil
}

var headerInitial = text.Pattern(`(^|-)[a-z]`)

// canonicalHeader spells the name of a header as net/http does.
func canonicalHeader(name string) string {
	return headerInitial().ReplaceAllStringFunc(strings.ToLower(name), strings.ToUpper)
}

func (l *loginDraft) readReturnParameter(value string) error {
	if !headerName().MatchString(value) {
		return errors.New("must be the name of a parameter, such as rd")
	}

	l.returnParameter = value
	return nil
}

// readSignIn adds the URL to return to, unless the value has that parameter.
func (l *loginDraft) readSignIn(value string) error {
	u, err := readURL(value)
	if err != nil {
		return err
	}
	l.SignIn = u.String()

	const back = "=${scheme}://${http_host}${escaped_request_uri}"
	switch _, query, hasQuery := strings.Cut(l.SignIn, "?"); {
	case !hasQuery:
		l.SignIn += "?" + l.returnParameter + back
	case !strings.Contains("&"+query, "&"+l.returnParameter+"="):
		l.SignIn += "&" + l.returnParameter + back
	}
	return nil
}

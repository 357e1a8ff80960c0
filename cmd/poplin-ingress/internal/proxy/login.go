package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
)

// maxVerdictBody is how much of a login server's page is read, so that its connection can be used again.
const maxVerdictBody = 64 << 10

// verdict is the response of a login server.
type verdict struct {
	outage.Verdict
	header http.Header
}

// passesLogin asks the route's login server about the request. Unless that agrees, it answers and returns false.
func (x *exchange) passesLogin() bool {
	login := x.route.Options.Login
	if login == nil {
		return true
	}

	x.verdict = x.askLoginServer()
	if err := x.request.Context().Err(); err != nil {
		x.fail(err)
		return false
	}

	switch status := x.verdict.Status; {
	case status/100 == 2 && !x.route.watched.HasOpenLogin(x.request):
		return true
	case status == 0 || status/100 == 2:
		x.answer(http.StatusServiceUnavailable)
	case status == http.StatusUnauthorized && login.SignIn != "" && x.canSignIn():
		x.redirect(expandURL(login.SignIn, x.variable), http.StatusFound)
	case status/100 == 3 && isCall(x.request):
		x.answer(http.StatusUnauthorized)
	case status/100 == 3:
		x.redirect(x.verdict.header.Get("Location"), status)
	default:
		x.Header()["WWW-Authenticate"] = x.challenges()
		x.answer(status)
	}
	return false
}

// canSignIn reports whether the client may be a browser that shows a sign-in page. Other clients wait for a challenge before
// they send their password, or would take that page for the result of their request.
func (x *exchange) canSignIn() bool {
	r := x.request
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodPost {
		return false
	}
	if strings.HasPrefix(r.UserAgent(), "git/") {
		return false // nothing else sets its first request apart from that of curl
	}
	if isCall(r) {
		return false
	}

	isBasic := func(challenge string) bool { return strings.HasPrefix(strings.ToLower(challenge), "basic") }
	usesPassword := r.Header["Authorization"] != nil || slices.ContainsFunc(x.verdict.header.Values("WWW-Authenticate"), isBasic)
	return !usesPassword || strings.Contains(r.Header.Get("Accept"), "text/html")
}

// isCall reports whether a request is one of gRPC or gRPC-Web. Their clients follow no redirect, and read 401 as UNAUTHENTICATED.
func isCall(r *http.Request) bool {
	return strings.HasPrefix(strings.ToLower(r.Header.Get("Content-Type")), "application/grpc")
}

// challenges returns WWW-Authenticate for a refused client. Servers such as oauth2-proxy take a password, but do not ask for it.
// Browsers get no such challenge, because they would show a dialog.
func (x *exchange) challenges() []string {
	challenges := x.verdict.header.Values("WWW-Authenticate")
	if challenges == nil && x.verdict.Status == http.StatusUnauthorized && !strings.HasPrefix(x.request.UserAgent(), "Mozilla/") {
		return []string{`Basic realm="` + x.host + `"`}
	}
	return challenges
}

// addLoginCookies gives the client the cookies of the login server, which may have renewed a session.
func (x *exchange) addLoginCookies() {
	for _, cookie := range x.verdict.header["Set-Cookie"] {
		x.Header().Add("Set-Cookie", cookie)
	}
}

// askLoginServer sends the request's header to an endpoint of the login server, and to others if that one fails.
func (x *exchange) askLoginServer() verdict {
	server := x.route.Options.Login.Server
	timeout := x.proxy.limits.login

	question := &exchange{proxy: x.proxy, state: x.state, start: time.Now()}
	question.route = &route{traffic: x.route.traffic, Route: &ingress.Route{
		Backend: ingress.BackendName(server), Protocol: server.Protocol, Timeouts: ingress.Timeouts{Connect: timeout / 2, Read: timeout},
	}}

	ctx, cancel := context.WithTimeout(context.WithValue(x.request.Context(), exchangeKey{}, question), 2*timeout)
	defer cancel()
	question.request = x.loginRequest().WithContext(ctx)
	question.host, _, _ = hostName(question.request.Host)

	response, err := balancer{}.RoundTrip(question.request)
	fault := ingress.Fault{Cause: cmp.Or(question.cause, ingress.NoResponse), Endpoint: question.endpoint, IsOfLogin: true}
	if errors.Is(err, errNoEndpoints) {
		fault.Cause = ingress.NotForwarded
	}
	if err != nil {
		return verdict{Verdict: outage.Verdict{Fault: fault}}
	}

	defer response.Body.Close()
	defer time.AfterFunc(x.proxy.limits.prompt, cancel).Stop()
	_, _ = io.CopyN(io.Discard, response.Body, maxVerdictBody) // only the header matters

	if !isVerdict(response) {
		fault.Cause = ingress.ServerError
		fault.Status = response.StatusCode
		return verdict{Verdict: outage.Verdict{Fault: fault}}
	}
	return verdict{Verdict: outage.Verdict{Status: response.StatusCode}, header: response.Header}
}

// isVerdict reports whether a response is about the client. Servers for Traefik redirect to their sign-in page, while
// a permanent redirect or 404 means that the URL of the server is wrong.
func isVerdict(response *http.Response) bool {
	switch response.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests, http.StatusRequestHeaderFieldsTooLarge:
		return true
	case http.StatusFound, http.StatusSeeOther, http.StatusTemporaryRedirect:
		return response.Header.Get("Location") != ""
	}
	return response.StatusCode/100 == 2
}

// loginHeaders describe a request as both ingress-nginx and Traefik do. A server reads either set, so no client may send one.
var loginHeaders = map[string]string{
	"X-Original-Url":          "${scheme}://${http_host}${request_uri}",
	"X-Original-Uri":          "${request_uri}",
	"X-Original-Method":       "${request_method}",
	"X-Auth-Request-Redirect": "${request_uri}",
	"X-Scheme":                "${scheme}",
	"X-Real-Ip":               "${remote_addr}",
	"X-Forwarded-For":         "${remote_addr}",
	"X-Forwarded-Method":      "${request_method}",
	"X-Forwarded-Proto":       "${scheme}",
	"X-Forwarded-Host":        "${http_host}",
	"X-Forwarded-Uri":         "${request_uri}",
}

// loginRequest returns the request for the login server. It has no body.
func (x *exchange) loginRequest() *http.Request {
	login := x.route.Options.Login
	header := http.Header{}

	for name, values := range x.request.Header {
		usual := http.CanonicalHeaderKey(withHyphens(name))
		_, isSet := login.Headers[usual]
		if !isSet && loginHeaders[usual] == "" && !isForwardingHeader(usual) && !isAboutTransfer(usual) {
			header[name] = values
		}
	}
	x.state.identities[x.route.Backend].removeFrom(header)
	header.Del(oauth2ProxyUser) // a server that returns the request's headers would put it into the access log

	for _, templates := range []map[string]string{loginHeaders, login.Headers} {
		for name, template := range templates {
			header.Del(name)
			if value := os.Expand(template, x.variable); value != "" {
				header.Set(name, value)
			}
		}
	}

	path, query, _ := strings.Cut(expandURL(login.Target, x.variable), "?")
	target := urlOf(path)
	target.RawQuery = query

	return &http.Request{Method: login.Method, Host: os.Expand(login.Host, x.variable), URL: target, Header: header}
}

// isAboutTransfer reports whether a header concerns the connection, the body, or the form of the response.
func isAboutTransfer(name string) bool {
	switch name {
	case "Connection", "Keep-Alive", "Proxy", "Proxy-Connection", "Te", "Trailer", "Upgrade", "Http2-Settings", "Expect", "Range":
		return true
	}
	return strings.HasPrefix(name, "Content-") || strings.HasPrefix(name, "If-")
}

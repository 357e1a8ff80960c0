// Package ui serves a read-only web page of the cluster. It is an unprivileged client of one daemon's socket.
//
// The page in the directory page is plain JavaScript, which the browser runs as it is. It asks the routes below
// /api once a second. They never pass a request on: each calls methods of Daemon, which can only read.
// All text is untrusted. The page puts it only into text nodes, and its content security policy forbids the rest.
package ui

import (
	"cmp"
	"context"
	"crypto/subtle"
	"embed"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

//go:embed page/*.html page/*.css page/*.js page/*.svg
var files embed.FS

// securityPolicy allows only the page's own files, and no conversion of strings to markup.
const securityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// Handler serves the page. The Host header of a request must be an IP address, localhost, or one of hosts.
func Handler(daemon *api.Client, hosts []string) http.Handler {
	page, _ := fs.Sub(files, "page") // fails for invalid paths only

	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServerFS(page))
	handleAPI(mux, client{daemon})

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", securityPolicy)
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Referrer-Policy", "no-referrer")
		header.Set("Cache-Control", "no-store")

		switch {
		case !isAllowedHost(r.Host, hosts):
			http.Error(w, "this host name is not allowed; start `poplin ui` with --allow-host NAME", http.StatusForbidden)
		case strings.HasPrefix(r.URL.Path, "/api/") && isFromOtherSite(r):
			http.Error(w, "other sites cannot ask this page; a script can send the header "+pageHeader+": 1", http.StatusForbidden)
		default:
			mux.ServeHTTP(w, r)
		}
	})
}

// RequireToken serves h only below the path /TOKEN/, which keeps the other users of the machine out. All URLs of the page are
// relative, so the browser sends the token with each request. A cookie would also go to the ports of other users on 127.0.0.1.
func RequireToken(token string, h http.Handler) http.Handler {
	h = http.StripPrefix("/"+token, h)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		given, _, hasSlash := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
		switch {
		case subtle.ConstantTimeCompare([]byte(given), []byte(token)) != 1:
			http.Error(w, "this address lacks the token of the page; open the whole address that `poplin ui` has printed, "+
				"which changes with each start", http.StatusForbidden)
		case !hasSlash:
			http.Redirect(w, r, token+"/", http.StatusFound)
		default:
			h.ServeHTTP(w, r)
		}
	})
}

// isAllowedHost prevents DNS rebinding, by which another site gives its own name the address of this page.
// No site can do that with an address or with localhost. The port may be that of a tunnel.
func isAllowedHost(header string, hosts []string) bool {
	name := header
	if host, _, err := net.SplitHostPort(header); err == nil {
		name = host
	}

	if _, err := netip.ParseAddr(strings.Trim(name, "[]")); err == nil {
		return true
	}

	isName := func(host string) bool {
		return strings.EqualFold(strings.TrimSuffix(host, "."), strings.TrimSuffix(name, "."))
	}
	return isName("localhost") || slices.ContainsFunc(hosts, isName)
}

// pageHeader marks the requests of the page. A browser sends it for another site only if the server consents (CORS), which it never does.
const pageHeader = "Poplin-Page"

// isFromOtherSite reports whether a browser may ask for another site. That cannot read the answer, but could keep the daemon busy.
func isFromOtherSite(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" { // only to HTTPS and loopback
		return site != "same-origin" && site != "none"
	}
	if r.Header.Get(pageHeader) != "" {
		return false
	}
	if source := cmp.Or(r.Header.Get("Origin"), r.Referer()); source != "" {
		u, err := url.Parse(source)
		return err != nil || !strings.EqualFold(u.Host, r.Host)
	}

	// A site can suppress both headers, but cannot make a browser look like a script.
	return strings.HasPrefix(r.UserAgent(), "Mozilla/") && !strings.Contains(r.UserAgent(), "PowerShell/")
}

// Serve answers requests until ctx ends.
func Serve(ctx context.Context, l net.Listener, h http.Handler) error {
	server := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       time.Minute,
		WriteTimeout:      time.Minute,
		MaxHeaderBytes:    64 << 10, // browsers send the cookies of all programs on localhost
	}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()

	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
)

const maxProbedBody = 256 << 10 // bytes

// prober sends the probes of a route.
type prober struct {
	proxy *Proxy
	state *state
	route *route
}

// HasFailed implements outage.Prober.
func (p prober) HasFailed(address netip.AddrPort) bool {
	return p.state.endpoints[address].nextTrial.Load() != nil
}

// Serves implements outage.Prober.
func (p prober) Serves(q outage.Question) bool {
	site, _, _ := hostName(q.History.Host)
	isSameSite := q.Target.Host == q.Endpoint.String() || q.Target.Hostname() == site
	return isSameSite && p.state.routes.find(site, q.Target.Path) == p.route
}

// AskLoginServer implements outage.Prober.
func (p prober) AskLoginServer(ctx context.Context, site outage.Site, path string) outage.Verdict {
	request := &http.Request{Method: http.MethodGet, URL: &url.URL{Path: path}, Header: http.Header{"User-Agent": {outage.ProbeName}}}

	x := &exchange{proxy: p.proxy, state: p.state, route: p.route, request: request.WithContext(ctx), host: site.Host}
	x.origin.secure = site.Secure
	x.path, _ = newCleanPath(request.URL) // the path of a route is clean

	return x.askLoginServer().Verdict
}

// probedTarget returns what an endpoint gets for a URL of a probe.
func (r *route) probedTarget(target url.URL) url.URL {
	out := url.URL{Path: target.Path, RawPath: target.RawPath, RawQuery: target.RawQuery}
	if path, ok := newCleanPath(&out); ok && r.rewrites() && !r.watched.HidesRoot() && r.paths.Matches(path.decoded) {
		out.RawPath, out.RawQuery = r.rewrite(path, out.RawQuery)
		out.Path, _ = url.PathUnescape(out.RawPath) // its parts are valid
	}
	return out
}

// Ask implements outage.Prober.
func (p prober) Ask(ctx context.Context, q outage.Question) outage.Result {
	w := wireOf(p.route.Protocol)
	first := p.send(ctx, w, q)
	mismatches := []ingress.Cause{ingress.HandshakeFailed, ingress.ConnectionClosed, ingress.InvalidResponse}
	if w.http2 || !slices.Contains(mismatches, first.Fault.Cause) {
		return first
	}

	// No document says that an endpoint speaks only gRPC. Such a server answers other requests of HTTP/2 with 415.
	w.http2 = true
	if second := p.send(ctx, w, q); second.Status == http.StatusUnsupportedMediaType || (q.History.GRPC && second.Status != 0) {
		return second
	}
	return first
}

// send uses a new connection, because a kept one may outlive a change of the policies or of the listener.
func (p prober) send(ctx context.Context, w wire, q outage.Question) outage.Result {
	e := p.state.endpoints[q.Endpoint]
	request := &http.Request{
		Method: http.MethodGet, Host: cmp.Or(p.route.Options.UpstreamHost, q.History.Host), Close: true,
		URL:    e.url(w, p.route.endpointHost(q.History.Host), p.route.probedTarget(q.Target)),
		Header: http.Header{"User-Agent": {outage.ProbeName}, "X-Forwarded-Proto": {origin{secure: q.History.Secure}.scheme()}},
	}

	transport := e.newTransport(w)
	defer transport.CloseIdleConnections()

	r := outage.Result{Fault: ingress.Fault{Endpoint: e.address}}
	response, err := transport.RoundTrip(request.WithContext(ctx))
	if err == nil {
		err = p.readPage(response, q)
	}
	if err != nil {
		r.Fault.Cause = causeOf(err, errors.Is(err, errHandshake))
		return r
	}

	if r.Status = response.StatusCode; outage.IsServerError(r.Status) {
		r.Fault.Cause = ingress.ServerError
		r.Fault.Status = r.Status
	} else if r.Status/100 == 3 {
		r.Location, _ = response.Location() // nil if it is missing or invalid
	}
	return r
}

// readPage finds a page that breaks off, and closes the body. One without a length may be a stream, unless it is the
// start page that clients have got whole.
func (p prober) readPage(response *http.Response, q outage.Question) error {
	defer response.Body.Close()

	isStartPage := q.Target.Path == p.route.Root() && q.History.RootWorked
	if response.StatusCode/100 != 2 || declaresStream(response.Header) || (response.ContentLength < 0 && !isStartPage) {
		return nil
	}

	_, err := io.Copy(io.Discard, io.LimitReader(response.Body, maxProbedBody))
	return err
}

// causeOf classifies the error of a transport. inHandshake says that TLS was needed, and has not been established.
func causeOf(err error, inHandshake bool) ingress.Cause {
	netErr, isNetErr := errors.AsType[*net.OpError](err)
	isDial := isNetErr && netErr.Op == "dial"

	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return ingress.ConnectionRefused
	case isDial && netErr.Timeout(), errors.Is(err, errVanished):
		return ingress.ConnectTimeout
	case isDial && !errors.Is(err, syscall.ECONNRESET):
		return ingress.ConnectFailed
	case inHandshake, isAlert(err): // TLS 1.3 refuses a client after the handshake
		return ingress.HandshakeFailed
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, errTimeout):
		return ingress.NoResponse
	case isNetErr, errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return ingress.ConnectionClosed
	}
	return ingress.InvalidResponse
}

package proxy

import (
	"bufio"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// statusClientClosed is nginx's status for a request whose client has left. Only counters and the access log have it.
const statusClientClosed = 499

// exchange is one request and its response. As an http.ResponseWriter it passes each write on at once, and gives up
// on a client that stops reading.
type exchange struct {
	proxy   *Proxy
	state   *state
	request *http.Request
	start   time.Time
	origin  origin
	isGRPC  bool // over HTTP/2

	host, port string
	path       cleanPath
	forwarded  string         // the path for the endpoint
	query      string         // for the endpoint
	verdict    verdict        // zero without a login server
	user       string         // who has given the right password, or ""
	isGuarded  bool           // the restrictions of another route apply too
	route      *route         // or nil
	body       *requestBody   // or nil
	endpoint   netip.AddrPort // of the last attempt
	cause      ingress.Cause  // of the last attempt that failed
	answered   bool           // an endpoint has sent a response

	response
	outcome
}

// response is what an exchange has sent to the client.
type response struct {
	writer  http.ResponseWriter
	control *http.ResponseController

	status          int       // 0 before the final header
	length, written int64     // of the body; length is -1 if it is not known
	flushed         bool      // nothing is buffered
	deadlineSet     time.Time // zero without a deadline
}

type exchangeKey struct{}

func exchangeOf(r *http.Request) *exchange { return r.Context().Value(exchangeKey{}).(*exchange) }

func newExchange(p *Proxy, s *state, w http.ResponseWriter, r *http.Request) *exchange {
	x := &exchange{proxy: p, state: s, request: r, start: time.Now(), origin: s.originOf(r), query: r.URL.RawQuery}
	x.response = response{writer: w, control: http.NewResponseController(w), length: -1}
	x.isGRPC = r.ProtoMajor == 2 && isGRPC(r)

	if r.ContentLength != 0 {
		_ = x.control.SetReadDeadline(time.Time{}) // each read sets its own, in place of the server's for the whole body
		x.body = &requestBody{source: r.Body, control: x.control, stall: p.limits.stall}
		if x.isGRPC {
			x.body.stall = 0 // a stream may have no message for hours
		}
	}
	return x
}

// isGRPC reports whether a request needs HTTP/2 to the endpoint. gRPC-Web does not.
func isGRPC(r *http.Request) bool {
	rest, ok := strings.CutPrefix(strings.ToLower(r.Header.Get("Content-Type")), "application/grpc")
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
}

// forwardedRequest returns the request for httputil.ReverseProxy.
func (x *exchange) forwardedRequest() *http.Request {
	r := x.request.WithContext(context.WithValue(x.request.Context(), exchangeKey{}, x))

	if upgrade := r.Header["Upgrade"]; upgrade != nil && (x.body != nil || len(upgrade) > 1 || !isSafeUpgrade(upgrade[0])) {
		r.Header = r.Header.Clone()
		r.Header.Del("Upgrade")
		r.Header.Del("Http2-Settings")
	}

	if x.body != nil {
		_ = x.control.EnableFullDuplex() // both versions of HTTP support it
		if x.route.MaxBody > 0 {
			x.body.source = http.MaxBytesReader(nil, x.body.source, x.route.MaxBody)
		}
		r.Body = x.body
	}
	return r
}

// isSafeUpgrade reports whether an Upgrade header names one protocol that is not a form of HTTP. After an upgrade to
// HTTP, the client could send requests that no route has checked.
func isSafeUpgrade(protocol string) bool {
	name, _, _ := strings.Cut(strings.ToLower(protocol), "/")
	if strings.HasPrefix(name, "h2") || name == "http" || name == "tls" {
		return false
	}
	return !strings.ContainsFunc(protocol, func(c rune) bool { return c <= ' ' || c > '~' || c == ',' })
}

// rewrite sets the target and the headers of the request to the endpoint. Each attempt adds the endpoint's address.
func (x *exchange) rewrite(r *httputil.ProxyRequest) {
	r.Out.URL = x.target()
	x.origin.setHeaders(r.Out.Header, r.In, x.port)
	x.rewriteHeader(r.Out)
	x.setIdentity(r.Out)
	restoreRequestHeader(r.Out)
}

// target returns the forwarded path with its query.
func (x *exchange) target() *url.URL {
	target := urlOf(x.forwarded)
	target.RawQuery = x.query
	target.ForceQuery = x.request.URL.ForceQuery
	return target
}

// answer sends a response of the proxy itself. It tells nothing but the status.
func (x *exchange) answer(status int) {
	text := strconv.Itoa(status) + " " + http.StatusText(status) + "\n"

	x.addLoginCookies()
	x.addCORSHeaders(x.Header())
	x.Header().Set("Server", serverName)
	x.Header().Set("Content-Type", "text/plain; charset=utf-8")
	x.Header().Set("Content-Length", strconv.Itoa(len(text)))
	x.WriteHeader(status)
	_, _ = x.Write([]byte(text)) // an error means that the client has left
}

// fail answers a request that got no response from an endpoint.
func (x *exchange) fail(err error) {
	if x.status != 0 {
		return // the connection is hijacked
	}

	bodyErr := x.body.failure()
	_, isTooLarge := errors.AsType[*http.MaxBytesError](bodyErr)

	switch {
	case isTooLarge:
		x.answer(http.StatusRequestEntityTooLarge)
	case errors.Is(bodyErr, os.ErrDeadlineExceeded):
		x.answer(http.StatusRequestTimeout)
	case x.request.Context().Err() != nil:
		x.count(statusClientClosed)
		panic(http.ErrAbortHandler) // after a return, a client that has only closed its sending half would get 200
	case bodyErr != nil, errors.Is(err, errInvalidRequest):
		x.answer(http.StatusBadRequest)
	case errors.Is(err, errNoEndpoints):
		x.answer(http.StatusServiceUnavailable)
	case errors.Is(err, errTimeout):
		x.answer(http.StatusGatewayTimeout)
	default:
		x.answer(http.StatusBadGateway)
	}
}

// finish ends the exchange. The server then sends what is buffered, and reads the rest of a short request body.
func (x *exchange) finish() {
	x.recordEnd()

	if x.isRefusedUpload() && x.FlushError() == nil {
		x.body.awaitEnd()
	}
	if x.status != http.StatusSwitchingProtocols {
		x.setWriteDeadline()
	}
	if x.body != nil {
		x.body.release(x.request.ProtoMajor == 1)
	}
	if x.hasAbandonedBody() {
		clientOf(x.request).isSending.Store(true)
	}
	if x.state.table.AccessLog {
		x.proxy.accessLog.add(x)
	}
}

// isRefusedUpload reports whether a client of HTTP/2 gets an error with a body while it still sends.
func (x *exchange) isRefusedUpload() bool {
	return x.request.ProtoMajor == 2 && x.body != nil && !x.body.complete.Load() && x.status >= 300 && x.written > 0
}

// hasAbandonedBody reports whether the rest of the request's body blocks a connection of HTTP/1.
func (x *exchange) hasAbandonedBody() bool {
	return x.request.ProtoMajor == 1 && x.body != nil && !x.body.complete.Load()
}

func (x *exchange) traffic() *traffic {
	if x.route == nil {
		return x.state.traffic[""]
	}
	return x.route.traffic
}

func (x *exchange) count(status int) {
	x.status = status
	x.recordHeader()
	x.traffic().count(status, x.latency)
}

// Header implements http.ResponseWriter.
func (x *exchange) Header() http.Header { return x.writer.Header() }

// WriteHeader implements http.ResponseWriter.
func (x *exchange) WriteHeader(status int) {
	if status < http.StatusOK {
		x.setWriteDeadline()
		x.writer.WriteHeader(status)
		x.clearWriteDeadline()
		return
	}

	if x.answered && status < http.StatusMultipleChoices {
		x.continueUpload()
	}

	header := x.Header()
	if header["Content-Type"] == nil {
		header["Content-Type"] = nil // keeps the server from guessing one
	}
	if length := header["Content-Length"]; len(length) == 1 {
		x.length, _ = strconv.ParseInt(length[0], 10, 64)
	}

	// HTTP/1 has no other way to abandon a request body. With HTTP/2, the server sends GOAWAY in place of this header.
	if x.proxy.draining.Load() || x.hasAbandonedBody() {
		header.Set("Connection", "close")
	}

	x.count(status)
	x.writer.WriteHeader(status)
}

// continueUpload sends 100 Continue to a client of HTTP/1.1 that may still wait for it. An endpoint can send its header before it
// reads, and net/http drops the request's body if a final status comes first.
func (x *exchange) continueUpload() {
	if !x.hasAbandonedBody() || x.request.ProtoMinor == 0 || !httpguts.HeaderValuesContainsToken(x.request.Header["Expect"], "100-continue") {
		return
	}

	final := maps.Clone(x.Header())
	clear(x.Header())
	x.WriteHeader(http.StatusContinue)
	maps.Copy(x.Header(), final)
}

// Write implements http.ResponseWriter.
func (x *exchange) Write(data []byte) (int, error) {
	if x.status == 0 {
		x.WriteHeader(http.StatusOK)
	}

	n, err := x.writePieces(data)
	x.written += int64(n)
	x.flushed = false

	// The server sends the last bytes together with the end of the response.
	if err == nil && x.written != x.length {
		err = x.FlushError()
	}

	x.lastWrite = time.Now()
	x.writeFailed = err != nil
	return n, err
}

// writePieces gives the client the time of limits.stall for each piece.
func (x *exchange) writePieces(data []byte) (written int, err error) {
	for piece := range slices.Chunk(data, pieceSize) {
		x.setWriteDeadline()
		n, err := x.writer.Write(piece)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// FlushError is for http.ResponseController.
func (x *exchange) FlushError() error {
	if x.flushed {
		return nil
	}
	x.flushed = true

	x.setWriteDeadline()
	defer x.clearWriteDeadline()
	return x.control.Flush()
}

// Hijack implements http.Hijacker.
func (x *exchange) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffers, err := x.control.Hijack()
	if err != nil {
		return nil, nil, err
	}

	x.count(http.StatusSwitchingProtocols)
	if early := buffers.Reader.Buffered(); early > 0 {
		conn = eagerConn{conn, io.MultiReader(io.LimitReader(buffers, int64(early)), conn)}
	}
	return conn, buffers, nil
}

// eagerConn is the connection of a client that has not waited for the switch of protocols. httputil.ReverseProxy would
// drop the bytes that the server has read with the header.
type eagerConn struct {
	net.Conn
	reader io.Reader
}

func (c eagerConn) Read(data []byte) (int, error) { return c.reader.Read(data) }

func (c eagerConn) CloseWrite() error { return closeWrite(c.Conn) }

// setWriteDeadline keeps a deadline that is nearly new: with HTTP/2, each change is a message to another goroutine.
func (x *exchange) setWriteDeadline() {
	stall := x.proxy.limits.stall
	if now := time.Now(); x.deadlineSet.IsZero() || now.Sub(x.deadlineSet) > stall/1000 {
		x.deadlineSet = now
		_ = x.control.SetWriteDeadline(now.Add(stall)) // it fails only on a closed connection
	}
}

// clearWriteDeadline must follow each write but the last: with HTTP/2, a deadline also ends a stream that is not writing.
func (x *exchange) clearWriteDeadline() {
	x.deadlineSet = time.Time{}
	_ = x.control.SetWriteDeadline(time.Time{})
}

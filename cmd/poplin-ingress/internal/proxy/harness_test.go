package proxy

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
	"github.com/poplin-net/poplin/schema"
)

// TestMain runs many tests at once, because they mostly wait for timeouts. With more, those that send requests starve each other.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "16"); err != nil {
		panic(err)
	}
	m.Run()
}

const patience = 30 * time.Second

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !condition(); <-time.After(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timeout: %s", what)
		}
	}
}

func receive[T any](t *testing.T, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(patience):
		t.Fatal("timeout: nothing received")
	}
	return value
}

type syncBuffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (b *syncBuffer) Write(data []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(data)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.String()
}

// testCertificates has httptest's certificate, and answers one challenge.
type testCertificates struct{}

var testCertificate = sync.OnceValue(func() *tls.Certificate {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	return &server.TLS.Certificates[0]
})

const challengePath = "/.well-known/acme-challenge/token"

func (testCertificates) GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return testCertificate(), nil
}

func (testCertificates) AnswerChallenge(w http.ResponseWriter, r *http.Request) bool {
	if r.URL.Path == challengePath {
		io.WriteString(w, "proof")
	}
	return r.URL.Path == challengePath
}

// testProxy is a proxy that serves on loopback.
type testProxy struct {
	*Proxy
	t              *testing.T
	plain, secure  string // addresses
	messages, logs *syncBuffer
	stop           func() // returns after Serve
}

func startProxy(t *testing.T, table *ingress.Table, changes ...func(*Proxy)) *testProxy {
	p := &testProxy{t: t, messages: new(syncBuffer), logs: new(syncBuffer)}
	p.Proxy = New(Options{
		Certificates: testCertificates{}, Log: slog.New(slog.NewTextHandler(p.messages, nil)), AccessLog: p.logs,
		Watcher: outage.NewWatcher(nil),
	})
	p.limits.dial, p.limits.retry, p.limits.drain = patience, patience, patience
	for _, change := range changes {
		change(p.Proxy)
	}
	p.SetTable(table)

	plain, secure := listen(t), listen(t)
	p.plain, p.secure = plain.Addr().String(), secure.Addr().String()

	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := p.Serve(ctx, plain, secure); err != nil {
			t.Error(err)
		}
	})

	p.stop = func() {
		cancel()
		serving.Wait()
	}
	t.Cleanup(p.stop)
	return p
}

func listen(t *testing.T) net.Listener {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	return listener
}

// testEndpoint serves HTTP/1.1 and h2c, and counts its connections.
type testEndpoint struct {
	ingress.Endpoint
	opened, closed atomic.Int32
}

func startEndpoint(t *testing.T, handler http.HandlerFunc) *testEndpoint {
	return serveEndpoint(t, listen(t), handler)
}

func serveEndpoint(t *testing.T, listener net.Listener, handler http.HandlerFunc) *testEndpoint {
	e := &testEndpoint{Endpoint: ingress.Endpoint{Address: netip.MustParseAddrPort(listener.Addr().String()), Weight: 1}}
	server := &http.Server{Handler: handler, Protocols: new(http.Protocols), ConnState: func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			e.opened.Add(1)
		case http.StateClosed:
			e.closed.Add(1)
		}
	}}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(true)
	server.Protocols.SetUnencryptedHTTP2(true)

	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return e
}

// seen is a request as an endpoint has got it.
type seen struct {
	Endpoint, Protocol, Host, Target, Body string
	Header                                 http.Header
}

// echo answers with what it has seen.
func echo(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil {
			json.NewEncoder(w).Encode(seen{name, r.Proto, r.Host, r.RequestURI, string(body), r.Header})
		}
	}
}

// tableOf returns a table whose routes all lead to the endpoints.
func tableOf(routes []ingress.Route, endpoints ...ingress.Endpoint) *ingress.Table {
	return &ingress.Table{Routes: routes, Backends: map[string][]ingress.Endpoint{"": endpoints}}
}

// everything returns a table with one route for all requests.
func everything(endpoints ...ingress.Endpoint) *ingress.Table {
	return tableOf([]ingress.Route{{Document: "default/web", Match: schema.MatchPrefix, Path: "/"}}, endpoints...)
}

func prefixes(texts ...string) (all []netip.Prefix) {
	for _, text := range texts {
		all = append(all, netip.MustParsePrefix(text))
	}
	return all
}

type reply struct {
	*http.Response
	body string
	seen seen // if an endpoint has echoed the request
}

func readReply(t *testing.T, response *http.Response, err error) reply {
	t.Helper()
	must(t, err)
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	must(t, err)

	r := reply{Response: response, body: string(body)}
	_ = json.Unmarshal(body, &r.seen)
	return r
}

// rawConn sends HTTP/1 as it is written.
type rawConn struct {
	net.Conn
	t      *testing.T
	reader *bufio.Reader
}

func (p *testProxy) dial() *rawConn { return dialFrom(p.t, "127.0.0.1", p.plain) }

func dialFrom(t *testing.T, source, address string) *rawConn {
	t.Helper()
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}).Dial("tcp", address)
	must(t, err)
	t.Cleanup(func() { conn.Close() })

	must(t, conn.SetDeadline(time.Now().Add(patience)))
	return &rawConn{conn, t, bufio.NewReader(conn)}
}

func (c *rawConn) write(text string) {
	c.t.Helper()
	_, err := io.WriteString(c, text)
	must(c.t, err)
}

// send writes the header of a request that begins with a method and a target.
func (c *rawConn) send(start, host string, headers ...string) {
	c.t.Helper()
	c.write(strings.Join(append([]string{start + " HTTP/1.1", "Host: " + host}, headers...), "\r\n") + "\r\n\r\n")
}

func (c *rawConn) reply() reply {
	c.t.Helper()
	response, err := http.ReadResponse(c.reader, nil)
	return readReply(c.t, response, err)
}

// awaitClose reads until the proxy closes the connection.
func (c *rawConn) awaitClose() {
	c.t.Helper()
	if _, err := io.Copy(io.Discard, c.reader); err != nil && err.(net.Error).Timeout() {
		c.t.Fatal("the connection stays open")
	}
}

// ask sends one request on a new connection.
func (p *testProxy) ask(start, host string, headers ...string) reply {
	p.t.Helper()
	c := p.dial()
	defer c.Close()

	c.send(start, host, headers...)
	return c.reply()
}

// testClient speaks one protocol with a proxy.
type testClient struct {
	*http.Transport
	t   *testing.T
	url string
}

var allProtocols = []string{"http1", "https1", "h2c", "h2"}

func (p *testProxy) client(protocol string) testClient {
	c := testClient{t: p.t, url: "http://" + p.plain, Transport: &http.Transport{
		Protocols: new(http.Protocols), DisableCompression: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}
	if protocol == "https1" || protocol == "h2" {
		c.url = "https://" + p.secure
	}

	c.Protocols.SetHTTP1(strings.HasSuffix(protocol, "1"))
	c.Protocols.SetHTTP2(protocol == "h2")
	c.Protocols.SetUnencryptedHTTP2(protocol == "h2c")
	p.t.Cleanup(c.CloseIdleConnections)
	return c
}

// open sends a request, and returns after the header of the response. headers alternates names and values.
func (c testClient) open(method, path string, body io.Reader, headers ...string) (*http.Response, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	c.t.Cleanup(cancel)

	request, err := http.NewRequestWithContext(ctx, method, c.url+path, body)
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(headers); i += 2 {
		request.Header.Add(headers[i], headers[i+1])
	}
	return c.RoundTrip(request)
}

func (c testClient) do(method, path string, body io.Reader, headers ...string) reply {
	c.t.Helper()
	response, err := c.open(method, path, body, headers...)
	return readReply(c.t, response, err)
}

// forProtocols runs a test in parallel for each protocol.
func forProtocols(t *testing.T, protocols []string, test func(t *testing.T, protocol string)) {
	t.Parallel()
	for _, protocol := range protocols {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			test(t, protocol)
		})
	}
}

func expectText(t *testing.T, r io.Reader, want string) {
	t.Helper()
	got := make([]byte, len(want))
	_, err := io.ReadFull(r, got)
	must(t, err)
	equal(t, "text", string(got), want)
}

package proxy

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

func TestServerName(t *testing.T) {
	t.Parallel()
	config := &tls.Config{GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		if hello.ServerName == "unknown.test" {
			return nil, errors.New("unknown name")
		}
		return testCertificate(), nil
	}}

	table := everything(serveEndpoint(t, tls.NewListener(listen(t), config), func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.TLS.ServerName)
	}).Endpoint)
	table.Routes[0].Protocol = schema.BackendHTTPS
	p := startProxy(t, table)

	for host, want := range map[string]string{"a.test": "a.test", "B.test.:8080": "b.test", "unknown.test": "", "[::1]": "", "": ""} {
		equal(t, "GET "+host, p.ask("GET /", host).body, want)
		equal(t, "POST "+host, p.ask("POST /", host).body, want)
	}
}

// TestUploadWindow checks how much a client of HTTP/2 may send in one round trip. Caddy allows 1 MiB.
func TestUploadWindow(t *testing.T) {
	t.Parallel()
	c := startProxy(t, new(ingress.Table)).dial()
	defer c.Close()
	c.write(http2.ClientPreface)

	frame, err := http2.NewFramer(c, c).ReadFrame()
	must(t, err)
	if window, _ := frame.(*http2.SettingsFrame).Value(http2.SettingInitialWindowSize); window < 1<<20 {
		t.Errorf("the window has %d bytes", window)
	}
}

// startRemoteEndpoints starts two endpoints whose packets can be dropped. It needs a network namespace.
func startRemoteEndpoints(t *testing.T) (first, second ingress.Endpoint, setReachable func(bool)) {
	ip := func(args string) { must(t, exec.Command("ip", strings.Fields(args)...).Run()) }
	ip("link add near type veth peer name far")
	ip("link set near up arp off")
	ip("link set far up")
	ip("address add 10.1.0.1/24 dev near")

	setReachable = func(is bool) {
		ip("route " + map[bool]string{true: "add", false: "del"}[is] + " local 10.1.0.2/31 dev lo src 10.1.0.1")
	}
	setReachable(true)

	listener, err := net.Listen("tcp", ":8000")
	must(t, err)
	serveEndpoint(t, listener, echo("remote"))

	first.Address = netip.MustParseAddrPort("10.1.0.2:8000")
	second.Address = netip.MustParseAddrPort("10.1.0.3:8000")
	return first, second, setReachable
}

// startUpload returns a connection with a request that has reached its endpoint, and lacks its body of four bytes.
func startUpload(t *testing.T, p *testProxy) *rawConn {
	c := p.dial()
	c.send("POST /", "a.test", "Content-Length: 4", "Expect: 100-continue")
	equal(t, "status", c.reply().StatusCode, http.StatusContinue)
	return c
}

func (c *rawConn) finalStatus() int {
	c.t.Helper()
	for {
		if status := c.reply().StatusCode; status >= 200 {
			return status
		}
	}
}

// TestShortOutage drops all packets until the proxy has found the endpoints silent. No request can go elsewhere.
func TestShortOutage(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	first, second, setReachable := startRemoteEndpoints(t)
	closed := ingress.Endpoint{Address: hosttest.FreePort(t, "127.0.0.1")}

	var proxies []*testProxy
	start := func(endpoints ...ingress.Endpoint) *testProxy {
		p := startProxy(t, everything(endpoints...), func(p *Proxy) { p.limits.dial = 200 * time.Millisecond })
		proxies = append(proxies, p)
		return p
	}

	uploading := start(first, startEndpoint(t, echo("web")).Endpoint)
	waiting := map[string]*rawConn{"upload": startUpload(t, uploading)}
	kept := start(first)
	kept.ask("GET /", "a.test")

	setReachable(false)
	waiting["upload"].write("file")
	waiting["kept connection"] = kept.dial()
	waiting["kept connection"].send("GET /", "a.test")

	for name, p := range map[string]*testProxy{"one": start(first), "two": start(first, second), "one of two": start(first, closed)} {
		waiting[name] = p.dial()
		waiting[name].send("POST /", "a.test")
	}

	for _, p := range proxies {
		eventually(t, "the endpoint is avoided", p.state.Load().endpoints[first.Address].isAvoided)
	}
	setReachable(true)

	for name, c := range waiting {
		equal(t, name, c.finalStatus(), 200)
	}
}

func TestLongOutage(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	remote, _, setReachable := startRemoteEndpoints(t)

	p := startProxy(t, everything(remote), func(p *Proxy) {
		p.limits.dial = shortLimit / 4
		p.limits.retry = shortLimit
		p.limits.silence = shortLimit
	})
	upload := startUpload(t, p)
	setReachable(false)
	upload.write("file")

	equal(t, "new connection", p.ask("GET /", "a.test").StatusCode, 502)
	equal(t, "upload", upload.finalStatus(), 502)

	p = startProxy(t, withTimeouts(ingress.Timeouts{Connect: shortLimit / 4}, remote))
	equal(t, "with a timeout of the route", p.ask("GET /", "a.test").StatusCode, 504)

	p = startProxy(t, everything(remote), func(p *Proxy) {
		p.limits.dial = shortLimit / 10
		p.limits.retry = time.Hour
		p.watcher.Limits.Pause = 10 * time.Millisecond
		p.watcher.Limits.Outage = 50 * time.Millisecond
	})

	var watching sync.WaitGroup
	watching.Go(func() { p.watcher.Run(t.Context(), func() {}) })
	t.Cleanup(watching.Wait)

	equal(t, "a route that has never worked", p.ask("GET /", "a.test").StatusCode, 502)
	equal(t, "its outage", p.watcher.RouteStates()[0].Outage.Cause, ingress.ConnectTimeout)
}

// TestSilentConnectionGetsNoStreams has a call of gRPC that waits on a connection to a dead endpoint.
func TestSilentConnectionGetsNoStreams(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	dead, _, setReachable := startRemoteEndpoints(t)
	dead.Address = netip.AddrPortFrom(dead.Address.Addr(), 8443)

	listener, err := tls.Listen("tcp", ":8443", &tls.Config{Certificates: []tls.Certificate{*testCertificate()}, NextProtos: []string{"h2"}})
	must(t, err)
	serveEndpoint(t, listener, echo("web"))

	routes := []ingress.Route{{Match: schema.MatchDefault, Protocol: schema.BackendHTTPS}}
	p := startProxy(t, tableOf(routes, dead), func(p *Proxy) {
		p.limits.dial = shortLimit / 4
		p.limits.avoid = shortLimit / 4
	})
	const grpc = "Content-Type: application/grpc"
	equal(t, "before", p.ask("POST /", "a.test", grpc).StatusCode, 200)

	setReachable(false)
	p.dial().send("POST /", "a.test", grpc)
	e := p.state.Load().endpoints[dead.Address]
	eventually(t, "the endpoint is due for a trial", func() bool { return e.nextTrial.Load() != nil && !e.isAvoided() })

	p.SetTable(tableOf(routes, dead, ingress.Endpoint{Address: netip.MustParseAddrPort("127.0.0.1:8443")}))
	equal(t, "trial", p.ask("POST /", "a.test", grpc).StatusCode, 200)
}

package outage_test

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/proxy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/parser"
)

// TestMain runs many tests at once, because they mostly wait for timeouts. With more, those that send requests starve each other.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "16"); err != nil {
		panic(err)
	}
	m.Run()
}

const (
	patience  = 30 * time.Second
	probeName = outage.ProbeName
)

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

type noCertificates struct{}

func (noCertificates) GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return nil, errors.ErrUnsupported
}

func (noCertificates) AnswerChallenge(http.ResponseWriter, *http.Request) bool { return false }

// testProxy is a real proxy on loopback, with a running watcher.
type testProxy struct {
	*outage.Watcher
	proxy   *proxy.Proxy
	t       *testing.T
	plain   string // its address
	changes atomic.Int32
}

func startProxy(t *testing.T, table *ingress.Table, changes ...func(*outage.Watcher)) *testProxy {
	p := &testProxy{Watcher: outage.NewWatcher(nil), t: t}
	for _, change := range changes {
		change(p.Watcher)
	}

	log := slog.New(slog.DiscardHandler)
	p.proxy = proxy.New(proxy.Options{Certificates: noCertificates{}, Log: log, Watcher: p.Watcher, DialTimeout: patience})
	p.SetTable(table)

	plain, secure := listen(t), listen(t)
	p.plain = plain.Addr().String()

	var running sync.WaitGroup
	running.Go(func() { p.Run(t.Context(), func() { p.changes.Add(1) }) })
	running.Go(func() {
		if err := p.proxy.Serve(t.Context(), plain, secure); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
	return p
}

func (p *testProxy) SetTable(table *ingress.Table) { p.proxy.SetTable(table) }

func listen(t *testing.T) net.Listener {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	return listener
}

// testEndpoint serves HTTP/1.1 and h2c, and counts its connections.
type testEndpoint struct {
	ingress.Endpoint
	opened atomic.Int32
}

func startEndpoint(t *testing.T, handler http.HandlerFunc) *testEndpoint {
	listener := listen(t)
	e := &testEndpoint{Endpoint: ingress.Endpoint{Address: netip.MustParseAddrPort(listener.Addr().String()), Weight: 1}}

	server := &http.Server{Handler: handler, Protocols: new(http.Protocols), ConnState: func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			e.opened.Add(1)
		}
	}}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)

	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return e
}

// tableOf returns a table whose routes all lead to the endpoints.
func tableOf(routes []ingress.Route, endpoints ...ingress.Endpoint) *ingress.Table {
	return &ingress.Table{Routes: routes, Backends: map[string][]ingress.Endpoint{"": endpoints}}
}

// everything returns a table with one route for all requests.
func everything(endpoints ...ingress.Endpoint) *ingress.Table {
	return tableOf([]ingress.Route{{Document: "default/web", Match: schema.MatchPrefix, Path: "/"}}, endpoints...)
}

const withLogin = "auth-url: http://login.default.svc/verify"

// toApp returns an Ingress for the Service app. Annotations have the form "NAME: VALUE", without the prefix of ingress-nginx.
func toApp(host, path string, annotations ...string) string {
	fields := ""
	for _, a := range annotations {
		name, value, _ := strings.Cut(a, ": ")
		if !strings.Contains(name, "/") {
			name = "nginx.ingress.kubernetes.io/" + name
		}
		fields += fmt.Sprintf("%s: %q, ", name, value)
	}

	return fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: r%x, annotations: {%s}},
 spec: {rules: [{host: %q, http: {paths: [{path: %q, pathType: Prefix, backend: {service: {name: app, port: {number: 80}}}}]}}]}}`,
		host, fields, host, path)
}

// parsedTable returns the table for some Ingresses. Each Service has one endpoint.
func parsedTable(t *testing.T, services map[string]*testEndpoint, documents ...string) *ingress.Table {
	t.Helper()
	table := &ingress.Table{Backends: map[string][]ingress.Endpoint{}}
	documents = append(documents, `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},
 spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], ingress: {classes: [{name: poplin, default: true}]}}}`)

	for name, e := range services {
		documents = append(documents, "{apiVersion: v1, kind: Service, metadata: {name: "+name+"}, spec: {ports: [{port: 80}]}}")
		table.Backends["default/"+name+":80"] = []ingress.Endpoint{e.Endpoint}
	}

	config, diagnostics := parser.New().Parse([]schema.File{{Path: "all.yaml", Content: []byte(strings.Join(documents, "\n---\n"))}})
	if config == nil {
		t.Fatal(diagnostics)
	}
	for _, r := range config.Routes {
		equal(t, "refusal of "+r.URL(), r.Refusal, "")
	}

	table.Routes = lists.Map(config.Routes, ingress.NewRoute)
	return table
}

// usualServices starts the Services login and app, which answers with the URL that it has seen.
func usualServices(t *testing.T) map[string]*testEndpoint {
	echo := func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Seen", r.Host+r.RequestURI) }
	return map[string]*testEndpoint{"app": startEndpoint(t, echo), "login": startEndpoint(t, checkSession)}
}

// expectAnswers sends GET for each "HOST/PATH". The result is what the endpoint has seen, or the status and any Location.
func (p *testProxy) expectAnswers(want map[string]string, headers ...string) {
	p.t.Helper()
	for url, result := range want {
		host, path, _ := strings.Cut(url, "/")
		c := p.dial()
		c.send("GET /"+path, host, headers...)
		r := c.reply()
		c.Close()

		got := strings.TrimSpace(fmt.Sprint(r.StatusCode, " ", r.Header.Get("Location")))
		equal(p.t, url, cmp.Or(r.Header.Get("Seen"), got), result)
	}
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

// reply reads a whole response.
func (c *rawConn) reply() *http.Response {
	c.t.Helper()
	response, err := http.ReadResponse(c.reader, nil)
	must(c.t, err)
	defer response.Body.Close()

	_, err = io.Copy(io.Discard, response.Body)
	must(c.t, err)
	return response
}

package proxy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

func avoidForEver(p *Proxy) { p.limits.avoid = time.Hour }

func retries(p *testProxy) uint64 { return p.Traffic()[0].Retries }

func TestWeights(t *testing.T) {
	t.Parallel()
	light, heavy := startEndpoint(t, echo("light")), startEndpoint(t, echo("heavy"))
	heavy.Weight = 3
	p := startProxy(t, everything(light.Endpoint, heavy.Endpoint))

	counts, c := map[string]int{}, p.client("h2")
	for range 40 {
		counts[c.do("GET", "/", nil).seen.Endpoint]++
		p.SetTable(everything(light.Endpoint, heavy.Endpoint))
	}
	equal(t, "requests", fmt.Sprint(counts), "map[heavy:30 light:10]")
}

func TestEndpointThatRefuses(t *testing.T) {
	t.Parallel()
	for _, protocol := range []schema.BackendProtocol{schema.BackendHTTP, schema.BackendH2C} {
		var endpoints []ingress.Endpoint
		for range 5 {
			endpoints = append(endpoints, ingress.Endpoint{Address: hosttest.FreePort(t, "127.0.0.1"), Weight: 1})
		}
		table := everything(append(endpoints, startEndpoint(t, echo("web")).Endpoint)...)
		table.Routes[0].Protocol = protocol
		p := startProxy(t, table, avoidForEver)

		c, body := p.client("http1"), strings.Repeat("order ", 10000)
		for range 10 {
			equal(t, "the body has arrived", c.do("POST", "/", strings.NewReader(body)).seen.Body == body, true)
		}
		equal(t, "retries", retries(p), 5)

		p.SetTable(everything(endpoints[0]))
		equal(t, "no endpoint works", c.do("GET", "/", nil).body, "502 Bad Gateway\n")
		equal(t, "warnings", strings.Count(p.messages.String(), "\n"), 5)
	}
}

func TestFailedEndpointReturns(t *testing.T) {
	t.Parallel()
	late := ingress.Endpoint{Address: hosttest.FreePort(t, "127.0.0.1"), Weight: 1}
	p := startProxy(t, everything(late, startEndpoint(t, echo("web")).Endpoint), func(p *Proxy) { p.limits.avoid = 20 * time.Millisecond })
	c := p.client("http1")
	equal(t, "endpoint", c.do("GET", "/", nil).seen.Endpoint, "web")

	listener, err := net.Listen("tcp", late.Address.String())
	must(t, err)
	serveEndpoint(t, listener, echo("late"))
	eventually(t, "the endpoint gets requests", func() bool { return c.do("GET", "/", nil).seen.Endpoint == "late" })
}

// TestGRPCToOtherEndpoint checks that a client cannot take an endpoint without HTTP/2 out of the rotation.
func TestGRPCToOtherEndpoint(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(echo("web"))
	defer server.Close()
	address := netip.MustParseAddrPort(server.Listener.Addr().String())
	p := startProxy(t, everything(ingress.Endpoint{Address: address, Weight: 1}), avoidForEver)

	equal(t, "status", p.ask("POST /", "a.test", "Content-Type: application/grpc").StatusCode, http.StatusBadGateway)
	equal(t, "avoided", p.state.Load().endpoints[address].isAvoided(), false)
}

func TestEndpointThatBreaksOff(t *testing.T) {
	t.Parallel()
	var deliveries atomic.Int32
	crash := func(w http.ResponseWriter, r *http.Request) {
		deliveries.Add(1)
		io.Copy(io.Discard, r.Body)

		conn, _, _ := http.NewResponseController(w).Hijack()
		if r.URL.Path == "/begun" {
			io.WriteString(conn, "HTTP/1.1 200 OK\r\n")
		}
		conn.Close()
	}
	broken, web := startEndpoint(t, crash).Endpoint, startEndpoint(t, echo("web")).Endpoint

	for _, c := range []struct {
		method, path, body string
		want               int
	}{
		{"GET", "/", "", 200}, {"DELETE", "/", "", 502},
		{"GET", "/begun", "", 502}, {"POST", "/", "", 502}, {"POST", "/", "order", 502}, {"PUT", "/", "file", 502},
	} {
		client := startProxy(t, everything(broken, web)).client("http1")
		equal(t, fmt.Sprint(c), client.do(c.method, c.path, strings.NewReader(c.body)).StatusCode, c.want)
	}

	var all []ingress.Endpoint
	for range 2 * maxDeliveries {
		all = append(all, startEndpoint(t, crash).Endpoint)
	}
	deliveries.Store(0)
	equal(t, "status", startProxy(t, everything(all...)).ask("GET /", "a.test").StatusCode, 502)
	equal(t, "crashed endpoints", deliveries.Load(), maxDeliveries)
}

func TestBrokenRequestSparesKeptConnections(t *testing.T) {
	t.Parallel()
	const kept = 8
	var deliveries atomic.Int32
	var arrived, answered sync.WaitGroup
	arrived.Add(kept)

	c := startProxy(t, everything(startEndpoint(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/crash" {
			deliveries.Add(1)
			panic(http.ErrAbortHandler)
		}
		arrived.Done()
		arrived.Wait()
	}).Endpoint)).client("http1")

	for range kept {
		answered.Go(func() { c.do("GET", "/", nil) })
	}
	answered.Wait()

	equal(t, "status", c.do("GET", "/crash", nil).StatusCode, http.StatusBadGateway)
	if n := deliveries.Load(); n > 2 {
		t.Errorf("the endpoint got the request %d times", n)
	}
}

// TestEndpointThatVanishes drops all packets to an endpoint, as happens when its container is removed.
func TestEndpointThatVanishes(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	ip := func(args string) { must(t, exec.Command("ip", strings.Fields(args)...).Run()) }
	ip("link add near type veth peer name far")
	ip("link set near up")
	ip("link set far up")
	ip("address add 10.1.0.1/24 dev near")
	ip("neighbour add 10.1.0.2 dev near lladdr 02:00:00:00:00:02")
	ip("route add local 10.1.0.2 dev lo src 10.1.0.1")

	listener, err := net.Listen("tcp", ":8000")
	must(t, err)
	doomed, web := serveEndpoint(t, listener, echo("doomed")).Endpoint, startEndpoint(t, echo("web")).Endpoint
	doomed.Address = netip.MustParseAddrPort("10.1.0.2:8000")

	kept := startProxy(t, everything(doomed), avoidForEver, func(p *Proxy) { p.limits.dial = time.Second })
	equal(t, "before", kept.ask("GET /", "a.test").seen.Endpoint, "doomed")
	kept.SetTable(everything(doomed, web))
	ip("route del local 10.1.0.2 dev lo")

	fresh := startProxy(t, everything(doomed, web), avoidForEver, func(p *Proxy) { p.limits.dial = time.Second })
	waiting := kept.dial()
	waiting.send("GET /", "a.test")

	for range 4 {
		equal(t, "POST without a connection", fresh.client("http1").do("POST", "/", strings.NewReader("order")).seen.Body, "order")
	}
	equal(t, "GET on a kept connection", waiting.reply().seen.Endpoint, "web")
	for range 4 {
		equal(t, "later GET", kept.ask("GET /", "a.test").seen.Endpoint, "web")
	}
	equal(t, "retries", retries(kept)+retries(fresh), 2)
}

func TestNewTableKeepsConnections(t *testing.T) {
	t.Parallel()
	stays, leaves := startEndpoint(t, echo("stays")), startEndpoint(t, echo("leaves"))
	p := startProxy(t, everything(stays.Endpoint, leaves.Endpoint))

	c := p.dial()
	ask := func() string {
		c.send("GET /", "a.test")
		return c.reply().seen.Endpoint
	}
	equal(t, "before", ask()+" "+ask(), "stays leaves")

	p.SetTable(everything(stays.Endpoint))
	equal(t, "after", ask()+" "+ask(), "stays stays")
	equal(t, "connections to the endpoint that stays", stays.opened.Load(), 1)
	eventually(t, "the other connection is closed", func() bool { return leaves.closed.Load() == 1 })
}

// TestRollingRedeployment replaces endpoints under load. Each is killed before the table says so.
func TestRollingRedeployment(t *testing.T) {
	t.Parallel()
	start := func() (ingress.Endpoint, *http.Server) {
		address := hosttest.FreePort(t, "127.0.0.1")
		listener, err := net.Listen("tcp", address.String())
		must(t, err)

		server := &http.Server{Handler: echo("web")}
		go server.Serve(listener)
		t.Cleanup(func() { server.Close() })
		return ingress.Endpoint{Address: address, Weight: 1}, server
	}
	old, oldServer := start()
	p := startProxy(t, everything(old))

	var load sync.WaitGroup
	var served atomic.Int32
	var done atomic.Bool
	defer load.Wait()
	defer done.Store(true)

	for _, protocol := range allProtocols {
		c := p.client(protocol)
		load.Go(func() {
			for ; !done.Load(); served.Add(1) {
				response, err := c.open("GET", "/", nil)
				if err != nil || response.StatusCode != http.StatusOK {
					t.Errorf("%s: %v, %v", protocol, response, err)
					return
				}
				io.Copy(io.Discard, response.Body)
				response.Body.Close()
			}
		})
	}

	for range 10 {
		next, nextServer := start()
		p.SetTable(everything(old, next))
		oldServer.Close()

		before := served.Load()
		eventually(t, "requests are served", func() bool { return served.Load() > before+20 || t.Failed() })
		p.SetTable(everything(next))
		old, oldServer = next, nextServer
	}
}

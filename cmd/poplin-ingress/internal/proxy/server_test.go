package proxy

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
)

func TestSlowAndBadClients(t *testing.T) {
	t.Parallel()
	web := startEndpoint(t, echo("web")).Endpoint
	p := startProxy(t, everything(web), func(p *Proxy) { p.limits.header = shortLimit })

	silent, header, handshake := p.dial(), p.dial(), dialFrom(t, "127.0.0.1", p.secure)
	header.write("GET / HTTP/1.1\r\nHost: a.test\r\n")
	handshake.write("\x16\x03\x01")
	for _, c := range []*rawConn{silent, header, handshake} {
		c.awaitClose()
	}
	equal(t, "log", p.messages.String(), "")

	p = startProxy(t, everything(web), func(p *Proxy) { p.limits.idle = time.Millisecond })
	idle := p.dial()
	idle.send("GET /", "a.test")
	equal(t, "status", idle.reply().StatusCode, 200)
	idle.awaitClose()

	chunks := p.dial()
	chunks.send("POST /", "a.test", "Transfer-Encoding: chunked")
	chunks.write("no number\r\n")
	equal(t, "bad chunk", chunks.reply().StatusCode, 400)
	equal(t, "bad trailer", p.ask("POST /", "a.test", "Transfer-Encoding: chunked", "Trailer: a b").StatusCode, 400)
	equal(t, "large cookie", p.ask("GET /", "a.test", "Cookie: "+strings.Repeat("x", maxHeader/2)).StatusCode, 200)
	equal(t, "too many fields", p.ask("GET /", "a.test", strings.Repeat("A: b\r\n", 500)+"A: b").StatusCode, 431)
	equal(t, "huge cookie", p.ask("GET /", "a.test", "Cookie: "+strings.Repeat("x", maxHeader+8192)).StatusCode, 431)
	equal(t, "log", p.messages.String(), "")
}

func TestStalledBody(t *testing.T) {
	forProtocols(t, []string{"http1", "h2"}, func(t *testing.T, protocol string) {
		p := startProxy(t, everything(startEndpoint(t, echo("web")).Endpoint), func(p *Proxy) { p.limits.stall = shortLimit })
		body, upload := io.Pipe()
		defer upload.Close()
		go io.WriteString(upload, "a beginning")

		equal(t, "status", p.client(protocol).do("POST", "/", body).StatusCode, http.StatusRequestTimeout)
		equal(t, "log", p.messages.String(), "")
	})
}

// TestStalledBodyAfterResponse checks that the server does not wait for ever for a body that nobody needs.
func TestStalledBodyAfterResponse(t *testing.T) {
	t.Parallel()
	p := startProxy(t, tableOf([]ingress.Route{{Match: schema.MatchPrefix, Path: "/early"}}, startEndpoint(t, refuseBody).Endpoint))

	conns := map[int]*rawConn{401: p.dial(), 404: p.dial()}
	conns[401].send("POST /early", "a.test", "Content-Length: 10")
	conns[404].send("POST /", "a.test", "Content-Length: 10")

	for want, c := range conns {
		c.write("x")
		equal(t, "status", c.reply().StatusCode, want)
	}
	for _, c := range conns {
		c.awaitClose()
	}
	equal(t, "log", p.messages.String(), "")
}

// TestStalledBodyWithoutHandler has the requests that http.Server answers itself.
func TestStalledBodyWithoutHandler(t *testing.T) {
	t.Parallel()
	p := startProxy(t, new(ingress.Table), func(p *Proxy) { p.limits.header, p.limits.stall = shortLimit, time.Millisecond })

	options, expect := p.dial(), p.dial()
	options.send("OPTIONS *", "a.test", "Content-Length: 10")
	expect.send("POST /", "a.test", "Content-Length: 10", "Expect: nothing")
	options.awaitClose()
	expect.awaitClose()
}

func refuseBody(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Connection", "close")
	w.WriteHeader(http.StatusUnauthorized)
}

func TestStalledReader(t *testing.T) {
	forProtocols(t, []string{"http1", "h2c"}, func(t *testing.T, protocol string) {
		ended := make(chan struct{})
		p := startProxy(t, everything(startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) {
			defer close(ended)
			for block, err := make([]byte, 64<<10), error(nil); err == nil; {
				_, err = w.Write(block)
			}
		}).Endpoint), func(p *Proxy) { p.limits.stall = shortLimit })

		response, err := p.client(protocol).open("GET", "/", nil)
		must(t, err)
		defer response.Body.Close()

		select {
		case <-ended:
		case <-time.After(patience / 2): // before the client gives up
			t.Error("the proxy keeps the response of a client that does not read")
		}
	})
}

func TestConnectionLimits(t *testing.T) {
	t.Parallel()
	p := startProxy(t, new(ingress.Table), func(p *Proxy) { p.limits.connections = capacity{6, 2} })

	var last *rawConn
	connect := func(source string, attempts int) (served int) {
		for range attempts {
			c := dialFrom(t, source, p.plain)
			io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
			if _, err := c.reader.Peek(1); err == nil {
				served++
				last = c
			}
		}
		return served
	}
	equal(t, "first client", connect("127.0.0.2", 6), 3)
	equal(t, "second client", connect("127.0.0.3", 6), 2)
	equal(t, "third client", connect("127.0.0.4", 6), 1)
	equal(t, "warnings", strings.Count(p.messages.String(), "too many connections"), 1)

	last.Close()
	eventually(t, "a closed connection makes room", func() bool { return connect("127.0.0.5", 1) == 1 })
}

func TestStreamLimits(t *testing.T) {
	t.Parallel()
	table := everything(startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}).Endpoint)
	c := startProxy(t, table, func(p *Proxy) { p.limits.connections = capacity{6, 2} }).client("h2c")

	var running []io.Closer
	isServed := func() bool {
		response, err := c.open("GET", "/", nil)
		must(t, err)
		t.Cleanup(func() { response.Body.Close() })

		running = append(running, response.Body)
		return response.StatusCode == http.StatusOK
	}
	for i := range 5 {
		equal(t, fmt.Sprint("request ", i, " is served"), isServed(), i < 3)
	}

	running[0].Close()
	eventually(t, "a finished request makes room", isServed)
}

// beginStop stops a proxy, and returns after it has had the time to close its idle connections.
func beginStop(t *testing.T, p *testProxy) (stopped <-chan struct{}) {
	done := make(chan struct{})
	go func() {
		p.stop()
		close(done)
	}()

	eventually(t, "the proxy stops", p.draining.Load)
	<-time.After(3 * idleGrace)
	return done
}

func TestStopFinishesRunningRequest(t *testing.T) {
	forProtocols(t, allProtocols, func(t *testing.T, protocol string) {
		p := startProxy(t, everything(startEndpoint(t, mirror).Endpoint))

		var stopped <-chan struct{}
		converse(t, p.client(protocol), "text/plain", func() { stopped = beginStop(t, p) })
		receive(t, stopped)
	})
}

func TestStopWaitsForFirstRequest(t *testing.T) {
	t.Parallel()
	p := startProxy(t, everything(startEndpoint(t, echo("web")).Endpoint))

	// The proxy accepts in order. So it has the silent connection when it answers a later one.
	silent, idle := p.dial(), p.dial()
	idle.send("GET /", "a.test")
	idle.reply()
	stopped := beginStop(t, p)

	silent.send("GET /", "a.test")
	r := silent.reply()
	equal(t, "status", r.StatusCode, 200)
	equal(t, "Connection: close", r.Close, true)

	receive(t, stopped)
	idle.awaitClose()
}

func TestStopDoesNotWaitForEver(t *testing.T) {
	t.Parallel()
	p := startProxy(t, everything(startEndpoint(t, mirror).Endpoint), func(p *Proxy) { p.limits.drain = time.Millisecond })
	c := p.dial()
	c.send("POST /", "a.test", "Content-Length: 10")
	c.write("x")
	expectText(t, c.reader, "HTTP/1.1 200")

	go p.stop()
	c.awaitClose()
}

func TestTraffic(t *testing.T) {
	t.Parallel()
	routes := []ingress.Route{
		{Document: "default/a", Match: schema.MatchPrefix, Path: "/a"},
		{Document: "default/a", Match: schema.MatchPrefix, Path: "/refused", Refused: true},
		{Document: "default/b", Match: schema.MatchPrefix, Path: "/b", Redirect: true},
		{Document: "default/unused", Match: schema.MatchPrefix, Path: "/unused"},
	}
	web := startEndpoint(t, echo("web")).Endpoint
	p := startProxy(t, tableOf(routes, web))

	summary := func() (text string) {
		for _, c := range p.Traffic() {
			text += fmt.Sprintf("%q%v", c.Document, c.Responses)
		}
		return text
	}
	for _, path := range []string{"/a", "/a/x", "/refused", "/b", "/x", "/y"} {
		p.ask("GET "+path, "a.test")
	}
	equal(t, "counters", summary(), `""[0 0 0 2 0]"default/a"[0 2 0 0 1]"default/b"[0 0 1 0 0]`)

	p.SetTable(tableOf(routes[:1], web))
	equal(t, "counters of the next table", summary(), `""[0 0 0 2 0]"default/a"[0 2 0 0 1]`)

	p.stop()
	equal(t, "access log", p.logs.String(), "")

	var counted traffic
	counted.count(200, 100*time.Millisecond)
	counted.count(999, time.Minute)
	want := ingress.Traffic{Responses: [5]uint64{0, 1, 0, 0, 1}, Latency: [6]uint64{0, 0, 1, 1, 1, 1}, Seconds: 60.1}
	equal(t, "latencies", counted.counters, want)
}

func TestAccessLog(t *testing.T) {
	t.Parallel()
	web := startEndpoint(t, echo("web")).Endpoint
	table := everything(web)
	table.AccessLog = true
	p := startProxy(t, table)

	r := p.ask("GET /a/../b?token=secret", "a.test", "User-Agent: test")
	eventually(t, "a line is written", func() bool { return p.logs.String() != "" })

	var got map[string]json.RawMessage
	must(t, json.Unmarshal([]byte(p.logs.String()), &got))
	equal(t, "line", p.logs.String(), fmt.Sprintf(`{"time":%s,"client":"127.0.0.1","method":"GET","scheme":"http","host":"a.test",`+
		`"path":"/b","protocol":"HTTP/1.1","status":200,"bytes":%d,"seconds":%s,"document":"default/web","endpoint":"%s",`+
		`"userAgent":"test"}`+"\n", got["time"], len(r.body), got["seconds"], web.Address))
}

func TestBlockedAccessLog(t *testing.T) {
	t.Parallel()
	unread, output := io.Pipe()
	defer unread.Close()
	p := startProxy(t, &ingress.Table{AccessLog: true}, func(p *Proxy) {
		p.accessLog.output, p.accessLog.lines = output, make(chan *accessLine, 2)
	})

	c := p.dial()
	for range 100 {
		c.send("GET /", "a.test")
		equal(t, "status", c.reply().StatusCode, 404)
	}

	go io.Copy(io.Discard, unread)
	eventually(t, "the loss is logged", func() bool { return strings.Contains(p.messages.String(), "dropped lines") })
}

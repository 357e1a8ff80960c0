package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/netutil"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

const emptyOK = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"

// startRawEndpoint closes each connection after serve.
func startRawEndpoint(t *testing.T, serve func(net.Conn, *bufio.Reader)) ingress.Endpoint {
	listener := listen(t)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}

			go func() {
				defer conn.Close()
				serve(conn, bufio.NewReader(conn))
			}()
		}
	}()
	return ingress.Endpoint{Address: netip.MustParseAddrPort(listener.Addr().String()), Weight: 1}
}

// TestEndpointClosesKeptConnection has a server whose idle timeout always ends when the next request arrives.
func TestEndpointClosesKeptConnection(t *testing.T) {
	t.Parallel()
	for _, farewell := range []string{"", "HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n"} {
		c := startProxy(t, everything(startRawEndpoint(t, func(conn net.Conn, in *bufio.Reader) {
			if r, err := http.ReadRequest(in); err == nil {
				io.Copy(io.Discard, r.Body)
				io.WriteString(conn, emptyOK)
				in.Peek(1)
				io.WriteString(conn, farewell)
			}
		})), func(p *Proxy) { p.limits.prompt = patience }).client("http1")

		for _, method := range []string{"GET", "POST", "PUT", "PATCH", "DELETE", "PROPFIND"} {
			for _, body := range []string{"", "order"} {
				equal(t, "before", c.do("GET", "/", nil).StatusCode, 200)
				equal(t, method+" "+body, c.do(method, "/", strings.NewReader(body)).StatusCode, 200)
			}
		}
	}
}

func TestEffectsAreNotRepeated(t *testing.T) {
	t.Parallel()
	var effects atomic.Int32
	crash := func(_ http.ResponseWriter, r *http.Request) {
		if r.Method != "GET" {
			effects.Add(1)
			panic(http.ErrAbortHandler)
		}
	}

	for _, method := range []string{"POST", "PUT", "DELETE"} {
		p := startProxy(t, everything(startEndpoint(t, crash).Endpoint, startEndpoint(t, crash).Endpoint))
		p.ask("GET /", "a.test")
		p.ask("GET /", "a.test")

		equal(t, "status", p.ask(method+" /", "a.test", "Idempotency-Key: 1").StatusCode, 502)
		equal(t, "effects of "+method, effects.Swap(0), 1)
	}
}

// TestRefusedStream has an endpoint that retires a connection of HTTP/2, refuses a stream, or fails on it, after its body.
func TestRefusedStream(t *testing.T) {
	t.Parallel()
	for code, want := range map[http2.ErrCode]int{http2.ErrCodeNo: 200, http2.ErrCodeRefusedStream: 200, http2.ErrCodeProtocol: 502} {
		bodies := make(chan string, 20)
		var hasRefused atomic.Bool

		table := everything(startRawEndpoint(t, func(conn net.Conn, in *bufio.Reader) {
			in.Discard(len(http2.ClientPreface))
			framer := http2.NewFramer(conn, in)
			framer.WriteSettings()

			for frame, err := framer.ReadFrame(); err == nil; frame, err = framer.ReadFrame() {
				switch data, ok := frame.(*http2.DataFrame); {
				case !ok || len(data.Data()) == 0:
				case hasRefused.Swap(true):
					bodies <- string(data.Data())
					const status200 = 0x88
					framer.WriteHeaders(http2.HeadersFrameParam{
						StreamID: data.StreamID, BlockFragment: []byte{status200}, EndStream: true, EndHeaders: true,
					})
				case code == http2.ErrCodeNo:
					framer.WriteGoAway(0, code, nil)
				default:
					framer.WriteRSTStream(data.StreamID, code)
				}
			}
		}))
		table.Routes[0].Protocol = schema.BackendH2C

		body, stream := io.Pipe() // it stays open, as in a conversation with gRPC
		go io.WriteString(stream, "order")

		status := startProxy(t, table).client("h2").do("POST", "/", body).StatusCode
		stream.Close()
		if equal(t, code.String(), status, want); status == 200 {
			equal(t, "body", receive(t, bodies), "order")
		}
	}
}

func TestProtocolErrorIsNotRepeated(t *testing.T) {
	t.Parallel()
	var deliveries atomic.Int32
	table := everything(startRawEndpoint(t, func(conn net.Conn, in *bufio.Reader) {
		in.Discard(len(http2.ClientPreface))
		framer := http2.NewFramer(conn, in)
		framer.WriteSettings()

		for frame, err := framer.ReadFrame(); err == nil; frame, err = framer.ReadFrame() {
			if header, ok := frame.(*http2.HeadersFrame); ok {
				deliveries.Add(1)
				framer.WriteRSTStream(header.StreamID, http2.ErrCodeProtocol)
			}
		}
	}))
	table.Routes[0].Protocol = schema.BackendH2C
	p := startProxy(t, table)

	equal(t, "DELETE", p.ask("DELETE /", "a.test").StatusCode, 502)
	equal(t, "deliveries", deliveries.Load(), 1)
	equal(t, "GET", p.ask("GET /", "a.test").StatusCode, 502)
}

// TestServerWithOneThread sends a POST while other requests keep the only connection that is served from timing out.
func TestServerWithOneThread(t *testing.T) {
	t.Parallel()
	p := startProxy(t, everything(serveEndpoint(t, netutil.LimitListener(listen(t), 1), echo("web")).Endpoint))
	p.ask("GET /", "a.test")

	posted := make(chan string, 1)
	go func() { posted <- exchangeWith(p.plain, "POST /", "order") }()
	eventually(t, "the POST is answered", func() bool { return p.ask("GET /", "a.test").StatusCode == 200 && len(posted) > 0 })
	equal(t, "status", receive(t, posted)[:3], "200")
}

func TestEarlyError(t *testing.T) {
	t.Parallel()
	p := startProxy(t, everything(startRawEndpoint(t, func(conn net.Conn, in *bufio.Reader) {
		in.Discard(100_000)
		io.WriteString(conn, "HTTP/1.1 401 Unauthorized\r\nContent-Length: 5\r\n\r\nlogin")
	})))

	upload := strings.Repeat("x", 16<<20)
	client := p.client("h2c")
	for range 20 {
		equal(t, "HTTP/2", client.do("PUT", "/", strings.NewReader(upload)).body, "login")
	}

	c := p.dial()
	c.send("PUT /", "a.test", fmt.Sprint("Content-Length: ", len(upload)))
	c.write(upload)
	equal(t, "a client that sends all before it reads", c.reply().body, "login")
}

// TestErrorArrivesBeforeReset checks that the body of an error is sent ahead of the end of an unfinished stream, as curl needs.
func TestErrorArrivesBeforeReset(t *testing.T) {
	t.Parallel()
	c := startProxy(t, new(ingress.Table)).dial()
	defer c.Close()

	const post, plain, root = 0x83, 0x86, 0x84
	c.write(http2.ClientPreface)
	framer := http2.NewFramer(c, c)
	must(t, framer.WriteSettings())
	must(t, framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{post, plain, root}, EndHeaders: true}))

	var parts []string
	for isReset := false; !isReset; {
		frame, err := framer.ReadFrame()
		must(t, err)

		if data, ok := frame.(*http2.DataFrame); ok {
			parts = append(parts, string(data.Data()))
		}
		_, isReset = frame.(*http2.RSTStreamFrame)
	}
	equal(t, "frames", strings.Join(parts, "|"), "404 Not Found\n|")
}

// TestEarlySuccess has a webhook that answers at once, and reads its body then.
func TestEarlySuccess(t *testing.T) {
	t.Parallel()
	received := make(chan string, 1)
	p := startProxy(t, everything(startRawEndpoint(t, func(conn net.Conn, in *bufio.Reader) {
		if r, err := http.ReadRequest(in); err == nil {
			io.WriteString(conn, emptyOK)
			received <- "header"
			body, err := io.ReadAll(r.Body)
			received <- fmt.Sprint(string(body), err)
		}
	})))

	for header, body := range map[string]string{"Content-Length: 5": "event", "Transfer-Encoding: chunked": "5\r\nevent\r\n0\r\n\r\n"} {
		c := p.dial()
		c.send("POST /", "a.test", header)
		receive(t, received)

		<-time.After(lingerTimeout * 5 / 4)
		c.write(body)
		equal(t, header, receive(t, received), "event<nil>")
		equal(t, "status", c.reply().StatusCode, 200)
	}
}

// TestClientLeavesAfterEarlySuccess has clients that get their response, send the body, and close at once.
func TestClientLeavesAfterEarlySuccess(t *testing.T) {
	t.Parallel()
	clients := make([]*rawConn, 100)
	received := make(chan string, len(clients))

	p := startProxy(t, everything(startRawEndpoint(t, func(conn net.Conn, in *bufio.Reader) {
		if r, err := http.ReadRequest(in); err == nil {
			io.WriteString(conn, emptyOK)
			body, err := io.ReadAll(r.Body)
			received <- fmt.Sprint(string(body), err)
		}
	})))

	for i := range clients {
		clients[i] = p.dial()
		clients[i].send("POST /", "a.test", "Transfer-Encoding: chunked")
	}
	for _, c := range clients {
		equal(t, "status", c.reply().StatusCode, 200)
		c.write("5\r\nevent\r\n0\r\n\r\n")
		c.Close()
		equal(t, "body", receive(t, received), "event<nil>")
	}
}

// TestPortsAreFreed sends more POSTs than there are ports.
func TestPortsAreFreed(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	must(t, os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("40000 40099"), 0))
	must(t, os.WriteFile("/proc/sys/net/ipv4/tcp_tw_reuse", []byte("0"), 0)) // by default, loopback is an exception

	c := startProxy(t, everything(startEndpoint(t, echo("web")).Endpoint)).client("http1")
	for i := 0; i < 300 && !t.Failed(); i++ {
		equal(t, fmt.Sprint("POST ", i), c.do("POST", "/", strings.NewReader("order")).StatusCode, 200)
	}
}

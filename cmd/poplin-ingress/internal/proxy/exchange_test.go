package proxy

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
)

func TestNothingIsAdded(t *testing.T) {
	forProtocols(t, allProtocols, func(t *testing.T, protocol string) {
		c := startProxy(t, everything(startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header()["Content-Type"] = nil
			w.Header()["Content-Encoding"] = r.Header["Accept-Encoding"]
			io.WriteString(w, "<html>")
		}).Endpoint)).client(protocol)

		for _, headers := range [][]string{{}, {"Accept-Encoding", "gzip"}} {
			r := c.do("GET", "/", nil, headers...)
			equal(t, "body", r.body, "<html>")
			equal(t, "Content-Type", r.Header.Get("Content-Type"), "")
			equal(t, "Content-Encoding", len(r.Header["Content-Encoding"]), len(headers)/2)
		}
	})
}

func TestProtocolsToEndpoints(t *testing.T) {
	t.Parallel()
	config := &tls.Config{Certificates: []tls.Certificate{*testCertificate()}, NextProtos: []string{"h2", "http/1.1"}}
	table := tableOf([]ingress.Route{
		{Match: schema.MatchPrefix, Path: "/http", Protocol: schema.BackendHTTP},
		{Match: schema.MatchPrefix, Path: "/h2c", Protocol: schema.BackendH2C},
		{Match: schema.MatchPrefix, Path: "/https", Protocol: schema.BackendHTTPS, Backend: "tls"},
	}, startEndpoint(t, echo("plain")).Endpoint)
	table.Backends["tls"] = []ingress.Endpoint{serveEndpoint(t, tls.NewListener(listen(t), config), echo("tls")).Endpoint}
	client := startProxy(t, table).client("h2")

	for _, c := range []struct{ path, contentType, want string }{
		{"/http", "text/plain", "plain HTTP/1.1"},
		{"/http", "application/grpc-web+proto", "plain HTTP/1.1"},
		{"/http", "application/grpc", "plain HTTP/2.0"},
		{"/http", "application/grpc+proto", "plain HTTP/2.0"},
		{"/h2c", "text/plain", "plain HTTP/2.0"},
		{"/https", "text/plain", "tls HTTP/1.1"},
		{"/https", "application/grpc", "tls HTTP/2.0"},
	} {
		got := client.do("POST", c.path, strings.NewReader("x"), "Content-Type", c.contentType).seen
		equal(t, c.path+" "+c.contentType, got.Endpoint+" "+got.Protocol, c.want)
	}
}

// mirror sends each part of the request's body back at once, and ends with a trailer.
func mirror(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	control.EnableFullDuplex()
	control.Flush()

	buffer := make([]byte, 100)
	for n, _ := r.Body.Read(buffer); n > 0; n, _ = r.Body.Read(buffer) {
		w.Write(buffer[:n])
		control.Flush()
	}
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0 "+r.Header.Get("Te"))
}

// converse streams in both directions, and calls pause between the messages.
func converse(t *testing.T, c testClient, contentType string, pause func()) {
	body, upload := io.Pipe()
	defer upload.Close()
	go io.WriteString(upload, "first")

	response, err := c.open("POST", "/", body, "Content-Type", contentType, "Te", "trailers")
	must(t, err)
	expectText(t, response.Body, "first")

	pause()
	io.WriteString(upload, "second")
	expectText(t, response.Body, "second")

	upload.Close()
	equal(t, "trailer", readReply(t, response, nil).Trailer.Get("Grpc-Status"), "0 trailers")
}

func TestStreamsInBothDirections(t *testing.T) {
	forProtocols(t, allProtocols, func(t *testing.T, protocol string) {
		p := startProxy(t, everything(startEndpoint(t, mirror).Endpoint))
		converse(t, p.client(protocol), "text/plain", func() { p.SetTable(new(ingress.Table)) })
	})
}

// shortLimit replaces limits in tests that need them to pass.
const shortLimit = time.Second

func outlastLimits() { <-time.After(shortLimit * 5 / 4) }

func TestQuietGRPCStream(t *testing.T) {
	forProtocols(t, []string{"h2c", "h2"}, func(t *testing.T, protocol string) {
		p := startProxy(t, everything(startEndpoint(t, mirror).Endpoint), func(p *Proxy) { p.limits.stall = shortLimit })
		converse(t, p.client(protocol), "application/grpc", outlastLimits)
	})
}

// endlessBody notes when it was last read.
type endlessBody struct{ lastRead atomic.Pointer[time.Time] }

func (b *endlessBody) Read(data []byte) (int, error) {
	b.lastRead.Store(new(time.Now()))
	return len(data), nil
}

// TestSlowUploadLeavesRoom checks that one stream cannot take the whole flow-control window of a client's connection.
func TestSlowUploadLeavesRoom(t *testing.T) {
	t.Parallel()
	done := make(chan struct{})
	defer close(done)

	c := startProxy(t, everything(startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			<-done
			panic(http.ErrAbortHandler)
		}
		echo("web")(w, r)
	}).Endpoint)).client("h2c")

	upload := new(endlessBody)
	go c.open("POST", "/slow", upload)
	eventually(t, "all buffers are full", func() bool {
		last := upload.lastRead.Load()
		return last != nil && time.Since(*last) > shortLimit/4
	})

	defer time.AfterFunc(patience/2, func() { t.Error("the slow upload blocks the other") }).Stop() // before the client gives it up
	body := strings.Repeat("x", 64<<10)
	equal(t, "the other body has arrived", c.do("POST", "/", strings.NewReader(body)).seen.Body == body, true)
}

// TestGRPCError checks a response of only trailers. Clients need it as one HEADERS frame that ends the stream.
func TestGRPCError(t *testing.T) {
	t.Parallel()
	p := startProxy(t, everything(startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Grpc-Status", "5")
		w.Header()["Content-Length"] = nil
	}).Endpoint))

	r := p.client("h2").do("POST", "/", strings.NewReader("x"), "Content-Type", "application/grpc")
	equal(t, "status", r.Header.Get("Grpc-Status"), "5")
	equal(t, "length", r.ContentLength, 0)
}

func TestLongResponses(t *testing.T) {
	forProtocols(t, []string{"http1", "h2c"}, func(t *testing.T, protocol string) {
		proceed := make(chan struct{})
		c := startProxy(t, everything(startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
			outlastLimits()
			w.Header().Set("Content-Length", "11")
			io.WriteString(w, "first")
			http.NewResponseController(w).Flush()

			select {
			case <-proceed:
				io.WriteString(w, "second")
			case <-r.Context().Done():
			}
		}).Endpoint), func(p *Proxy) {
			p.limits.stall, p.limits.idle, p.limits.header = shortLimit, shortLimit, 2*shortLimit
		}).client(protocol)

		response, err := c.open("POST", "/", strings.NewReader("poll"))
		must(t, err)
		expectText(t, response.Body, "first")

		outlastLimits()
		close(proceed)
		equal(t, "rest", readReply(t, response, nil).body, "second")
	})
}

// TestNoLimitForWholeRequests checks that the server's ReadTimeout ends no request that is forwarded.
func TestNoLimitForWholeRequests(t *testing.T) {
	shorten := func(p *Proxy) { p.limits.header, p.limits.stall = shortLimit, shortLimit }
	outlastBoth := func() {
		outlastLimits()
		outlastLimits()
	}

	forProtocols(t, []string{"http1", "h2c"}, func(t *testing.T, protocol string) {
		p := startProxy(t, everything(startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) {
			outlastBoth()
			io.WriteString(w, "news")
		}).Endpoint), shorten)
		equal(t, "long poll", p.client(protocol).do("GET", "/", nil).body, "news")
	})
	t.Run("grpc", func(t *testing.T) {
		t.Parallel()
		converse(t, startProxy(t, everything(startEndpoint(t, mirror).Endpoint), shorten).client("h2c"), "application/grpc", outlastBoth)
	})
}

// switchProtocols accepts any upgrade, and then sends all bytes back.
func switchProtocols(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") == "" && r.URL.Path != "/unasked" {
		echo("web")(w, r)
		return
	}

	conn, _, _ := http.NewResponseController(w).Hijack()
	defer conn.Close()
	fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", r.Header.Get("Upgrade"))
	io.Copy(conn, conn)
}

func TestWebsocket(t *testing.T) {
	forProtocols(t, []string{"http1", "https1"}, func(t *testing.T, protocol string) {
		table := everything(startEndpoint(t, switchProtocols).Endpoint)
		table.Routes[0].Protocol = schema.BackendH2C
		p := startProxy(t, table, func(p *Proxy) { p.limits.stall, p.limits.idle = shortLimit, shortLimit })

		response, err := p.client(protocol).open("GET", "/", nil, "Connection", "Upgrade", "Upgrade", "websocket")
		must(t, err)
		defer response.Body.Close()
		equal(t, "counted responses", p.Traffic()[0].Responses, [5]uint64{1})

		p.SetTable(new(ingress.Table))
		outlastLimits()
		io.WriteString(response.Body.(io.Writer), "ping")
		expectText(t, response.Body, "ping")
	})
}

func TestNoTunnelForHTTP(t *testing.T) {
	t.Parallel()
	p := startProxy(t, everything(startEndpoint(t, switchProtocols).Endpoint))

	for _, upgrade := range []string{"h2c", "H2C", "h2c-14", "websocket, h2c", "websocket\r\nUpgrade: h2c", "HTTP/2.0", "TLS/1.2", "ü"} {
		r := p.ask("GET /", "a.test", "Connection: Upgrade", "Upgrade: "+upgrade, "HTTP2-Settings: AAMAAABk")
		equal(t, upgrade, r.StatusCode, http.StatusOK)
		equal(t, "HTTP2-Settings", r.seen.Header.Get("Http2-Settings"), "")
	}
	equal(t, "unasked", p.ask("GET /unasked", "a.test").StatusCode, http.StatusBadGateway)
}

func TestMaxBody(t *testing.T) {
	forProtocols(t, allProtocols, func(t *testing.T, protocol string) {
		table := everything(startEndpoint(t, echo("web")).Endpoint)
		table.Routes[0].MaxBody = 5
		p := startProxy(t, table)
		c := p.client(protocol)

		for body, want := range map[string]int{"12345": 200, "123456": 413} {
			equal(t, body, c.do("POST", "/", strings.NewReader(body)).StatusCode, want)
			equal(t, body+" without a length", c.do("POST", "/", io.MultiReader(strings.NewReader(body))).StatusCode, want)
		}
		equal(t, "log", p.messages.String(), "")
	})
}

func TestExpectContinue(t *testing.T) {
	t.Parallel()
	c := startProxy(t, everything(startEndpoint(t, echo("web")).Endpoint)).dial()

	c.send("PUT /", "a.test", "Content-Length: 4", "Expect: 100-continue")
	equal(t, "first status", c.reply().StatusCode, http.StatusContinue)
	c.write("file")

	r := c.reply()
	for r.StatusCode == http.StatusContinue {
		r = c.reply()
	}
	equal(t, "body", r.seen.Body, "file")
	equal(t, "the connection is closed", r.Close, false)
}

func TestExpectContinueWithEarlyHeader(t *testing.T) {
	t.Parallel()
	c := startProxy(t, everything(startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) {
		conn, stream, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()

		io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 4\r\nSet-Cookie: a=b\r\n\r\n")
		io.CopyN(conn, stream, 4)
	}).Endpoint)).dial()

	c.send("PUT /", "a.test", "Content-Length: 4", "Expect: 100-continue")
	interim := c.reply()
	equal(t, "first status", interim.StatusCode, http.StatusContinue)
	equal(t, "its fields", len(interim.Header), 0)
	c.write("file")

	r := c.reply()
	for r.StatusCode == http.StatusContinue {
		r = c.reply()
	}
	equal(t, "cookie", r.Header.Get("Set-Cookie"), "a=b")
	equal(t, "echo", r.body, "file")
}

func TestBrokenResponseIsNotCompleted(t *testing.T) {
	forProtocols(t, []string{"http1", "h2"}, func(t *testing.T, protocol string) {
		proceed := make(chan struct{})
		response, err := startProxy(t, everything(startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) {
			http.NewResponseController(w).Flush()
			<-proceed
			panic(http.ErrAbortHandler)
		}).Endpoint)).client(protocol).open("GET", "/", nil)
		close(proceed)
		must(t, err)
		defer response.Body.Close()

		if _, err := io.ReadAll(response.Body); err == nil {
			t.Error("the client takes the response for complete")
		}
	})
}

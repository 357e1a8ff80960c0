package proxy

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// Both headers announce 203.0.113.7.
const (
	signatureV2 = "\r\n\r\n\x00\r\nQUIT\n"
	addressesV2 = "\xcb\x00\x71\x07\xc0\x00\x02\x01\x10\x00\x00\x50"
	headerV1    = "PROXY TCP4 203.0.113.7 192.0.2.1 4096 80\r\n"
	headerV2    = signatureV2 + "\x21\x11\x00\x0c" + addressesV2
)

func behindBalancer(t *testing.T, handler http.HandlerFunc) *ingress.Table {
	table := everything(startEndpoint(t, handler).Endpoint)
	table.TrustedProxies = prefixes("127.0.0.1/32", "198.51.100.0/24")
	table.ProxyProtocol = true
	return table
}

// announce sends a header and a request in one segment.
func (c *rawConn) announce(header string) *rawConn {
	c.send(header+"GET /", "a.test")
	return c
}

func (c *rawConn) expectNoResponse() {
	c.t.Helper()
	if data, _ := c.reader.Peek(1); len(data) > 0 {
		c.t.Fatal("the proxy answers")
	}
	c.awaitClose()
}

func TestProxyProtocol(t *testing.T) {
	const forwarded = "192.0.2.99"
	padded := signatureV2 + "\x21\x11\x02\x0f" + addressesV2 + "\x04\x02\x00" + strings.Repeat("\x00", 512)

	forProtocols(t, allProtocols, func(t *testing.T, protocol string) {
		p := startProxy(t, behindBalancer(t, echo("web")))

		for _, c := range []struct{ name, header, chain string }{
			{"version 1", headerV1, "203.0.113.7"},
			{"version 2", headerV2, "203.0.113.7"},
			{"longer than the buffer", padded, "203.0.113.7"},
			{"IPv6", "PROXY TCP6 2001:db8::7 2001:db8::1 4096 80\r\n", "2001:db8::7"},
			{"IPv4 to IPv6, as nginx writes it", "PROXY TCP6 203.0.113.7 2001:db8::1 4096 80\r\n", "203.0.113.7"},
			{"trusted client", "PROXY TCP4 198.51.100.1 192.0.2.1 4096 80\r\n", forwarded + ", 198.51.100.1"},
			{"no header", "", forwarded + ", 127.0.0.1"},
			{"UNKNOWN", "PROXY UNKNOWN\r\n", forwarded + ", 127.0.0.1"},
			{"LOCAL", signatureV2 + "\x20\x11\x00\x0c" + addressesV2, forwarded + ", 127.0.0.1"},
		} {
			client := p.client(protocol)
			client.DialContext = func(_ context.Context, network, address string) (net.Conn, error) {
				conn, err := net.Dial(network, address)
				if err == nil {
					_, err = io.WriteString(conn, c.header)
				}
				return conn, err
			}

			got := client.do("POST", "/", strings.NewReader("body"), "X-Forwarded-For", forwarded).seen
			equal(t, c.name, got.Header.Get("X-Forwarded-For"), c.chain)
			equal(t, c.name, got.Header.Get("X-Real-Ip"), strings.Split(c.chain, ",")[0])
			equal(t, c.name, got.Body, "body")
		}
	})
}

func TestProxyProtocolNeedsTrust(t *testing.T) {
	t.Parallel()
	table := behindBalancer(t, echo("web"))
	table.Routes[0].Allow = prefixes("203.0.113.7/32")
	p := startProxy(t, table)

	equal(t, "trusted peer", p.dial().announce(headerV1).reply().StatusCode, 200)
	equal(t, "no header", p.dial().announce("").reply().StatusCode, 403)
	equal(t, "untrusted peer", dialFrom(t, "127.0.0.2", p.plain).announce(headerV1).reply().StatusCode, 400)
	equal(t, "second header", p.dial().announce("PROXY UNKNOWN\r\n"+headerV1).reply().StatusCode, 400)

	p.dial().announce("PROXY TCP4 nonsense\r\n").expectNoResponse()
	equal(t, "logged", strings.Contains(p.messages.String(), "invalid header"), true)

	off := *table
	off.ProxyProtocol = false
	p.SetTable(&off)
	equal(t, "switched off", p.dial().announce(headerV1).reply().StatusCode, 400)
}

func TestProxyProtocolWithSilentPeer(t *testing.T) {
	t.Parallel()
	table := behindBalancer(t, echo("web"))

	patient := startProxy(t, table, func(p *Proxy) { p.limits.header = time.Hour })
	patient.dial()
	equal(t, "the next connection", patient.dial().announce(headerV2).reply().StatusCode, 200)

	hasty := startProxy(t, table, func(p *Proxy) { p.limits.header = 10 * time.Millisecond })
	for _, start := range []string{"", signatureV2} {
		c := hasty.dial()
		c.write(start)
		c.expectNoResponse()
	}
}

func TestProxyProtocolLimitsEachClient(t *testing.T) {
	t.Parallel()
	p := startProxy(t, behindBalancer(t, echo("web")), func(p *Proxy) { p.limits.connections = capacity{total: 8, perClient: 4} })

	var last *rawConn
	for range 4 {
		last = p.dial().announce(headerV1)
		equal(t, "within the limit", last.reply().StatusCode, 200)
	}

	p.dial().announce(headerV1).expectNoResponse()
	equal(t, "another client", p.dial().announce(strings.Replace(headerV1, ".7", ".8", 1)).reply().StatusCode, 200)

	last.Close()
	eventually(t, "the client is admitted again", func() bool {
		_, err := p.dial().announce(headerV1).reader.Peek(1)
		return err == nil
	})
}

func TestProxyProtocolWithWebsocket(t *testing.T) {
	t.Parallel()
	p := startProxy(t, behindBalancer(t, func(w http.ResponseWriter, r *http.Request) {
		conn, buffers, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()

		io.WriteString(conn, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"+r.Header.Get("X-Real-Ip"))
		io.Copy(conn, buffers.Reader)
	}))

	c := p.dial()
	c.write(headerV2 + "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n early")
	equal(t, "status", c.reply().StatusCode, 101)

	c.write(" late")
	expectText(t, c.reader, "203.0.113.7 early late")
}

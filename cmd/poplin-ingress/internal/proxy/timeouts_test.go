package proxy

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
)

func withTimeouts(timeouts ingress.Timeouts, endpoints ...ingress.Endpoint) *ingress.Table {
	table := everything(endpoints...)
	table.Routes[0].Timeouts = timeouts
	return table
}

func TestFrozenEndpoint(t *testing.T) {
	forProtocols(t, []string{"http", "h2c"}, func(t *testing.T, protocol string) {
		frozen := startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/begun" {
				http.NewResponseController(w).Flush()
			}
			<-t.Context().Done()
		}).Endpoint

		table := withTimeouts(ingress.Timeouts{Read: shortLimit, Send: shortLimit}, frozen)
		table.Routes[0].Protocol = schema.BackendProtocol(protocol)
		p := startProxy(t, table)
		c := p.client("h2c")

		equal(t, "GET", c.do("GET", "/", nil).StatusCode, 504)
		equal(t, "upload", c.do("PUT", "/", new(endlessBody)).StatusCode, 504)
		equal(t, "cause", p.watcher.RouteStates()[0].LastError.Cause, ingress.NoResponse)

		begun := p.dial()
		begun.send("GET /begun", "a.test")
		expectText(t, begun, "HTTP/1.1 200")
		begun.awaitClose()

		p.SetTable(withTimeouts(ingress.Timeouts{Read: shortLimit}, frozen, startEndpoint(t, echo("web")).Endpoint))
		equal(t, "beside one that works", c.do("GET", "/", nil).seen.Endpoint, "web")
	})
}

func TestTimeoutsSpareSlowClients(t *testing.T) {
	t.Parallel()
	c := startProxy(t, withTimeouts(ingress.Timeouts{Read: shortLimit, Send: shortLimit}, startEndpoint(t, echo("web")).Endpoint)).dial()

	c.send("PUT /", "a.test", "Content-Length: 2")
	c.write("a")
	<-time.After(shortLimit + 2*checkInterval)
	c.write("b")
	equal(t, "body", c.reply().seen.Body, "ab")
}

func TestReadTimeoutOfWebsocket(t *testing.T) {
	t.Parallel()
	received := make(chan []byte, 1)
	c := startProxy(t, withTimeouts(ingress.Timeouts{Read: 2 * shortLimit}, startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()

		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		all, _ := io.ReadAll(conn)
		received <- all
	}).Endpoint)).dial()

	c.send("GET /", "a.test", "Connection: Upgrade", "Upgrade: websocket")
	equal(t, "status", c.reply().StatusCode, 101)
	for range 25 {
		c.write("x")
		<-time.After(shortLimit / 10)
	}

	c.awaitClose()
	equal(t, "bytes before the silence", len(receive(t, received)), 25)
}

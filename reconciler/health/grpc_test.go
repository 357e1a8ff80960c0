package health

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestGRPC(t *testing.T) {
	ctx, endProbes := context.WithCancel(t.Context())
	defer endProbes()

	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		answer := func(message string) {
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
			io.WriteString(w, message)
		}

		switch request, _ := io.ReadAll(r.Body); string(request) {
		case "\x00\x00\x00\x00\x04\x0a\x02up":
			answer("\x00\x00\x00\x00\x02\x08\x01")
		case "\x00\x00\x00\x00\x06\x0a\x04down", "\x00\x00\x00\x00\x02\x0a\x00":
			answer("\x00\x00\x00\x00\x02\x08\x02")
		case "\x00\x00\x00\x00\x06\x0a\x04fail":
			w.Header().Set("Grpc-Status", "14")
			w.Header().Set("Grpc-Message", "no database")
		case "\x00\x00\x00\x00\x06\x0a\x04none":
			w.Header().Set("Grpc-Status", "12")
		case "\x00\x00\x00\x00\x06\x0a\x04hang":
			endProbes()
			<-r.Context().Done()
		default:
			w.Header().Set("Grpc-Status", "5")
		}
	}))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()

	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()

	secure := httptest.NewTLSServer(http.NotFoundHandler())
	defer secure.Close()

	// A forwarder behaves like this while its server is down.
	closing := httptest.NewUnstartedServer(nil)
	closing.Config.ConnState = func(c net.Conn, _ http.ConnState) { c.Close() }
	closing.Start()
	defer closing.Close()

	for _, test := range []struct {
		server        *httptest.Server
		service, want string
	}{
		{server, "up", ""},
		{server, "down", "the server says that it is not serving"},
		{server, "fail", `gRPC status "14 no database"`},
		{server, "none", ""},
		{server, "mistyped", "the server says that it is not serving"},
		{plain, "no gRPC", ""},
		{secure, "needs TLS", ""},
		{closing, "closes", "the server closes connections without an answer"},
		{server, "hang", "context canceled"},
	} {
		at := netip.MustParseAddrPort(test.server.Listener.Addr().String())
		probe := schema.Probe{TCP: &schema.TCPProbe{Host: at.Addr(), Port: at.Port()}, GRPC: &schema.GRPCProbe{Service: test.service}}

		if got := errorText(new(host).probe(ctx, Pod{}, probe)); got != test.want {
			t.Errorf("%s: got %q, want %q", test.service, got, test.want)
		}
	}
}

func TestGRPCFailsIfTheHandshakeHangs(t *testing.T) {
	ctx, endProbe := context.WithCancel(t.Context())
	defer endProbe()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	go func() {
		if call, err := listener.Accept(); err == nil {
			call.Close()
		}
		if handshake, err := listener.Accept(); err == nil {
			defer handshake.Close()
			handshake.Read(make([]byte, 1))
			endProbe()
			io.Copy(io.Discard, handshake)
		}
	}()

	at := netip.MustParseAddrPort(listener.Addr().String())
	probe := schema.Probe{TCP: &schema.TCPProbe{Host: at.Addr(), Port: at.Port()}, GRPC: new(schema.GRPCProbe)}
	if err := new(host).probe(ctx, Pod{}, probe); err == nil {
		t.Error("the probe has passed")
	}
}

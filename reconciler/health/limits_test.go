package health

import (
	"context"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/schema"
)

// TestFrozenServer checks that a probe's connection ends with the probe.
func TestFrozenServer(t *testing.T) {
	for _, useTLS := range []bool{false, true} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()

		at := netip.MustParseAddrPort(listener.Addr().String())
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = new(host).get(ctx, Pod{}, schema.HTTPProbe{Host: at.Addr(), Port: at.Port(), TLS: useTLS}) }()

		conn, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}

		cancel()
		if _, err := io.Copy(io.Discard, conn); err != nil {
			t.Errorf("TLS %t: the connection stays open: %v", useTLS, err)
		}
	}
}

// TestOutputLimit copies output as os/exec does, which prefers ReadFrom to Write.
func TestOutputLimit(t *testing.T) {
	const size = 100 * maxOutput
	var out output

	n, err := io.Copy(&out, io.LimitReader(strings.NewReader(strings.Repeat("x", size)), size))
	if n != size || err != nil || len(out.String()) != maxOutput {
		t.Errorf("kept %d of %d bytes: %v", len(out.String()), n, err)
	}
}

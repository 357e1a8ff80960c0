package scraping

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
)

func newPort(flag string) *Port {
	ok := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	return NewPort(Options{Address: flag, Metrics: ok, Discovery: ok, Log: slog.New(slog.DiscardHandler)})
}

func follow(t *testing.T, p *Port, metrics string) {
	snap := lastRound(t, metrics, members())
	p.Prepare(snap.Inputs, snap.Result)
}

func TestWhoMayRead(t *testing.T) {
	const metrics = `metrics: {port: 8287, allowFrom: [203.0.113.0/24, "2001:db8:1::/48"]}`
	for _, c := range []struct{ flag, metrics, client, want string }{
		{"", metrics, "127.0.0.1", "200 200"},
		{"", metrics, "198.51.100.7", "200 200"}, // the address that it connects to
		{"", metrics, "192.0.2.1", "200 200"},
		{"", metrics, "[::ffff:192.0.2.2]", "200 200"},
		{"", metrics, "[2001:db8::4]", "200 200"},
		{"", metrics, "10.244.3.9", "200 200"},
		{"", metrics, "203.0.113.5", "200 200"},
		{"", metrics, "[2001:db8:1::5]", "200 200"},
		{"", metrics, "192.0.2.200", "403 403"},
		{"", metrics, "[fe80::1%eth0]", "403 403"},
		{":9000", metrics, "192.0.2.200", "200 403"},
		{":9000", metrics, "192.0.2.2", "200 200"},
		{":9000", "", "192.0.2.200", "200 403"},
		{":9000", "", "127.0.0.1", "200 403"},
	} {
		p := newPort(c.flag)
		follow(t, p, c.metrics)
		status := func(path string) int {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(198, 51, 100, 7), Port: 8287})
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil)
			r.RemoteAddr = c.client + ":1234"
			w := httptest.NewRecorder()
			p.handler().ServeHTTP(w, r)
			return w.Code
		}

		if got := fmt.Sprint(status("/metrics"), status("/discovery/pods")); got != c.want {
			t.Errorf("%+v: got %s for the metrics and the discovery", c, got)
		}
	}
}

func TestFlagWins(t *testing.T) {
	for flag, want := range map[string]string{"": ":8287", "127.0.0.1:9000": "127.0.0.1:9000", Off: ""} {
		p := newPort(flag)
		follow(t, p, "metrics: {port: 8287}")
		if got := p.address(); got != want {
			t.Errorf("with --metrics-address=%s: listens on %q, want %q", flag, got, want)
		}
	}
}

func TestPortInUse(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()

	p := newPort("")
	follow(t, p, fmt.Sprintf("metrics: {port: %d}", other.Addr().(*net.TCPAddr).Port))
	ended := make(chan error)
	go func() { ended <- p.Run(t.Context()) }()
	t.Cleanup(func() { <-ended })

	await := func(count int) {
		for deadline := time.Now().Add(30 * time.Second); len(p.Problems(round.Snapshot{})) != count; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("got the problems %v, want %d", p.Problems(round.Snapshot{}), count)
			}
		}
	}

	await(1)
	if got := p.Problems(round.Snapshot{})[0]; got.Code != "metrics-not-listening" || got.WithSeverity().Critical || got.Remedy == "" {
		t.Errorf("got %+v", got)
	}
	follow(t, p, "")
	await(0)
}

package listen

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// timeout is the deadline for expected events.
const timeout = 10 * time.Second

func startListeners(t *testing.T) *Listeners {
	t.Helper()
	l := New(nil)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(timeout):
			t.Error("Run did not end")
		}
	})
	return l
}

// eventually waits until is returns true.
func eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !is(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within %v: %s", timeout, what)
		}
	}
}

func accepts(at netip.AddrPort) bool {
	c, err := net.Dial("tcp", at.String())
	if err == nil {
		c.Close()
	}
	return err == nil
}

func healthSocket(at netip.AddrPort, ready int) Socket {
	return Socket{At: at, Service: "default/web", HealthCheck: &HealthCheck{Namespace: "default", Name: "web", Ready: ready, Healthy: true}}
}

// queryHealth returns the status, weight and body of a health check.
func queryHealth(t *testing.T, at netip.AddrPort) (string, healthResponse) {
	t.Helper()
	r, err := http.Get("http://" + at.String() + "/")
	if err != nil {
		return err.Error(), healthResponse{}
	}
	defer r.Body.Close()
	var body healthResponse
	if r.StatusCode != http.StatusNotFound {
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Errorf("body: %v", err)
		}
	}
	return fmt.Sprintf("%d weight %s", r.StatusCode, r.Header.Get("X-Load-Balancing-Endpoint-Weight")), body
}

func TestHealthCheck(t *testing.T) {
	l, at := startListeners(t), hosttest.FreePort(t, "127.0.0.1")
	l.SetSockets([]Socket{healthSocket(at, 2)})
	eventually(t, "the socket accepts connections", func() bool { return accepts(at) })
	status, body := queryHealth(t, at)
	if status != "200 weight 2" || body.Service.Namespace != "default" || body.Service.Name != "web" || body.LocalEndpoints != 2 || !body.ServiceProxyHealthy {
		t.Errorf("got %s, %+v", status, body)
	}
	l.SetSockets([]Socket{healthSocket(at, 0)})
	if status, body = queryHealth(t, at); status != "503 weight 0" || body.LocalEndpoints != 0 {
		t.Errorf("without endpoints: %s, %+v", status, body)
	}
	elsewhere := healthSocket(at, 1)
	elsewhere.Within = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	l.SetSockets([]Socket{elsewhere})
	if status, _ = queryHealth(t, at); !strings.HasPrefix(status, "404") {
		t.Errorf("on an address without node ports: %s", status)
	}
	l.SetSockets(nil)
	eventually(t, "the socket is closed", func() bool { return !accepts(at) })
}

// TestIdleClientsDoNotStopHealthChecks opens idle connections faster than they
// time out. A load balancer that waits for a second must still get an answer.
func TestIdleClientsDoNotStopHealthChecks(t *testing.T) {
	l, at := startListeners(t), hosttest.FreePort(t, "127.0.0.1")
	l.SetSockets([]Socket{healthSocket(at, 1)})
	eventually(t, "the socket accepts connections", func() bool { return accepts(at) })
	balancer := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	eventually(t, "an answer", func() bool {
		for range 2 * maxHealthCheckConns {
			dial(t, at)
		}
		r, err := balancer.Get("http://" + at.String())
		if err != nil {
			return false
		}
		r.Body.Close()
		return r.StatusCode == http.StatusOK
	})
}

// TestLimit checks which connection a new one replaces: the one that has been idle
// for longest, of the same client if that has too many.
func TestLimit(t *testing.T) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	limit := Limit{Total: 4, PerClient: 2}
	connect := func(from string) (client, server *net.TCPConn) {
		t.Helper()
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		c, err := dialer.Dial("tcp4", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		s, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		limit.Add(s.(*net.TCPConn))
		return c.(*net.TCPConn), s.(*net.TCPConn)
	}
	isOpen := func(c *net.TCPConn) bool { return c.SetDeadline(time.Time{}) == nil }
	client, active := connect("127.0.0.2")
	_, idle := connect("127.0.0.2")
	_, other := connect("127.0.0.3")
	use := func() {
		t.Helper()
		eventually(t, "one connection is less idle than the others", func() bool {
			if _, err := client.Write([]byte{1}); err != nil {
				t.Fatal(err)
			}
			return idleTime(active)+10 < min(idleTime(idle), idleTime(other))
		})
	}
	use()
	_, next := connect("127.0.0.2")
	if !isOpen(active) || isOpen(idle) || !isOpen(other) {
		t.Errorf("at the limit of a client, open: active %t, idle %t, other client's %t", isOpen(active), isOpen(idle), isOpen(other))
	}
	connect("127.0.0.4")
	idle = next
	use()
	connect("127.0.0.5")
	if !isOpen(active) || isOpen(other) || limit.Len() != 4 {
		t.Errorf("at the limit of the server, open: active %t, idlest %t; %d in total", isOpen(active), isOpen(other), limit.Len())
	}
}

func TestPortInUse(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	l, at := startListeners(t), hosttest.FreePort(t, "127.0.0.1")
	other, err := net.Listen("tcp4", at.String())
	if err != nil {
		t.Fatal(err)
	}
	l.SetSockets([]Socket{healthSocket(at, 1)})
	eventually(t, "a problem", func() bool { return len(l.Problems()) == 1 })
	if p := l.Problems()[0]; p.Socket.At != at || !strings.Contains(p.Err.Error(), "in use") {
		t.Errorf("got %v of %v", p.Err, p.Socket.At)
	}
	other.Close()
	eventually(t, "the health check answers when the port is free", func() bool { status, _ := queryHealth(t, at); return status == "200 weight 1" })
	eventually(t, "no problem", func() bool { return len(l.Problems()) == 0 })
}

// TestHostWithoutIPv6 checks that on a host without IPv6, failures for ::1 are
// not logged. Any other failure is logged once.
func TestHostWithoutIPv6(t *testing.T) {
	var logs bytes.Buffer
	l := New(slog.New(slog.NewTextHandler(&logs, nil)))
	six, four := netip.MustParseAddrPort("[::1]:30080"), netip.MustParseAddrPort("127.0.0.1:30080")
	l.SetSockets([]Socket{{At: six}, {At: four}})
	for range 3 {
		l.recordFailures(map[netip.AddrPort]error{
			six:  fmt.Errorf("listening: %w", syscall.EADDRNOTAVAIL),
			four: fmt.Errorf("listening: %w", syscall.EADDRINUSE),
		})
	}
	if n := strings.Count(logs.String(), "level=WARN"); n != 1 || !strings.Contains(logs.String(), four.String()) {
		t.Errorf("log:\n%s", logs.String())
	}
	if p := l.Problems(); len(p) != 1 || p[0].Socket.At != four {
		t.Errorf("problems: %v", p)
	}
}

// service runs a TCP server.
func service(t *testing.T, serve func(*net.TCPConn)) netip.AddrPort {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				serve(c.(*net.TCPConn))
			}()
		}
	}()
	return l.Addr().(*net.TCPAddr).AddrPort()
}

func dial(t *testing.T, at netip.AddrPort) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", at.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(timeout)); err != nil {
		t.Fatal(err)
	}
	return c.(*net.TCPConn)
}

// TestHalfClose checks that a side that has closed its direction still receives
// data.
func TestHalfClose(t *testing.T) {
	target := service(t, func(c *net.TCPConn) {
		asked, _ := io.ReadAll(c)
		fmt.Fprintf(c, "%d bytes", len(asked))
	})
	l, at := startListeners(t), hosttest.FreePort(t, "127.0.0.1")
	l.SetSockets([]Socket{{At: at, Target: target, Service: "default/web"}})
	eventually(t, "the socket accepts connections", func() bool { return accepts(at) })
	c := dial(t, at)
	if _, err := c.Write(slices.Repeat([]byte{'x'}, 1<<20)); err != nil {
		t.Fatal(err)
	}
	if err := c.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if answer, err := io.ReadAll(c); err != nil || string(answer) != "1048576 bytes" {
		t.Errorf("got %q, %v", answer, err)
	}
}

func TestForwardUsesCurrentTarget(t *testing.T) {
	serveText := func(what string) netip.AddrPort {
		return service(t, func(c *net.TCPConn) { _, _ = io.WriteString(c, what); _, _ = io.Copy(io.Discard, c) })
	}
	first, second := serveText("first "), serveText("second")
	l, at := startListeners(t), hosttest.FreePort(t, "127.0.0.1")
	readText := func(c *net.TCPConn) string {
		b := make([]byte, 6)
		n, _ := io.ReadFull(c, b)
		return string(b[:n])
	}
	l.SetSockets([]Socket{{At: at, Target: first}})
	eventually(t, "the socket accepts connections", func() bool { return accepts(at) })
	old := dial(t, at)
	if got := readText(old); got != "first " {
		t.Errorf("received %q", got)
	}
	l.SetSockets([]Socket{{At: at, Target: second}})
	if got := readText(dial(t, at)); got != "second" {
		t.Errorf("after a change received %q", got)
	}
	// A service that refuses connections, and a removed one.
	l.SetSockets([]Socket{{At: at, Target: hosttest.FreePort(t, "127.0.0.1")}})
	c, err := net.Dial("tcp", at.String()) // the reset may come before this returns
	if err == nil {
		_, err = io.ReadAll(c)
		c.Close()
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the connection to a service without a server is not reset: %v", err)
	}
	l.SetSockets(nil)
	eventually(t, "the socket is closed", func() bool { return !accepts(at) })
	if _, err := old.Write([]byte("still there")); err != nil {
		t.Errorf("an open connection ended with its listener: %v", err)
	}
}

// TestIdleClientsDoNotStopForwarding opens idle connections through a node port up
// to the limit. Another client must still reach the service.
func TestIdleClientsDoNotStopForwarding(t *testing.T) {
	target := service(t, func(c *net.TCPConn) { _, _ = io.WriteString(c, "hello"); _, _ = io.Copy(io.Discard, c) })
	l, at := startListeners(t), hosttest.FreePort(t, "127.0.0.1")
	l.forwarded.Total = 2
	l.SetSockets([]Socket{{At: at, Target: target}})
	eventually(t, "the socket accepts connections", func() bool { return accepts(at) })
	for i := range 5 {
		if _, err := io.ReadFull(dial(t, at), make([]byte, 5)); err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
	}
	if n := l.forwarded.Len(); n > 2 {
		t.Errorf("%d connections are forwarded", n)
	}
}

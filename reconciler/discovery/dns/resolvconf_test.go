package dns_test

import (
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	wire "github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/discovery/dns"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func port53(address string) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr(address), 53)
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// startOnHost runs a server at 127.0.0.10 of a fresh host, with the text in /run/resolv.conf.
func startOnHost(t *testing.T, text string) (*dns.Server, string) {
	t.Helper()
	writeFile(t, "/run/resolv.conf", text)

	return startServer(t, zoneOf(), dns.Settings{Addresses: []netip.AddrPort{port53("127.0.0.10")}, ResolvConf: "/run/resolv.conf"})
}

func waitForUpstreams(t *testing.T, server *dns.Server, want string) {
	t.Helper()
	eventually(t, "upstreams are "+want, func() bool {
		var got []string
		for _, u := range server.Stats().Upstreams {
			got = append(got, u.Address.Addr().String()+" "+u.State)
		}
		return strings.Join(got, ", ") == want
	})
}

// TestFirstQueriesWaitForUpstreams sends queries after the server has opened its sockets, and before
// it has read resolv.conf. That file is a pipe, so the test decides when the server can read it.
func TestFirstQueriesWaitForUpstreams(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	newUpstreamAt(t, port53("127.0.0.3"), address(60))
	if err := unix.Mkfifo("/run/resolv.conf", 0o644); err != nil {
		t.Fatal(err)
	}
	_, at := startServer(t, zoneOf(), dns.Settings{ResolvConf: "/run/resolv.conf"})

	pipe, err := os.OpenFile("/run/resolv.conf", os.O_WRONLY, 0) // returns when the server opens it
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()

	// Later reads get a plain file.
	const text = "nameserver 127.0.0.3\n"
	if err := os.Remove("/run/resolv.conf"); err != nil {
		t.Fatal(err)
	}
	writeFile(t, "/run/resolv.conf", text)

	var clients []*wire.Conn
	for _, network := range []string{"udp", "tcp"} {
		client, err := wire.Dial(network, at)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		clients = append(clients, client)

		if err := client.WriteMsg(new(wire.Msg).SetQuestion("example.com.", wire.TypeA)); err != nil {
			t.Fatal(err)
		}
		_ = client.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		if reply, err := client.ReadMsg(); err == nil {
			t.Fatalf("%s: a reply without upstreams: %v", network, reply)
		}
	}

	if _, err := pipe.WriteString(text); err != nil {
		t.Fatal(err)
	}
	pipe.Close()

	for _, client := range clients {
		_ = client.SetReadDeadline(time.Now().Add(wait))
		if reply, err := client.ReadMsg(); err != nil || len(reply.Answer) != 1 {
			t.Errorf("%s: %v, %v", client.LocalAddr().Network(), reply, err)
		}
	}
}

func TestUnusualNameservers(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	must(t, "ip address add fe80::1/64 dev lo nodad")
	newUpstreamAt(t, port53("fe80::1%lo"), code(wire.RcodeNameError))
	newUpstreamAt(t, port53("127.0.0.3"), address(60))

	list := "::ffff:127.0.0.10 ff02::1 fe80::2 fe80::1%lo ::ffff:127.0.0.2 127.0.0.2 0.0.0.0;comment"
	server, at := startOnHost(t, "nameserver "+strings.ReplaceAll(list, " ", "\nnameserver "))
	waitForUpstreams(t, server, "fe80::1%lo up, 127.0.0.2 up, 127.0.0.1 up")
	if r := ask(t, "udp", at, "example.com.", wire.TypeA); r.Rcode != wire.RcodeNameError {
		t.Error(r)
	}

	writeFile(t, "/run/resolv.conf", "nameserver 127.0.0.3\n")
	waitForUpstreams(t, server, "127.0.0.3 up")
	if r := ask(t, "udp", at, "example.com.", wire.TypeA); len(r.Answer) != 1 {
		t.Errorf("the answer of a former upstream: %v", r)
	}

	writeFile(t, "/run/resolv.conf", "nameserver 127.0.0.10\n")
	waitForUpstreams(t, server, "127.0.0.10 loops")
}

// TestSystemdResolved checks which queries go to its stub, to its proxy and to its default server.
func TestSystemdResolved(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	must(t, "mkdir -p /run/systemd/resolve")
	writeFile(t, "/run/systemd/resolve/resolv.conf", "nameserver 127.0.0.2\n")
	direct := newUpstreamAt(t, port53("127.0.0.2"), address(60))
	newUpstreamAt(t, port53("127.0.0.53"), func(network string, m *wire.Msg) *wire.Msg {
		r := address(60)(network, m)
		switch m.Question[0].Name {
		case "short.", "printer.local.":
			return code(wire.RcodeRefused)(network, m)
		case "host.example.":
			r.Authoritative = true
			r.Answer[0].(*wire.A).A = net.IPv4(127, 0, 1, 1)
		}
		return r
	})

	server, at := startOnHost(t, "nameserver 127.0.0.53\n")
	waitForUpstreams(t, server, "127.0.0.53 up")
	for name, want := range map[string]string{
		"private.example.": "192.0.2.80", "host.example.": "192.0.2.80", "short.": "NXDOMAIN", "printer.local.": "NXDOMAIN",
	} {
		if r := ask(t, "udp", at, name, wire.TypeA); !strings.Contains(r.String(), want) {
			t.Errorf("want %s: %v", want, r)
		}
	}

	proxy := newUpstreamAt(t, port53("127.0.0.54"), address(60))
	ask(t, "udp", at, "other.", wire.TypeA)
	ask(t, "udp", at, "1.2.0.192.in-addr.arpa.", wire.TypePTR)
	if direct.queries.Load() != 1 || proxy.queries.Load() != 2 {
		t.Errorf("%d queries bypassed systemd-resolved, %d avoided LLMNR", direct.queries.Load(), proxy.queries.Load())
	}

	// The stub would send queries back.
	writeFile(t, "/run/systemd/resolve/resolv.conf", "nameserver 127.0.0.10\nnameserver 127.0.0.2\n")
	waitForUpstreams(t, server, "127.0.0.2 up")
}

func TestSystemdResolvedWithoutStub(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	must(t, "mkdir -p /run/systemd/resolve")
	writeFile(t, "/run/systemd/resolve/resolv.conf", "nameserver 127.0.0.2\nnameserver 127.0.0.3\n")
	newUpstreamAt(t, port53("127.0.0.3"), address(60))

	server, at := startOnHost(t, "nameserver 127.0.0.53\n")
	waitForUpstreams(t, server, "127.0.0.53 up")
	if r := ask(t, "udp", at, "example.com.", wire.TypeA); len(r.Answer) != 1 {
		t.Error(r)
	}
}

// fakeResolved has fixed settings.
type fakeResolved struct {
	requiresTLS bool
	err         error
}

func (r fakeResolved) RequiresTLS() (bool, error) { return r.requiresTLS, r.err }

// TestDNSOverTLS checks each case in which the server would ask a default server of systemd-resolved.
func TestDNSOverTLS(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	const defaults = "/run/systemd/resolve/resolv.conf"
	must(t, "mkdir -p /run/systemd/resolve")
	must(t, "ln -s "+defaults+" /run/uplink.conf")
	writeFile(t, "/run/stub.conf", "nameserver 127.0.0.53\n")

	check := func(name, resolvConf string, resolved fakeResolved, wantsDirect bool) {
		t.Run(name, func(t *testing.T) {
			direct := newUpstreamAt(t, port53("127.0.0.2"), address(60))
			_, at := startServer(t, zoneOf(), dns.Settings{
				Addresses: []netip.AddrPort{port53("127.0.0.10")}, ResolvConf: resolvConf, Resolved: resolved,
			})

			ask(t, "udp", at, "host.example.", wire.TypeA)
			if n := direct.queries.Load(); (n > 0) != wantsDirect {
				t.Errorf("%d queries in clear text", n)
			}
		})
	}

	strict, stopped := fakeResolved{requiresTLS: true}, fakeResolved{err: os.ErrClosed}
	writeFile(t, defaults, "nameserver 127.0.0.2\n")
	check("no stub", "/run/stub.conf", strict, false)
	check("no stub, without TLS", "/run/stub.conf", fakeResolved{}, true)
	check("restart", "/run/stub.conf", stopped, false)
	check("link to the default servers", "/run/uplink.conf", strict, false)
	check("link, unknown settings", "/run/uplink.conf", stopped, true)

	newUpstreamAt(t, port53("127.0.0.53"), func(network string, m *wire.Msg) *wire.Msg {
		r := address(60)(network, m)
		if m.Question[0].Qtype == wire.TypeA {
			r.Authoritative = true
			r.Answer[0].(*wire.A).A = net.IPv4(127, 0, 1, 1)
		}
		return r
	})
	check("loopback address", "/run/stub.conf", strict, false)

	writeFile(t, defaults, "nameserver 127.0.0.10\nnameserver 127.0.0.2\n")
	check("own server", "/run/stub.conf", strict, false)
}

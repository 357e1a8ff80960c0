package runner

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/miekg/dns"
)

func TestConnect(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	server := l.Addr().String()

	if got, err := Connect(t.Context(), server); err != nil || got.String() != server {
		t.Errorf("connected to %s: %v", got, err)
	}

	expired, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	if _, err := Connect(expired, server); err != errNoAnswer {
		t.Errorf("after the deadline: %v", err)
	}
}

func nameserver(t *testing.T, rcode int) netip.AddrPort {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })

	reply := func(w dns.ResponseWriter, q *dns.Msg) { _ = w.WriteMsg(new(dns.Msg).SetRcode(q, rcode)) }
	go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(reply))
	return netip.MustParseAddrPort(conn.LocalAddr().String())
}

func TestAskAny(t *testing.T) {
	refusing, offline := nameserver(t, dns.RcodeRefused), nameserver(t, dns.RcodeServerFailure)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	if err := AskAny(ctx, []netip.AddrPort{refusing, offline}); err != nil {
		t.Errorf("one server answers: %v", err)
	}
	for _, servers := range [][]netip.AddrPort{nil, {refusing}} {
		if AskAny(ctx, servers) == nil {
			t.Errorf("%v: no error", servers)
		}
	}
}

func TestFailedLookupKeepsAddresses(t *testing.T) {
	known := []netip.AddrPort{netip.MustParseAddrPort("192.0.2.7:22")}
	const invalid = "no name!:22" // fails without a query
	a := Addresses{known: map[string]resolved{invalid: {addresses: known}}}

	got := a.Of([]string{invalid, "[2001:db8::1]:443"})
	if !slices.Equal(got[invalid], known) || len(got["[2001:db8::1]:443"]) != 1 {
		t.Errorf("addresses: %v", got)
	}
}

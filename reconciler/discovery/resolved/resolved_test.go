package resolved

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godbus/dbus/v5"
)

// fakeBus is a systemd-resolved that records its calls.
type fakeBus struct {
	calls  chan string
	starts chan *dbus.Signal
	err    error
}

func (f *fakeBus) SetLinkDNS(_ context.Context, index int, servers []netip.Addr, domain string) error {
	f.calls <- fmt.Sprint("set ", index, " ", servers, " ", domain)
	return f.err
}

func (f *fakeBus) RevertLink(_ context.Context, index int) error {
	f.calls <- fmt.Sprint("revert ", index)
	return f.err
}
func (f *fakeBus) Starts() <-chan *dbus.Signal { return f.starts }
func (f *fakeBus) Close() error                { return nil }

// loopback is a link that every network namespace has.
func loopback(t *testing.T) int {
	link, err := net.InterfaceByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	return link.Index
}

func TestConfigureOnce(t *testing.T) {
	index := loopback(t)
	synctest.Test(t, func(t *testing.T) {
		f := &fakeBus{calls: make(chan string, 10), starts: make(chan *dbus.Signal)}
		r := newClient(func() (bus, error) { return f, nil }, slog.New(slog.DiscardHandler))
		go func() { _ = r.Run(t.Context()) }()
		expect := func(want string) {
			t.Helper()
			synctest.Wait()
			got := ""
			if len(f.calls) > 0 {
				got = <-f.calls
			}
			if got != want {
				t.Errorf("said %q, want %q", got, want)
			}
		}
		cluster := Link{"lo", []netip.Addr{netip.MustParseAddr("10.96.0.10")}, "cluster.local"}
		set := fmt.Sprintf("set %d [10.96.0.10] cluster.local", index)
		expect("")
		r.SetLink(cluster)
		expect(set)
		r.SetLink(cluster)
		expect("")
		f.starts <- &dbus.Signal{}
		expect(set)
		r.SetLink(Link{Link: "none", Domain: "cluster.local"})
		expect("") // until the next round has created it
		r.SetLink(cluster)
		expect("")
		r.SetLink(Link{})
		expect(fmt.Sprintf("revert %d", index))
	})
}

// TestRetry checks that Client retries after a failure.
func TestRetry(t *testing.T) {
	loopback(t)
	synctest.Test(t, func(t *testing.T) {
		f := &fakeBus{calls: make(chan string, 10), err: errors.New("not allowed")}
		var connects atomic.Int32
		r := newClient(func() (bus, error) {
			if connects.Add(1) < 3 {
				return nil, errors.New("no bus")
			}
			return f, nil
		}, slog.New(slog.DiscardHandler))
		go func() { _ = r.Run(t.Context()) }()
		cluster := Link{Link: "lo", Domain: "cluster.local"}
		for range 5 {
			r.SetLink(cluster)
			synctest.Wait()
		}
		if n := connects.Load(); n != 1 {
			t.Errorf("%d attempts at once", n)
		}
		for range 3 {
			<-time.After(retryInterval)
			synctest.Wait()
		}
		if n := connects.Load(); n != 3 || len(f.calls) != 2 {
			t.Errorf("%d attempts, %d calls", n, len(f.calls))
		}
	})
}

// TestResolvedSignatures checks the types of the arguments against the manager's.
func TestResolvedSignatures(t *testing.T) {
	if s := dbus.SignatureOf([]busServer{}).String(); s != "a(iay)" {
		t.Error(s)
	}
	if s := dbus.SignatureOf([]busDomain{}).String(); s != "a(sb)" {
		t.Error(s)
	}
}

package resolved

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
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
	unused atomic.Bool // the link's servers get no queries
}

func (f *fakeBus) CheckLink(context.Context, int, []netip.Addr, string) error {
	if f.unused.Load() {
		return errors.New("not used")
	}

	return nil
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
		cluster := Link{Link: "lo", Servers: []netip.Addr{netip.MustParseAddr("10.96.0.10")}, Domain: "cluster.local"}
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

// TestErr checks that settings without effect are repeated, and reported from the second failure on.
func TestErr(t *testing.T) {
	for _, running := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := &fakeBus{calls: make(chan string, 10)}
			if !running {
				f.err = callError(dbus.Error{Name: "org.freedesktop.DBus.Error.NameHasNoOwner"})
			}

			r := newClient(func() (bus, error) { return f, nil }, slog.New(slog.DiscardHandler))
			go func() { _ = r.Run(t.Context()) }()
			r.SetLink(Link{Link: "lo", Domain: "cluster.local"})

			for i, step := range []struct{ unused, reported bool }{{false, false}, {true, false}, {true, running}, {false, false}} {
				f.unused.Store(step.unused)
				<-time.After(retryInterval)
				synctest.Wait()

				if err := r.Err(); (err != nil) != step.reported {
					t.Errorf("running %t, step %d: %v", running, i, err)
				}
			}
		})
	}
}

// fakeManager records the methods that are called, with their last argument.
type fakeManager struct {
	dbus.BusObject
	calls []string
}

func (m *fakeManager) CallWithContext(_ context.Context, method string, _ dbus.Flags, args ...any) *dbus.Call {
	m.calls = append(m.calls, fmt.Sprint(method, " ", args[len(args)-1]))
	return new(dbus.Call)
}

// TestGlobalModes checks that the link does not inherit modes that the node's server lacks.
func TestGlobalModes(t *testing.T) {
	manager := new(fakeManager)
	if err := (&resolvedBus{manager: manager}).SetLinkDNS(t.Context(), 1, nil, "cluster.local"); err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{"SetLinkDNSOverTLS no", "SetLinkDNSSEC no"} {
		if !slices.Contains(manager.calls, resolvedManager+want) {
			t.Errorf("no %s in %q", want, manager.calls)
		}
	}
}

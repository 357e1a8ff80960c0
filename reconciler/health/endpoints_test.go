package health

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

// behaviour is what a server does with a probe.
type behaviour int32

const (
	serves behaviour = iota
	refuses
	staysSilent // its kernel accepts the connection
	losesPackets
)

// server is an outside server for a synctest bubble.
type server struct {
	behaviour, probes atomic.Int32
}

func (s *server) set(b behaviour) { s.behaviour.Store(int32(b)) }

func (s *server) check(ctx context.Context, at netip.Addr, _ schema.Probe) (bool, error) {
	s.probes.Add(1)
	switch behaviour(s.behaviour.Load()) {
	case refuses:
		return false, connectError{netip.AddrPortFrom(at, 80), unix.ECONNREFUSED}
	case staysSilent:
		<-ctx.Done()
		return false, nil
	case losesPackets:
		<-ctx.Done()
		return false, ctx.Err()
	}
	return true, nil
}

// probedSlice returns a slice with the default probe.
func probedSlice(endpoints int) []*schema.EndpointSlice {
	probe := plain
	probe.Period = time.Second

	s := &schema.EndpointSlice{Probe: &probe}
	s.Meta.Name = name
	for i := range endpoints {
		s.Endpoints = append(s.Endpoints, schema.SliceEndpoint{Address: netip.AddrFrom4([4]byte{172, 16, byte(i >> 8), byte(i)}), Ready: true})
	}
	return []*schema.EndpointSlice{s}
}

func (s *server) watch(t *testing.T, restored []EndpointState, list []*schema.EndpointSlice) *Endpoints {
	e := NewEndpoints(restored, nil)
	e.check = s.check
	go e.Run(t.Context())
	e.Configure(list)
	return e
}

// reasonAfter sleeps for d, and checks the end of the reason of the only endpoint.
func reasonAfter(t *testing.T, e *Endpoints, d time.Duration, want string) {
	t.Helper()
	time.Sleep(d)
	synctest.Wait()

	got := append(e.States(), EndpointState{})[0].Reason
	if !strings.HasSuffix(got, want) || (want == "") != (got == "") {
		t.Fatalf("after %v: %q, want %q", d, got, want)
	}
}

func TestEndpointFails(t *testing.T) {
	for _, test := range []struct {
		behaviour behaviour
		within    time.Duration
		reason    string
	}{
		{refuses, 1100 * time.Millisecond, "tcpSocket :80: connecting to 172.16.0.0:80: connection refused"},
		{staysSilent, 4200 * time.Millisecond, "the server does not react within 1s"},
		{losesPackets, 4200 * time.Millisecond, "no answer within 1s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &server{}
			e := s.watch(t, nil, probedSlice(1))
			for range 50 {
				reasonAfter(t, e, 2100*time.Millisecond, "")
				s.set(test.behaviour)
				reasonAfter(t, e, test.within, test.reason)
				s.set(serves)
			}
		})
	}
}

func TestEndpointStaysReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{}
		s.set(staysSilent) // it has never reacted
		e := s.watch(t, nil, probedSlice(1))
		reasonAfter(t, e, 0, "")
		reasonAfter(t, e, time.Minute, "")

		s.set(losesPackets)
		reasonAfter(t, e, 1800*time.Millisecond, "")
		s.set(serves)
		for range 30 {
			reasonAfter(t, e, 100*time.Millisecond, "")
		}
	})
}

// TestEndpointKeepsState tests a restart of the daemon, and changes of the slice.
func TestEndpointKeepsState(t *testing.T) {
	const silent = "does not react within 1s"

	synctest.Test(t, func(t *testing.T) {
		s := &server{}
		first := s.watch(t, nil, probedSlice(1))
		reasonAfter(t, first, time.Second, "")

		s.set(staysSilent)
		second := s.watch(t, first.States(), probedSlice(1))
		reasonAfter(t, second, 0, "")
		reasonAfter(t, second, 4*time.Second, silent)

		third := s.watch(t, second.States(), probedSlice(1))
		reasonAfter(t, third, 0, silent)
		reasonAfter(t, third, time.Minute, silent)

		changed := probedSlice(1)
		changed[0].Probe.FailureThreshold = 5
		third.Configure(changed)
		reasonAfter(t, third, 2*time.Second, silent)

		changed = probedSlice(1)
		changed[0].Endpoints[0].Ready = false
		third.Configure(changed)
		reasonAfter(t, third, 10*time.Second, "")
	})
}

// TestEndpointRate tests that neither the start, nor failures, nor rounds cause more probes than the periods.
func TestEndpointRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := probedSlice(1000)
		list[0].Probe.Period = 10 * time.Second

		s := &server{}
		s.set(refuses)
		e := s.watch(t, nil, list)
		for second := range 30 {
			time.Sleep(time.Second)
			e.Configure(slices.Clone(list))
			if n := s.probes.Swap(0); n > 150 {
				t.Errorf("%d probes in second %d", n, second)
			}
		}
		if n := len(e.States()); n != 1000 {
			t.Errorf("%d endpoints have failed", n)
		}
	})
}

// TestProbeEndpoint tests what a TCP probe sees of real sockets.
func TestProbeEndpoint(t *testing.T) {
	for name, serve := range map[string]func(net.Conn){
		"greets": func(c net.Conn) { _, _ = c.Write([]byte("220 hello\r\n")) },
		"reads":  func(c net.Conn) { _, _ = io.Copy(io.Discard, c); c.Close() },
		"resets": func(c net.Conn) { _, _ = io.Copy(io.Discard, c); _ = c.(*net.TCPConn).SetLinger(0); c.Close() },
		"hangs":  nil,
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}

		at := netip.MustParseAddrPort(l.Addr().String())
		probe := schema.Probe{TCP: &schema.TCPProbe{Port: at.Port()}}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		go func() {
			c, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { c.Close() })

			if serve != nil {
				serve(c)
				return
			}
			_, _ = io.Copy(io.Discard, c) // until the probe waits
			cancel()
		}()

		if reacted, err := new(host).probeEndpoint(ctx, at.Addr(), probe); err != nil || reacted != (serve != nil) {
			t.Errorf("%s: %t, %v", name, reacted, err)
		}
		cancel()
		l.Close()
	}
}

// TestReasonIsSteady tests that the reason of a failed request has no client port.
func TestReasonIsSteady(t *testing.T) {
	reset := &net.OpError{Op: "read", Source: &net.TCPAddr{Port: 40000}, Err: unix.ECONNRESET}
	if got := plainError(reset).Error(); got != "connection reset by peer" {
		t.Error(got)
	}
	if err := plainError(connectError{err: unix.ECONNREFUSED}); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("%v has lost its cause", err)
	}
}

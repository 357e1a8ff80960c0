package tunnel

import (
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// memoryStore is a Store that records its calls.
type memoryStore struct {
	left  map[string]int
	calls []string
}

func (s *memoryStore) Take(name string) (int, bool) {
	fd, ok := s.left[name]
	delete(s.left, name)
	return fd, ok
}

func (s *memoryStore) Put(name string, descriptor int) {
	s.calls = append(s.calls, "put "+name)
}

func (s *memoryStore) Remove(name string) {
	s.calls = append(s.calls, "remove "+name)
}

func TestTargetRefusesOtherDescriptors(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		var pipes [2][2]int
		for i := range pipes {
			if err := unix.Pipe2(pipes[i][:], unix.O_CLOEXEC); err != nil {
				t.Fatal(err)
			}
		}
		store := &memoryStore{left: map[string]int{"poplin0.queue": pipes[0][0], "poplin0.socket": pipes[1][0]}}
		w.target.options.Store = store
		if err := w.apply(tunnelAt(local), peer("10.244.2.0/24", remote2, "node-2")); err != nil {
			t.Fatal(err)
		}
		if !w.isReachable(local) {
			t.Error("a packet did not arrive")
		}
		for _, p := range pipes {
			list := []unix.PollFd{{Fd: int32(p[1])}}
			if _, err := unix.Poll(list, 0); err != nil || list[0].Revents&unix.POLLERR == 0 {
				t.Errorf("a descriptor is still open: %v", err)
			}
			unix.Close(p[1])
		}
		if err := errors.Join(w.apply(tunnelAt(moved)), w.apply()); err != nil {
			t.Fatal(err)
		}
		want := []string{"remove poplin0.queue", "remove poplin0.socket", // they did not match
			"remove poplin0.socket", // moved
			"remove poplin0.queue", "remove poplin0.socket"}
		if !slices.Equal(store.calls, want) {
			t.Errorf("calls of the store: %q", store.calls)
		}
	})
}

// TestInheritedTunnelWaitsForPeers checks that a tunnel with an inherited queue
// waits for peers. It can be stopped before it has any.
func TestInheritedTunnelWaitsForPeers(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		inherit := func(peers ...reconciler.Object) {
			t.Helper()
			w.makeDevice(device)
			r, err := newRunningTunnel(tunnelAt(local), w.target.options)
			if err != nil {
				t.Fatal(err)
			}
			r.inherited = true
			w.target.tunnels[device] = r
			if err := w.apply(append(peers, tunnelAt(local))...); err != nil {
				t.Fatal(err)
			}
			w.expect()
		}
		inherit()
		if w.isReachable(local) || len(w.target.Counters()[device].Drops) > 0 {
			t.Error("the tunnel runs without peers")
		}
		p := peer("10.244.2.0/24", remote2, "node-2")
		if err := w.apply(tunnelAt(local), p); err != nil {
			t.Fatal(err)
		}
		if got := <-w.devices[device].Received(); len(got) != 20 {
			t.Errorf("%d bytes", len(got))
		}
		if err := w.apply(); err != nil {
			t.Fatal(err)
		}
		inherit() // closed with the target
	})
}

// TestSocketWithoutQueue has a service manager that SELinux does not allow to hold the queue.
func TestSocketWithoutQueue(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}

	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		err = unix.Bind(socket, &unix.SockaddrInet4{Port: 8285})
	}
	if err != nil {
		t.Fatal(err)
	}

	var log strings.Builder
	o := newWorld(t).target.options
	o.Store = &memoryStore{left: map[string]int{"poplin0.socket": socket}}
	o.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))

	r, err := newRunningTunnel(tunnelAt(netip.MustParseAddrPort("0.0.0.0:8285")), o)
	if err != nil {
		t.Fatal(err)
	}
	defer r.conn.Close()

	if r.ready() {
		t.Error("the tunnel would drop the packets in the socket, because it has no peers yet")
	}
	if !strings.Contains(log.String(), "SELinux") {
		t.Errorf("the log does not name the cause: %q", log.String())
	}
}

// Package tunnel is the reconciler target for userspace tunnels. It runs the
// data path of package overlay/udp for the objects Tunnel and TunnelPeer.
//
// A tunnel attaches to a device that package linux created, and needs only a
// UDP socket besides. If the device is deleted, the tunnel ends and is
// no longer observed. The reconciler then recreates device, tunnel and peers.
//
// A tunnel that moves to another local port also listens on the old port for
// ten minutes, because peers learn of the change at different times.
//
// In the Store, the queue and the socket of a tunnel survive a restart, with
// the packets in them. The new process reuses them if they match the desired
// state, and otherwise opens new ones.
package tunnel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/overlay/udp"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/listen"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/wake"
)

// Options are the parameters of a Target.
type Options struct {
	// OpenDevice attaches to an existing device; normally udp.OpenDevice.
	OpenDevice func(name string, offloads bool) (udp.Device, error)
	// Listen opens a socket; normally udp.Listen.
	Listen func(local netip.AddrPort, offloads bool) (udp.Conn, error)
	// Offloads is passed to both functions and to the tunnels.
	Offloads bool
	// Store keeps queues and sockets across restarts. Only Apply needs it.
	Store listen.Store
	// Linger is how long a tunnel still listens on its former address and port
	// after a change; 0 means ten minutes.
	Linger time.Duration
	Log    *slog.Logger
}

// Target runs tunnels. Apply starts them; Apply, Close or the end of the
// process stops them.
type Target struct {
	options       Options
	changes       chan struct{}
	tunnelContext context.Context // of all tunnels
	stop          context.CancelFunc

	mu      sync.Mutex
	tunnels map[string]*runningTunnel // by device
	desired reconciler.State          // of the last Apply
}

var _ reconciler.Target = (*Target)(nil)

// New returns a target without tunnels.
func New(o Options) *Target {
	o.Linger = cmp.Or(o.Linger, 10*time.Minute)
	t := &Target{options: o, changes: make(chan struct{}, 1), tunnels: map[string]*runningTunnel{}}
	t.tunnelContext, t.stop = context.WithCancel(context.Background())
	return t
}

// Kinds implements reconciler.Observer.
func (t *Target) Kinds() []reconciler.Kind {
	return []reconciler.Kind{reconciler.KindTunnel, reconciler.KindTunnelPeer}
}

// Changes implements reconciler.Target. It reports tunnels that ended.
func (t *Target) Changes() <-chan struct{} { return t.changes }

// Observe implements reconciler.Observer. It returns the desired state of the
// last Apply itself if the tunnels are in it.
func (t *Target) Observe(context.Context) (reconciler.Observation, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var groups []*reconciler.Group
	for _, r := range t.tunnels {
		if r.alive() {
			groups = append(groups, r.group())
		}
	}
	state := reconciler.NewState(groups...)
	if len(reconciler.Diff(state, t.desired)) == 0 {
		state = t.desired // the same group pointers make the caller's Diff cheap
	}
	return reconciler.Observation{State: state}, nil
}

// Apply implements reconciler.Target. It starts a tunnel after setting its
// peers, and changes all peers of a tunnel at once.
func (t *Target) Apply(ctx context.Context, plan reconciler.Plan, desired reconciler.State) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.desired = desired
	maps.DeleteFunc(t.tunnels, func(_ string, r *runningTunnel) bool { return !r.alive() })
	err := reconciler.Each(ctx, plan, func(_ context.Context, op reconciler.Op) error {
		switch object := op.Object().(type) {
		case object.Tunnel:
			err := t.applyTunnel(op.Verb, object)
			if errors.Is(err, syscall.EADDRINUSE) {
				remedy := fmt.Sprintf("stop the process that uses the port, such as flanneld (ss -lunp sport = :%d), or set spec.overlay.port in the Cluster", object.Local.Port())
				return &reconciler.ConflictError{Conflict: reconciler.Conflict{Key: object.Key(), What: err.Error(), Remedy: remedy}}
			}
			return err
		case object.TunnelPeer:
			return t.applyPeer(op.Verb, object)
		}
		return fmt.Errorf("kind %s is not of this target", op.Object().Kind())
	})
	for _, r := range t.tunnels {
		r.setPeers()
		if r.ready() {
			r.start(t.tunnelContext, t.reportEnd)
		}
	}
	return err
}

// Counters returns the counters of the running tunnels by device.
func (t *Target) Counters() map[string]udp.Counters {
	t.mu.Lock()
	defer t.mu.Unlock()
	counters := make(map[string]udp.Counters, len(t.tunnels))
	for device, r := range t.tunnels {
		if r.alive() {
			counters[device] = r.tunnel.Counters()
		}
	}
	return counters
}

// Close stops all tunnels and waits until they have ended. Their devices
// remain. Apply must not be called afterwards.
func (t *Target) Close() error {
	t.stop()
	t.mu.Lock()
	tunnels := t.tunnels
	t.tunnels = map[string]*runningTunnel{}
	t.mu.Unlock()
	for _, r := range tunnels {
		r.start(t.tunnelContext, t.reportEnd) // also closes the device of a tunnel that waits for peers
		r.wait()
	}
	return nil
}

func (t *Target) applyTunnel(verb reconciler.Verb, want object.Tunnel) error {
	r := t.tunnels[want.Device]
	switch {
	case verb == reconciler.Delete:
		if r != nil {
			t.remove(r)
		}
		return nil
	case r != nil && r.alive():
		return r.rebind(want, t.options)
	}
	r, err := newRunningTunnel(want, t.options)
	if err == nil {
		t.tunnels[want.Device] = r
	}
	return err
}

// remove stops a tunnel.
func (t *Target) remove(r *runningTunnel) {
	delete(t.tunnels, r.object.Device)
	t.options.Store.Remove(queueName(r.object.Device))
	t.options.Store.Remove(socketName(r.object.Device))
	r.start(t.tunnelContext, t.reportEnd) // also closes the device of a tunnel that never ran
	r.cancel()
	r.wait()
}

func (t *Target) applyPeer(verb reconciler.Verb, peer object.TunnelPeer) error {
	r := t.tunnels[peer.Device]
	switch {
	case verb == reconciler.Delete:
		if r != nil {
			r.deletePeer(peer.Key())
		}
		return nil
	case r == nil || !r.alive():
		return errors.New("the tunnel does not run")
	}
	r.putPeer(peer)
	return nil
}

// reportEnd reports a tunnel that ended by itself, in the tunnel's goroutine.
func (t *Target) reportEnd(r *runningTunnel, err error) {
	t.options.Log.Warn("tunnel ended", "device", r.object.Device, "error", err)
	wake.Signal(t.changes)
}

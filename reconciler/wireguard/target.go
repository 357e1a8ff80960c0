// Package wireguard is the reconciler target for the WireGuard devices: their
// key, port and peers. Package linux creates the link. Without WireGuard in
// the kernel the link is a TUN device, to which this target attaches a
// userspace device (wireguard-go) in this process. Package wgctrl configures
// both kinds, by netlink or a Unix socket, and wg(8) shows both.
//
//	kernel ──route──▶ poplin-wg (kernel's own)         ──▶ UDP ──▶ underlay
//	kernel ──route──▶ poplin-wg (TUN) ──▶ wireguard-go ──▶ UDP ──▶ underlay
//
// Every observation reads the device. Only endpoints are different: WireGuard
// changes the endpoint of a peer that roams, so the target reports the one
// that it set. The configuration of a userspace device ends with the process.
package wireguard

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"

	"golang.zx2c4.com/wireguard/wgctrl"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// Options are the parameters of a Target.
type Options struct {
	Device string
	// RelayDevice is the name of a second device with the same key, or "".
	RelayDevice string
	// MeshRange has an allowed address of each peer for which the caller calls Redirect if it is silent. It may be zero.
	MeshRange netip.Prefix
	Keys      *Keys
	Log       *slog.Logger
}

// Target configures the WireGuard devices. Apply starts a userspace device if
// needed; Apply or Close stops it. Its TUN device remains.
type Target struct {
	options Options
	changes chan struct{}

	mu      sync.Mutex
	client  *wgctrl.Client // nil: not needed yet
	devices []*deviceState
}

var _ reconciler.Target = (*Target)(nil)

// New returns a target. It starts nothing.
func New(o Options) *Target {
	t := &Target{options: o, changes: make(chan struct{}, 1)}

	for _, name := range []string{o.Device, o.RelayDevice} {
		if name != "" {
			t.devices = append(t.devices, &deviceState{
				Target: t, name: name, peers: map[object.WireGuardPeer]object.WireGuardPeer{}, endpoints: map[string]netip.AddrPort{},
			})
		}
	}
	return t
}

// Kinds implements reconciler.Observer.
func (t *Target) Kinds() []reconciler.Kind {
	return []reconciler.Kind{reconciler.KindWireGuard, reconciler.KindWireGuardPeer}
}

// Changes implements reconciler.Target. It reports a stopped userspace device.
func (t *Target) Changes() <-chan struct{} { return t.changes }

// Close stops the userspace devices, if any. Apply must not be called
// afterwards.
func (t *Target) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range t.devices {
		d.stopUserspace()
	}
	if t.client == nil {
		return nil
	}
	err := t.client.Close()
	t.client = nil
	return err
}

// Observe implements reconciler.Observer.
func (t *Target) Observe(context.Context) (reconciler.Observation, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	var groups []*reconciler.Group
	for _, d := range t.devices {
		g, err := d.observe()
		if err != nil {
			return reconciler.Observation{}, err
		}
		if g != nil {
			groups = append(groups, g)
		}
	}
	return reconciler.Observation{State: reconciler.NewState(groups...)}, nil
}

// Apply implements reconciler.Target.
func (t *Target) Apply(ctx context.Context, plan reconciler.Plan, _ reconciler.State) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	var errs []error
	for i, d := range t.devices {
		ops := slices.DeleteFunc(slices.Clone(plan), func(op reconciler.Op) bool { return t.isForRelayDevice(op.Object()) != (i > 0) })
		if len(ops) > 0 {
			errs = append(errs, d.apply(ctx, ops))
		}
	}
	return errors.Join(errs...)
}

func (t *Target) isForRelayDevice(o reconciler.Object) bool {
	switch o := o.(type) {
	case object.WireGuard:
		return o.Device == t.options.RelayDevice
	case object.WireGuardPeer:
		return o.Device == t.options.RelayDevice
	}
	return false
}

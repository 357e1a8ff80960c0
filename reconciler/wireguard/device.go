package wireguard

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/wake"
)

// deviceState is what a Target knows about one device. The lock of the Target guards it.
type deviceState struct {
	*Target
	name string

	userspace *userspaceDevice // nil: none runs
	// peers are the peers last read or set, by subnet.
	peers map[object.WireGuardPeer]object.WireGuardPeer
	// endpoints are the endpoints that the target set, by public key.
	endpoints map[string]netip.AddrPort
}

// observe returns the objects of the device, or nil if there is none.
func (t *deviceState) observe() (*reconciler.Group, error) {
	if t.userspace != nil {
		select {
		case <-t.userspace.ended():
			t.stopUserspace()
		default:
		}
	}
	clear(t.peers)
	current, err := t.read()
	if err != nil || current == nil {
		return nil, err
	}
	name := t.name
	g := &reconciler.Group{Name: "wireguard " + name}
	if key := publicKey(current); key != "" { // without a key it is not configured yet
		g.Objects = append(g.Objects, object.WireGuard{
			Device: name, PublicKey: key, Port: uint16(current.ListenPort), Userspace: t.userspace != nil,
		})
	}
	for _, p := range current.Peers {
		public := p.PublicKey.String()
		endpoint, known := t.endpoints[public]
		if !known && p.Endpoint != nil {
			e := p.Endpoint.AddrPort()
			endpoint = netip.AddrPortFrom(e.Addr().Unmap(), e.Port())
		}
		if !known && p.Endpoint == nil {
			t.endpoints[public] = endpoint // so that its first call is no drift
		}
		for _, n := range p.AllowedIPs {
			address, _ := netip.AddrFromSlice(n.IP)
			bits, _ := n.Mask.Size()
			o := object.WireGuardPeer{
				Device: name, Subnet: netip.PrefixFrom(address.Unmap(), bits), PublicKey: public, Endpoint: endpoint,
				Keepalive: int(p.PersistentKeepaliveInterval / time.Second),
			}
			t.peers[o.Key().(object.WireGuardPeer)] = o
			g.Objects = append(g.Objects, o)
		}
	}
	return g, nil
}

// read returns the state of the device, or nil if there is none. It forgets the
// endpoints that the device has lost, so that they are set again.
func (t *deviceState) read() (*wgtypes.Device, error) {
	if t.client == nil {
		client, err := wgctrl.New()
		if err != nil {
			return nil, fmt.Errorf("WireGuard: %w", err)
		}
		t.client = client
	}
	d, err := t.client.Device(t.name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) { // ECONNREFUSED: the socket of a dead process
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("WireGuard device %s: %w", t.name, err)
	}
	hasEndpoint := map[string]bool{}
	for _, p := range d.Peers {
		hasEndpoint[p.PublicKey.String()] = p.Endpoint != nil
	}
	maps.DeleteFunc(t.endpoints, func(public string, e netip.AddrPort) bool {
		has, exists := hasEndpoint[public]
		return !exists || e.IsValid() && !has // a peer without a desired endpoint may call from anywhere
	})
	return d, nil
}

// publicKey returns a device's public key in base64, or "" without a key.
func publicKey(d *wgtypes.Device) string {
	if d.PrivateKey == (wgtypes.Key{}) {
		return ""
	}
	return d.PrivateKey.PublicKey().String()
}

// stopUserspace stops the userspace device.
func (t *deviceState) stopUserspace() {
	if t.userspace != nil {
		t.userspace.close()
		t.userspace = nil
	}
}

// apply configures the device at the end, and
// changes only peers that the plan contains.
func (t *deviceState) apply(ctx context.Context, plan reconciler.Plan) error {
	changedKeys := map[string]bool{} // public keys
	revised := map[string]bool{}     // those whose desired state differs from that of the last round
	var device *object.WireGuard
	err := reconciler.Each(ctx, plan, func(_ context.Context, op reconciler.Op) error {
		switch o := op.Object().(type) {
		case object.WireGuard:
			if op.Verb == reconciler.Delete {
				t.stopUserspace()
				clear(t.peers)
				device = nil
				return nil // a kernel device is deleted with its link
			}
			device = &o
			return t.startUserspace(o)
		case object.WireGuardPeer:
			key := o.Key().(object.WireGuardPeer)
			changedKeys[t.peers[key].PublicKey], changedKeys[o.PublicKey] = true, true
			if op.Cause != reconciler.CauseStart && op.Cause != reconciler.CauseDrift {
				revised[o.PublicKey] = true
			}
			t.peers[key] = o
			if op.Verb == reconciler.Delete {
				delete(t.peers, key)
			}
			return nil
		}
		return fmt.Errorf("kind %s is not of this target", op.Object().Kind())
	})
	if err != nil {
		return err
	}
	delete(changedKeys, "")
	return t.applyChanges(device, changedKeys, revised)
}

// startUserspace starts a userspace device if want needs one, and stops it
// otherwise.
func (t *deviceState) startUserspace(want object.WireGuard) error {
	switch {
	case !want.Userspace:
		t.stopUserspace()
		return nil
	case t.userspace != nil:
		return nil
	}
	e, err := newUserspaceDevice(want.Device, t.options.Log)
	if err != nil {
		return err
	}
	t.userspace = e
	go func() {
		<-e.ended()
		wake.Signal(t.changes)
	}()
	return nil
}

// applyChanges configures the device: its key and port if device is not nil,
// and the peers with the public keys in changedKeys. Sessions with other peers
// continue unless the key changes.
//
// New peers first get a keepalive, which starts a handshake with each.
// Otherwise the first packet to a peer would start it. If the peer does not
// know this node's key yet, the next attempt comes only five seconds later
// (REKEY_TIMEOUT in the WireGuard paper, section 6.1).
func (t *deviceState) applyChanges(device *object.WireGuard, changedKeys, revised map[string]bool) error {
	current, err := t.read()
	if err != nil || current == nil {
		return err // without a device there are no peers
	}
	config, err := t.deviceConfig(device, current)
	if err != nil || config.PrivateKey == nil && publicKey(current) == "" {
		return err
	}
	var remove, set, newPeers []wgtypes.PeerConfig
	endpoints := map[string]netip.AddrPort{}
	hasAdded := false
	for _, public := range slices.Sorted(maps.Keys(changedKeys)) {
		p, endpoint, err := t.peerConfig(public)
		if err != nil {
			return err
		}
		endpoints[public] = endpoint

		i := slices.IndexFunc(current.Peers, func(o wgtypes.Peer) bool { return o.PublicKey == p.PublicKey })
		known := i >= 0
		if known && !revised[public] && t.inheritsEndpoint(current.Peers[i], p) {
			p.Endpoint = nil
		}

		switch {
		case len(p.AllowedIPs) > 0:
			set = append(set, p)
			hasAdded = hasAdded || !known
			if !known && p.Endpoint != nil && *p.PersistentKeepaliveInterval == 0 {
				newPeers = append(newPeers, p)
			}
		case known:
			remove = append(remove, wgtypes.PeerConfig{PublicKey: p.PublicKey, Remove: true})
		}
	}
	config.Peers = slices.Concat(remove, set)
	if err := t.configure(config); err != nil {
		return err
	}
	maps.Copy(t.endpoints, endpoints)

	if hasAdded {
		time.AfterFunc(crossedAfter, func() { t.retryCrossed(false) })
		time.AfterFunc(3*crossedAfter, func() { t.retryCrossed(true) })
	}

	if len(newPeers) > maxHandshakes {
		return nil
	}
	if device != nil { // peers learn a new key only after this round
		return t.greet(newPeers, 0)
	}
	return t.greetInTurn(newPeers, current.PrivateKey.PublicKey())
}

// inheritsEndpoint reports whether a peer keeps the endpoint that an earlier process has left in the kernel. In a mesh that
// is often the only one that works: the desired one is a private address, or a relay that has failed. If the inherited
// one is silent, the daemon calls Redirect. Nothing would do that outside of a mesh.
func (t *deviceState) inheritsEndpoint(current wgtypes.Peer, desired wgtypes.PeerConfig) bool {
	_, wasSet := t.endpoints[current.PublicKey.String()]
	inMesh := slices.ContainsFunc(desired.AllowedIPs, func(n net.IPNet) bool {
		address, _ := netip.AddrFromSlice(n.IP)
		return t.options.MeshRange.Contains(address)
	})

	return inMesh && !wasSet && current.Endpoint != nil
}

func (t *deviceState) configure(c wgtypes.Config) error {
	err := t.client.ConfigureDevice(t.name, c)
	if err != nil && c.ListenPort != nil {
		return fmt.Errorf("WireGuard device %s: %w; if another program has UDP port %d, set spec.overlay.port in the Cluster "+
			"if the backend is wireguard, or else spec.overlay.clientPort", t.name, err, *c.ListenPort)
	}
	if err != nil {
		return fmt.Errorf("WireGuard device %s: %w", t.name, err)
	}
	return nil
}

// deviceConfig returns the changes of key and port.
func (t *deviceState) deviceConfig(device *object.WireGuard, current *wgtypes.Device) (c wgtypes.Config, err error) {
	if device == nil {
		return c, nil
	}
	if device.PublicKey != publicKey(current) {
		private, err := t.options.Keys.private(device.PublicKey)
		if err != nil {
			return c, err
		}
		c.PrivateKey = &private
	}
	if port := int(device.Port); port != current.ListenPort {
		c.ListenPort = &port
	}
	return c, nil
}

// peerConfig builds the configuration of a peer from its objects. It omits an
// endpoint that was set before, because the peer may have roamed since.
func (t *deviceState) peerConfig(public string) (c wgtypes.PeerConfig, endpoint netip.AddrPort, err error) {
	key, err := wgtypes.ParseKey(public)
	if err != nil {
		return c, endpoint, fmt.Errorf("public key %q: %w", public, err)
	}
	keepalive := time.Duration(0)
	c = wgtypes.PeerConfig{PublicKey: key, ReplaceAllowedIPs: true, PersistentKeepaliveInterval: &keepalive}
	for _, o := range t.peers {
		if o.PublicKey == public {
			endpoint, keepalive = o.Endpoint, time.Duration(o.Keepalive)*time.Second
			mask := net.CIDRMask(o.Subnet.Bits(), o.Subnet.Addr().BitLen())
			c.AllowedIPs = append(c.AllowedIPs, net.IPNet{IP: o.Subnet.Addr().AsSlice(), Mask: mask})
		}
	}
	if endpoint.IsValid() && endpoint != t.endpoints[public] {
		c.Endpoint = net.UDPAddrFromAddrPort(endpoint)
	}
	return c, endpoint, nil
}

package wireguard

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// Session is the state of a peer that changes by itself, and is therefore no part of the desired state.
type Session struct {
	Endpoint    netip.AddrPort // to which the peer has roamed
	Received    int64          // bytes, also of handshakes
	Established bool           // a handshake has succeeded at some time
	Handshake   time.Time      // the last one, if Established
}

func (t *Target) device(name string) (*deviceState, error) {
	i := slices.IndexFunc(t.devices, func(d *deviceState) bool { return d.name == name })
	if i < 0 {
		return nil, fmt.Errorf("WireGuard device %s is not of this target", name)
	}
	return t.devices[i], nil
}

// Sessions returns the sessions of a device by public key. A missing device has none.
func (t *Target) Sessions(device string) (map[string]Session, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	d, err := t.device(device)
	if err != nil {
		return nil, err
	}
	current, err := d.read()
	if err != nil || current == nil {
		return nil, err
	}

	out := map[string]Session{}
	for _, p := range current.Peers {
		s := Session{Received: p.ReceiveBytes, Established: p.LastHandshakeTime.Unix() > 0, Handshake: p.LastHandshakeTime}
		if p.Endpoint != nil {
			s.Endpoint = netip.AddrPortFrom(p.Endpoint.AddrPort().Addr().Unmap(), uint16(p.Endpoint.Port))
		}
		out[p.PublicKey.String()] = s
	}
	return out, nil
}

// Redirect moves a session to an endpoint, as if the peer had roamed there. With restart, the session also
// begins again, and the zero value stands for the desired endpoint. Without that, WireGuard keeps sending for
// 15 s in a session that the peer has forgotten. A peer that is not configured stays so.
func (t *Target) Redirect(device, publicKey string, to netip.AddrPort, restart bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	d, err := t.device(device)
	if err != nil {
		return err
	}
	peer, desired, err := d.peerConfig(publicKey)
	if err != nil || len(peer.AllowedIPs) == 0 || t.client == nil {
		return err
	}

	if !to.IsValid() {
		to = desired
	}
	if to.IsValid() {
		peer.Endpoint = net.UDPAddrFromAddrPort(to)
	}
	d.endpoints[publicKey] = desired // so that the move is no drift

	changes := []wgtypes.PeerConfig{{PublicKey: peer.PublicKey, UpdateOnly: true, Endpoint: peer.Endpoint}}
	if restart {
		changes = []wgtypes.PeerConfig{{PublicKey: peer.PublicKey, Remove: true}, peer}
	}
	return d.configure(wgtypes.Config{Peers: changes})
}

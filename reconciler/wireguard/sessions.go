package wireguard

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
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
	if d.userspace != nil {
		return d.userspace.sessions()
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

// sessions reads the embedded device in the text form of its control socket (wireguard.com/xplatform). A mesh does that
// several times a second. Through the socket it was an eighth of the daemon's work, half of it for deriving the public key.
func (u *userspaceDevice) sessions() (map[string]Session, error) {
	text, err := u.device.IpcGet()
	if err != nil {
		return nil, fmt.Errorf("WireGuard: %w", err)
	}

	out := map[string]Session{}
	for _, peer := range strings.Split("\n"+text, "\npublic_key=")[1:] {
		field := func(name string) string {
			_, rest, _ := strings.Cut(peer, "\n"+name+"=")
			value, _, _ := strings.Cut(rest, "\n")
			return value
		}
		number := func(name string) int64 {
			n, _ := strconv.ParseInt(field(name), 10, 64) // a missing field is zero
			return n
		}

		hexKey, _, _ := strings.Cut(peer, "\n")
		key, err := hex.DecodeString(hexKey)
		if err != nil {
			return nil, fmt.Errorf("WireGuard: key of a peer: %w", err)
		}

		s := Session{Received: number("rx_bytes")}
		if seconds := number("last_handshake_time_sec"); seconds > 0 {
			s.Established = true
			s.Handshake = time.Unix(seconds, number("last_handshake_time_nsec"))
		}
		if at, err := netip.ParseAddrPort(field("endpoint")); err == nil {
			s.Endpoint = netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
		}
		out[base64.StdEncoding.EncodeToString(key)] = s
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

package wireguard

import (
	"bytes"
	"errors"
	"time"

	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// maxHandshakes is the largest number of new peers that get a keepalive at
// once.
const maxHandshakes = 32

// greetingDelay is how long the node with the larger key waits before its keepalive. Two nodes
// often learn each other's keys at the same time, and handshakes that cross fail for 5 to 15 s.
const greetingDelay = 70 * time.Millisecond

// crossedAfter is how long a first handshake may take, also between continents.
const crossedAfter = 500 * time.Millisecond

// greetInTurn greets the peers with larger keys than own at once, and the others after greetingDelay.
func (t *deviceState) greetInTurn(peers []wgtypes.PeerConfig, own wgtypes.Key) error {
	var larger, smaller []wgtypes.PeerConfig
	for _, p := range peers {
		if bytes.Compare(p.PublicKey[:], own[:]) > 0 {
			larger = append(larger, p)
		} else {
			smaller = append(smaller, p)
		}
	}
	return errors.Join(t.greet(larger, 0), t.greet(smaller, greetingDelay))
}

// greet sends a keepalive to peers that have no persistent one. Turning that on sends it.
func (t *deviceState) greet(peers []wgtypes.PeerConfig, delay time.Duration) error {
	if len(peers) == 0 {
		return nil
	}
	time.Sleep(delay)

	for _, interval := range []time.Duration{time.Second, 0} {
		var config wgtypes.Config
		for _, p := range peers {
			config.Peers = append(config.Peers, wgtypes.PeerConfig{PublicKey: p.PublicKey, PersistentKeepaliveInterval: &interval})
		}
		if err := t.configure(config); err != nil {
			return err
		}
	}
	return nil
}

// retryCrossed starts first handshakes again if they have crossed. Greeting in turn cannot prevent that if one commit
// creates the devices of all nodes, because their rounds differ by about as much as the delay.
//
// One call is for the peers with larger keys, and a later one for the others, so that the retries do not cross, too.
// Both ends need their turn: sometimes only one of them can tell.
func (t *deviceState) retryCrossed(smallerKeys bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.client == nil { // the target is closed
		return
	}
	current, _ := t.read() // the rounds report errors
	if current == nil {
		return
	}

	own := current.PrivateKey.PublicKey()
	for _, p := range current.Peers {
		isSmaller := bytes.Compare(p.PublicKey[:], own[:]) < 0
		isCalled := t.endpoints[p.PublicKey.String()].IsValid() // a client is not, and may be in the middle of its handshake
		if !isCalled || !hasCrossed(p) || isSmaller != smallerKeys {
			continue
		}

		if err := t.greetAgain(p); err != nil {
			t.options.Log.Warn("cannot repeat a handshake of WireGuard", "error", err)
		}
	}
}

// hasCrossed reports whether a peer has been heard, but has no working session. Usually neither handshake has succeeded.
// wireguard-go can also accept both, and lose the key with which the peer sends. Then nothing but those two messages counts as received.
func hasCrossed(p wgtypes.Peer) bool {
	const bothMessages = device.MessageInitiationSize + device.MessageResponseSize
	return p.ReceiveBytes > 0 && p.LastHandshakeTime.Unix() <= 0 || p.ReceiveBytes == bothMessages
}

// greetAgain removes a peer and adds it again, which lifts WireGuard's limit of one handshake in five seconds.
func (t *deviceState) greetAgain(p wgtypes.Peer) error {
	again := wgtypes.PeerConfig{
		PublicKey: p.PublicKey, Endpoint: p.Endpoint, AllowedIPs: p.AllowedIPs, PersistentKeepaliveInterval: &p.PersistentKeepaliveInterval,
	}

	err := t.configure(wgtypes.Config{Peers: []wgtypes.PeerConfig{{PublicKey: p.PublicKey, Remove: true}, again}})
	if err != nil || p.PersistentKeepaliveInterval > 0 {
		return err
	}
	return t.greet([]wgtypes.PeerConfig{again}, 0)
}

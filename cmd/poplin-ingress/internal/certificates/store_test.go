package certificates

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestStoredStateOpens starts a proxy on the files of format version 1, which never change. Their keys were made for this test.
func TestStoredStateOpens(t *testing.T) {
	const (
		name    = "shop.example.com"
		peerKey = "UD3dLcCmxDYK18bFiyEOZNqkezNRVBBey5GaYV6KX8k"
		siteKey = "dmAUUX0XA5hnaD2HLLeBMoW2QlykBh8+iJeaQatFodY"
	)

	simulate(t, 1, []string{name}, func(t *testing.T, c *class) {
		h := c.hosts[0]
		must(t, os.CopyFS(filepath.Join(h.dir, "state"), os.DirFS("testdata/state-1")))
		time.Sleep(day) // on the fake clock, with which the certificate was issued

		c.up(h)
		c.wantOrders(day, 0)
		c.wantNoFailure(h)

		if h.Peer.Fingerprint != peerKey {
			t.Errorf("the proxy has the key %s, want %s", h.Peer.Fingerprint, peerKey)
		}
		if leaf := h.leaf(name); leaf == nil || fingerprint(leaf) != siteKey {
			t.Errorf("the stored certificate is not served: %+v", h.state(name))
		}
	})
}

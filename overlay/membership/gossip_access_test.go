package membership

import (
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
)

// TestRetiredGossipKeyIsRefused takes node-1 through the last step of a replacement, while node-2 still encrypts with the old key.
func TestRetiredGossipKeyIsRefused(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	path := func(name string) string { return filepath.Join(c.dir, name+".key") }
	c.change = func(o *Options) {
		o.Encrypted = true
		o.KeyFile = path(o.Node)
	}

	writeKeys(t, path("node-1"), 2, 1)
	writeKeys(t, path("node-2"), 1, 2)
	c.startAll(2)
	c.wait("both keys are accepted", func() bool { return c.state("node-1", "node-2") == record.Alive })

	writeKeys(t, path("node-1"), 2)
	c.wait("the old key is refused", func() bool { return c.nodes["node-1"].Snapshot().Counters["undecryptable"] > 0 })
}

// TestPlainGossipIsRefused lets a node without encryption try to join one that has a key.
func TestPlainGossipIsRefused(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	path := filepath.Join(c.dir, "gossip.key")
	writeKeys(t, path, 1)
	c.change = func(o *Options) {
		o.Encrypted = o.Node == "node-1"
		o.KeyFile = path
	}

	c.startAll(2)
	c.wait("plain gossip is refused", func() bool {
		if c.state("node-1", "node-2") == record.Alive {
			t.Fatal("a node without the key has joined")
		}
		return c.nodes["node-1"].Snapshot().Counters["undecryptable"] > 0
	})
}

func TestTransportAcceptsOnlyKnownAddresses(t *testing.T) {
	settings := keyedSettings(1, 2)
	settings.AllowedCIDRs = []netip.Prefix{netip.PrefixFrom(nodeAddr(50), 32)}
	accepts := newTestCore(t, settings).local().Accepts

	for host, want := range map[int]bool{2: true, 50: true, 99: false} {
		if got := accepts(nodeAddr(host)); got != want {
			t.Errorf("%s is accepted: %t, want %t", nodeAddr(host), got, want)
		}
	}
}

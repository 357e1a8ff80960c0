package daemon

import (
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

// TestGossipBinding checks that gossip listens where the Node document says, also if
// the tunnels use the other family, and that only a flag can disable its encryption.
func TestGossipBinding(t *testing.T) {
	four, six := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")
	advertised := netip.MustParseAddrPort("198.51.100.1:9000")
	config := &schema.Config{Cluster: &schema.Cluster{}, Nodes: []*schema.Node{{Addresses: []netip.Addr{four, six}, Advertise: advertised}}}
	config.Nodes[0].Name.Name = "node-1"
	config.Cluster.Gossip.Port = 8286
	for _, allowed := range []bool{false, true} {
		b := gossipBinding(config, Options{Node: "node-1", UnencryptedGossip: allowed}, []netip.Addr{six, four})
		if b.Address.Addr() != four || b.Advertise != advertised || b.Encrypted == allowed {
			t.Errorf("allowed %t: %+v", allowed, b)
		}
		if problems := encryptionProblems(Options{UnencryptedGossip: allowed}, config.Cluster); (len(problems) == 0) != allowed {
			t.Errorf("allowed %t: %v", allowed, problems)
		}
	}
}

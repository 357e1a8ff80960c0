package round

import (
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
)

// The node named 1 describes itself so that it would displace the MAC address and a container of node-1.
func TestOwnRecordHarmsNoOtherNode(t *testing.T) {
	c := &schema.Config{Cluster: &schema.Cluster{NodeKeys: true, RuntimePods: []string{schema.Docker}}}
	c.Cluster.Overlay.Backend = schema.BackendVXLAN

	in := Inputs{Revision: &revision.Revision{Config: c}, Gossip: true}
	for i, name := range []string{"1", "node-1"} {
		address := netip.AddrFrom4([4]byte{10, 244, byte(i), 2})
		c.Subnets = append(c.Subnets, &schema.Subnet{Node: name, CIDRs: []netip.Prefix{netip.PrefixFrom(address, 24).Masked()}})

		in.Members.Peers = append(in.Members.Peers, peerlist.Peer{Peer: record.Peer{
			Name: name, State: record.Alive, Info: record.Info{Backend: ConfiguredBackend(c.Cluster, "node-1")},
			Pods: []record.Pod{{Namespace: "default", Name: "web-node-1", Engine: schema.Docker, Addresses: []netip.Addr{address}}},
		}})
	}

	for _, p := range MergePeers(c, "self", in.Members) {
		if p.Backend.MAC != compile.VTEP(c.Cluster, p.Name) {
			t.Errorf("%s has the MAC address of another node", p.Name)
		}
	}

	if pods := new(RuntimePods).AddTo(in.Revision, in).Config.Pods; len(pods) != 1 || pods[0].NodeName != "node-1" {
		t.Errorf("pods: %+v", pods[0])
	}
}

func TestPinnedClaimIsOneSubnet(t *testing.T) {
	subnet := netip.MustParsePrefix("10.244.2.0/24")
	c := &schema.Config{Cluster: &schema.Cluster{}, Subnets: []*schema.Subnet{{Node: "node-2", CIDRs: []netip.Prefix{subnet}}}}

	peers := MergePeers(c, "node-1", peerlist.Snapshot{Owners: []ledger.Owner{{Prefix: subnet, Node: "node-2"}}})
	if len(peers[0].Subnets) != 1 {
		t.Errorf("subnets: %v", peers[0].Subnets)
	}
}

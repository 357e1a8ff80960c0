package nft

import (
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// TestSameBridge connects pods of a bridge like Docker's without br_netfilter: its ports are not
// isolated, and netfilter does not see the frames between them.
func TestSameBridge(t *testing.T) {
	t.Parallel()
	w := newNetwork(t)
	w.node.run("ip link set br0 type bridge nf_call_iptables 0 nf_call_ip6tables 0")
	w.node.run("test ! -e /proc/sys/net/bridge || sysctl -qw net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0")
	w.server(w.podB, "b", podsB)

	chains := &reconciler.Group{Name: "links"}
	for _, f := range schema.Families() {
		chains.Objects = append(chains.Objects, object.Chain{Family: f, Method: object.MethodSameBridge, Link: "br0"})
	}
	desired := w.desired(map[uint16][2][]string{80: {{podsB[0]}, {podsB[1]}}}, nil)
	applyState(t, w.target, desired.Replace(nil, []*reconciler.Group{chains}))

	for i := range ipv {
		for _, c := range []struct {
			from     *netns
			to, seen string
			port     uint16
		}{
			{w.podA, vips[i], bridge[i], 80},
			{w.podA, nodes[i], bridge[i], 30080},
			{w.podB, vips[i], bridge[i], 80},
			{w.podA, podsB[i], podsA[i], 8080},
			{w.client, nodes[i], client[i], 30080},
		} {
			for _, proto := range []string{"tcp", "udp"} {
				if got, err := c.from.ask(proto, c.to, c.port); err != nil || got != "b "+c.seen {
					t.Fatalf("%s to %s, port %d: got %q, %v; want the source %s", proto, c.to, c.port, got, err, c.seen)
				}
			}
		}
	}
}

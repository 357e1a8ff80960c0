package nft

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

// At boot, Docker may create its chains after the daemon. A Service must keep its port, and Docker its other ports.
func TestServiceKeepsItsPortFromLaterChains(t *testing.T) {
	t.Parallel()
	hosttest.Need(t, "nft")

	w := newNetwork(t)
	w.server(w.podA, "service", podsA)
	w.server(w.podB, "container", podsB)
	w.serve(map[uint16][2][]string{1: {{podsA[0]}, {podsA[1]}}})

	for i, f := range schema.Families() {
		w.node.run(fmt.Sprintf(`nft -f - <<'END'
table %s docker {
	chain published { tcp dport { 30001, 8081 } dnat to %s :8080; }
	chain prerouting { type nat hook prerouting priority -100; jump published; }
	chain output { type nat hook output priority -100; jump published; }
}
END`, f.NFT(), podsB[i]))

		for name, from := range map[string]*netns{"another host": w.client, "the node": w.node} {
			for port, want := range map[uint16]string{30001: "service", 8081: "container"} {
				if got, err := from.ask("tcp", nodes[i], port); err != nil || !strings.HasPrefix(got, want) {
					t.Errorf("from %s to port %d of %s: got %q, %v; want the %s", name, port, nodes[i], got, err, want)
				}
			}
		}
	}
}

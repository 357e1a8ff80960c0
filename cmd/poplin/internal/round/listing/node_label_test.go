package listing

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// TestNodeLabelCannotBeClaimed has a container of this node, two records of a peer and a Pod document that all claim node-3.
func TestNodeLabelCannotBeClaimed(t *testing.T) {
	claim := map[string]string{"app": "db", schema.NodeLabel: "node-3"}
	container := func(name, address string, labels map[string]string) record.Pod {
		return record.Pod{
			Namespace: "default", Name: name, Engine: "podman", Addresses: addresses(address), Ready: true,
			Labels: labels, Digests: record.DigestLabels(claim),
		}
	}

	snap := lastRound(t, 3, `
--- {apiVersion: v1, kind: Pod, metadata: {name: liar, labels: {app: db, poplin/node: node-3}}, spec: {nodeName: node-2, hostNetwork: true}}
--- {apiVersion: v1, kind: Service, metadata: {name: db}, spec: {selector: {app: db, poplin/node: node-3}, ports: [{port: 80}]}}`,
		round.Inputs{
			Containers: []round.Container{{Pod: container("db-node-1", "10.244.1.9", claim)}},
			Members: peerlist.Snapshot{Peers: []peerlist.Peer{
				peer(2, record.Alive, container("clear-node-2", "10.244.2.8", claim), container("hashed-node-2", "10.244.2.9", nil)),
				peer(3, record.Alive, container("db-node-3", "10.244.3.9", map[string]string{"app": "db"})),
			}},
		})

	f := snap.Result.Services[0].Frontends[0]
	if f.Total != 1 || len(f.Endpoints) != 1 || f.Endpoints[0].String() != "10.244.3.9:80" {
		t.Errorf("endpoints %v of %d, want only that of node-3", f.Endpoints, f.Total)
	}

	for selector, want := range map[string]string{
		"poplin/node=node-3":  "db-node-3",
		"poplin/node!=node-3": "clear-node-2 db-node-1 hashed-node-2 liar",
		"!poplin/node":        "",
	} {
		list, err := Pods(snap, nil, api.ListQuery{Selector: selector})
		if err != nil {
			t.Fatal(err)
		}

		var names []string
		for _, p := range list.Pods {
			names = append(names, p.Name)
			if shown, found := p.Labels[schema.NodeLabel]; found && shown != p.Node {
				t.Errorf("%s on %s is shown with the node %s", p.Name, p.Node, shown)
			}
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s: %q, want %q", selector, got, want)
		}
	}
}

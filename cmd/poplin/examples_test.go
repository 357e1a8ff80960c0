package main

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/daemon"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// TestExamples validates each directory of examples and plans it for each node.
func TestExamples(t *testing.T) {
	// Links may leave a directory only in a clone, and this source tree need not be one.
	clone := t.TempDir()
	examples := os.DirFS(filepath.Join("..", "..", "examples"))
	trees, err := fs.Glob(examples, "*")
	if err := errors.Join(err, os.CopyFS(clone, examples), os.Mkdir(filepath.Join(clone, ".git"), 0o755)); err != nil || len(trees) == 0 {
		t.Fatalf("no examples: %v", err)
	}

	// The first of these has no documents, and the second has two clusters.
	trees = slices.DeleteFunc(trees, func(name string) bool { return name == "cloud-init" || name == "environments" })
	for _, tree := range append(trees, "environments/staging", "environments/production") {
		t.Run(tree, func(t *testing.T) {
			files, config := loadExample(t, filepath.Join(clone, tree))
			if len(config.Nodes) == 0 || len(config.Services) == 0 {
				t.Fatal("an example without nodes and services")
			}
			for _, n := range config.Nodes {
				plan, err := daemon.PlanOffline(stateOfExample(config, n), api.Tree{Files: files}, "")
				if err != nil {
					t.Fatalf("%s: %v", n.Name, err)
				}
				checkExample(t, config, n, plan)
			}
		})
	}
}

// loadExample parses a directory, which must have no errors or warnings.
func loadExample(t *testing.T, dir string) ([]schema.File, *schema.Config) {
	t.Helper()
	tree, err := source.ReadInClone(dir, func(string, string) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	parser := parser.New()
	config, diagnostics := parser.Parse(tree.Files)
	if config == nil || len(diagnostics) > 0 {
		t.Fatalf("%+v", diagnostics)
	}
	return tree.Files, config
}

// stateOfExample returns the state of a node without any objects. Every node
// without a pinned subnet has claimed one.
func stateOfExample(config *schema.Config, self *schema.Node) plan.State {
	in := round.Inputs{Gossip: true,
		Host: compile.Host{Node: self.Name.Name, RunDir: "/run/poplin", BridgeNetfilter: true, Underlay: compile.Underlay{
			Link: "eth0", Addresses: self.Addresses, MTU: 1500, OnLink: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
		}}}
	if len(self.Addresses) == 0 {
		in.Underlay.Addresses = []netip.Addr{netip.MustParseAddr("192.168.1.10")}
	}
	in.Members.Joined = true
	for i, n := range config.Nodes {
		if n != self {
			in.Members.Peers = append(in.Members.Peers, peerlist.Peer{Peer: record.Peer{
				Name: n.Name.Name, State: record.Alive, Info: record.Info{
					Underlay: n.Addresses, MTU: 1500,
					Backend:   record.Backend{Kind: string(config.Cluster.Overlay.Backend), Port: config.Cluster.Overlay.Port},
					PublicKey: cmp.Or(n.PublicKey, base64.StdEncoding.EncodeToString(append(make([]byte, 31), byte(i)))),
				},
			}})
		}
		claim := netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", 100+i))
		switch {
		case pinned(config, n) > 0:
		case n == self:
			in.Members.Claims = append(in.Members.Claims, ledger.ClaimStatus{Prefix: claim, Stage: ledger.Confirmed})
		default:
			in.Members.Owners = append(in.Members.Owners, ledger.Owner{Prefix: claim, Node: n.Name.Name})
		}
	}
	return plan.State{Inputs: in}
}

// pinned counts the pinned subnets of a node.
func pinned(config *schema.Config, n *schema.Node) int {
	count := 0
	for _, s := range config.Subnets {
		if s.Node == n.Name.Name {
			count += len(s.CIDRs)
		}
	}
	return count
}

// checkExample checks the minimum of a first plan: the node's pods with their
// resolv.conf, routes to all other nodes, and a frontend for each service with
// a cluster IP.
func checkExample(t *testing.T, config *schema.Config, n *schema.Node, plan api.Plan) {
	t.Helper()
	if len(plan.Conflicts)+len(plan.Problems)+plan.Summary.Change+plan.Summary.Delete > 0 {
		t.Errorf("%s: %+v %+v %+v", n.Name, plan.Conflicts, plan.Problems, plan.Summary)
	}
	groups := map[string]map[string]int{} // objects of a kind by group
	for _, op := range plan.Operations {
		if groups[op.Group] == nil {
			groups[op.Group] = map[string]int{}
		}
		groups[op.Group][op.Kind]++
	}
	for _, pod := range config.Pods {
		here := pod.NodeName == n.Name.Name && !pod.HostNetwork
		group := groups["pod "+pod.Name.String()]
		if found := group["namespace"] == 1 && group["file"] == 2; found != here {
			t.Errorf("%s: has pod %s: %t", n.Name, pod.Name, found)
		}
	}
	for _, peer := range config.Nodes {
		want := max(1, pinned(config, peer))
		if config.Cluster.Overlay.Mesh {
			want += 2 // to its gossip, and for the pings of the direct path
		}
		if n.Relay {
			want++ // for the packets that this node passes on to it
		}
		if peer.Relay {
			want += len(config.Nodes) - 2 // to the other nodes through it
		}

		if peer != n && groups["peer "+peer.Name.Name]["route"] != want {
			t.Errorf("%s: routes to %s: %v", n.Name, peer.Name, groups["peer "+peer.Name.Name])
		}
	}
	for _, s := range config.Services {
		// A service without a cluster IP has only DNS records.
		if found := groups["service "+s.Name.String()]["element"] > 0; found != (len(s.ClusterIPs) > 0) {
			t.Errorf("%s: has elements for service %s: %t", n.Name, s.Name, found)
		}
	}
}

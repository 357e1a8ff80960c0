// Package roundtest has documents, inputs and snapshots for the tests of the packages that read rounds.
package roundtest

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

// Inputs returns the inputs of node-1 for some documents.
func Inputs(t testing.TB, documents string, members peerlist.Snapshot) round.Inputs {
	underlay := compile.Underlay{Link: "eth0", MTU: 1500, Addresses: goldentest.Addresses("192.0.2.1")}
	return round.Inputs{
		Host:     compile.Host{Node: "node-1", Underlay: underlay},
		Revision: &revision.Revision{Config: goldentest.Config(t, documents), ID: "r1"},
		Members:  members, Gossip: true,
	}
}

// Documents has pods on node-1 and node-2, and services of all types.
const Documents = goldentest.RosterText + `---
apiVersion: v1
kind: Pod
metadata: {name: a, labels: {app: web}, annotations: {poplin/ip: 10.244.1.11}}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Pod
metadata: {name: proxy}
spec: {nodeName: node-1, hostNetwork: true}
---
apiVersion: v1
kind: Pod
metadata: {name: new, annotations: {poplin/ip: 10.244.1.12}}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Pod
metadata: {name: b, labels: {app: web, far: "yes"}, annotations: {poplin/ip: 10.244.2.11}}
spec: {nodeName: node-2}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, clusterIP: 10.96.0.20, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: nobody}
spec: {clusterIP: 10.96.0.21, selector: {app: nobody}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: near}
spec: {type: NodePort, clusterIP: 10.96.0.22, internalTrafficPolicy: Local, externalTrafficPolicy: Local, selector: {far: "yes"}, ports: [{port: 80, nodePort: 30022}]}
---
apiVersion: v1
kind: Service
metadata: {name: few}
spec: {type: LoadBalancer, clusterIP: 10.96.0.23, loadBalancerSourceRanges: [203.0.113.0/24], selector: {app: web}, ports: [{port: 80, nodePort: 30023}]}
---
apiVersion: v1
kind: Service
metadata: {name: sticky}
spec: {clusterIP: 10.96.0.24, sessionAffinity: ClientIP, selector: {app: web}, ports: [{port: 80}]}
`

// WithPolicies returns Documents with a mode and further documents.
func WithPolicies(mode, documents string) string {
	return strings.Replace(Documents, "spec: {overlay:", "spec: {networkPolicy: "+mode+", overlay:", 1) + "---\n" + documents
}

// IngressPolicy returns a policy with some rules for the pods of the Services in Documents.
func IngressPolicy(rules string) string {
	return "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: p}\n" +
		"spec: {podSelector: {matchLabels: {app: web}}, ingress: [" + rules + "]}\n"
}

// Snapshot returns the snapshot of node-1 after a round over Documents, or a variant of them. peer is the state of node-2.
func Snapshot(t testing.TB, documents string, peer record.Liveness) round.Snapshot {
	t.Helper()
	in := Inputs(t, documents, peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{{Peer: record.Peer{
		Name: "node-2", State: peer,
		Info: record.Info{Underlay: goldentest.Addresses("192.0.2.2"), Backend: record.Backend{Kind: "udp"}, HasHostPods: true},
		Pods: []record.Pod{{Namespace: "default", Name: "b", Addresses: goldentest.Addresses("10.244.2.11"), Ready: true}},
	}}}})
	in.PodsUp = map[string]bool{"default_a": true}
	return round.Snapshot{Inputs: in, Result: round.Compute(in, compile.New())}
}

// RelaySnapshot is Snapshot for Documents in which node-1 is the relay of a mesh.
func RelaySnapshot(t testing.TB) round.Snapshot {
	snap := Snapshot(t, Documents, record.Alive)
	c := snap.Inputs.Revision.Config
	c.Cluster.Overlay = schema.Overlay{Backend: schema.BackendWireGuard, Port: 51820, Mesh: true}
	c.Node("node-1").Relay = true
	return snap
}

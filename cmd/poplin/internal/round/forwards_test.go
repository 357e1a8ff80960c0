package round

import (
	"slices"
	"testing"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

func TestForwardAdmitsOnlyNodesThatHaveIt(t *testing.T) {
	documents := goldentest.RosterText + `
--- {apiVersion: v1, kind: Service, metadata: {name: nas}, spec: {ports: [{port: 80}]}}
--- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, ports: [{port: 80}],
  metadata: {name: nas, labels: {kubernetes.io/service-name: nas}, annotations: {poplin/reach: through-node}},
  endpoints: [{addresses: [192.168.1.5], nodeName: node-1}]}
`
	old := record.Info{Underlay: goldentest.Addresses("192.0.2.2"), Digest: "published"}
	current := old
	current.Forwards = services.PublishedForwards(goldentest.Config(t, documents))

	for name, c := range map[string]struct {
		info                            record.Info
		joined, once, hasPolicy, isOpen bool
	}{
		"no record":              {joined: true},
		"no record, starting":    {},
		"publishes no forwards":  {info: old, joined: true},
		"saved record, starting": {info: current, isOpen: true},
		"peer stopped":           {info: current, joined: true, isOpen: true},
		"without gossip":         {once: true, isOpen: true},
		"policy without gossip":  {once: true, hasPolicy: true},
		"policy with gossip":     {info: current, joined: true, hasPolicy: true, isOpen: true},
	} {
		peer := peerlist.Peer{Peer: record.Peer{Name: "node-2", State: record.Failed, Info: c.info}}
		in := testInputs(t, documents, peerlist.Snapshot{Joined: c.joined, Peers: []peerlist.Peer{peer}})
		in.Gossip = !c.once
		in.NoDaemon = c.once
		if c.hasPolicy {
			in.Revision.Config.Cluster.NetworkPolicy = schema.PolicyEnforce
			in.Revision.Config.Policies = []*schema.NetworkPolicy{{Egress: schema.PolicyRules{Isolates: true}}}
		}

		result := Compute(in, compile.New())
		sources := result.Outside.ForwardSources[64030]
		if view.Owns(sources, result.View.Peer("node-2").Subnets[0].Addr()) != c.isOpen {
			t.Errorf("%s: sources %v", name, sources)
		}

		isReported := slices.ContainsFunc(result.Problems, func(p record.Problem) bool { return p.Code == "device-needs-gossip" })
		if isReported != (c.once && !c.isOpen) {
			t.Errorf("%s: problems %v", name, result.Problems)
		}
	}
}

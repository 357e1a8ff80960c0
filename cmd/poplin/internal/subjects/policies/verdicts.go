package policies

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// resolverName is the pod that the cluster's DNS server counts as.
const resolverName = "kube-system/kube-dns"

// verdicts applies the policies of a revision to connections whose ends have the names of their pods.
// It goes by the names, so the revision may give the pods other labels.
type verdicts struct {
	config *schema.Config
	rules  *policy.Rules
	// isPlanned says that nodes do not follow the revision yet. Once they do, they publish the labels that it tests.
	isPlanned bool
}

func newVerdicts(c *schema.Config) verdicts { return verdicts{config: c, rules: policy.NewRules(c)} }

// end returns an end for the rules. found is false if the revision does not have its pod.
func (v verdicts) end(e api.PacketEnd) (_ policy.End, found bool) {
	switch e.Pod {
	case "":
		return policy.End{Address: e.Address}, true
	case resolverName:
		return policy.Resolver(e.Address), true
	}

	name, _ := schema.ParseName(e.Pod) // no pod has the zero name
	pod := lists.Search(v.config.Pods, name)
	if pod == nil {
		return policy.End{}, false
	}

	if v.isPlanned && pod.LabelsPartial {
		pod = new(*pod)
		pod.LabelsPartial = false
	}
	return policy.End{Pod: pod, Address: e.Address}, true
}

// deniedAt returns those of a connection's Directions whose policies deny it. A connection ends with
// its pod, so none is denied if the revision lacks one of them.
func (v verdicts) deniedAt(c api.OpenConnection) (directions []string) {
	from, hasSource := v.end(c.From)
	to, hasDestination := v.end(c.To)
	if !hasSource || !hasDestination {
		return nil
	}

	protocol := policy.OtherProtocols
	for _, p := range []schema.Protocol{schema.TCP, schema.UDP, schema.SCTP} {
		if p.NFT() == c.Protocol {
			protocol = p
		}
	}

	check := func(d policy.Direction, own, peer policy.End) {
		if !slices.Contains(c.Directions, d.String()) {
			return
		}
		if own.Pod == nil && v.rules.Closes(d) || own.Pod != nil && !v.rules.Permits(d, own.Pod, peer).Contains(protocol, c.Port) {
			directions = append(directions, d.String())
		}
	}
	check(policy.Egress, from, to)
	check(policy.Ingress, to, from)
	return directions
}

// verdictTimeout limits the time for the connections of one list. Each takes longer with more policies.
const verdictTimeout = 500 * time.Millisecond

// keepDenied returns the connections that are denied, with the directions that deny them, and why some may be missing.
func (v verdicts) keepDenied(list []api.OpenConnection) (denied []api.OpenConnection, incomplete []string) {
	deadline := time.Now().Add(verdictTimeout)
	for i, c := range list {
		if time.Now().After(deadline) {
			return denied, []string{fmt.Sprintf("there was time to check only %d of %d groups of open connections", i, len(list))}
		}

		if c.Directions = v.deniedAt(c); len(c.Directions) > 0 {
			denied = append(denied, c)
		}
	}
	return denied, nil
}

// compareConnections sorts connections between pods first, and those from other addresses last.
func compareConnections(a, b api.OpenConnection) int {
	rank := func(c api.OpenConnection) int {
		switch {
		case c.From.Pod == "":
			return 2
		case c.To.Pod == "":
			return 1
		}
		return 0
	}

	if order := cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.From.Pod, b.From.Pod), cmp.Compare(a.To.Pod, b.To.Pod)); order != 0 {
		return order
	}
	return cmp.Or(a.From.Address.Compare(b.From.Address), a.To.Address.Compare(b.To.Address),
		cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol))
}

// mergeConnections joins what the nodes of both ends say about the same connections, and sorts the list.
func mergeConnections(list []api.OpenConnection) []api.OpenConnection {
	slices.SortStableFunc(list, compareConnections)

	out := []api.OpenConnection{}
	for _, c := range list {
		if len(out) == 0 || compareConnections(out[len(out)-1], c) != 0 {
			out = append(out, c)
			continue
		}

		last := &out[len(out)-1]
		last.Connections = max(last.Connections, c.Connections)
		last.Directions = slices.Compact(slices.Sorted(slices.Values(slices.Concat(last.Directions, c.Directions))))
	}
	return out
}

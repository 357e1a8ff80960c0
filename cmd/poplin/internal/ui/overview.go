package ui

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	// maxNamedPods is the largest cluster whose picture has the names of the pods.
	maxNamedPods = 40
	// maxNamedServices limits the services without an endpoint that the first screen names.
	maxNamedServices = 5
)

// Overview is the first screen: the whole cluster as one node sees it.
type Overview struct {
	Cluster   string     `json:"cluster"`
	Node      string     `json:"node"`
	Verdict   Verdict    `json:"verdict"`
	Revisions []Revision `json:"revisions"`
	Nodes     []Node     `json:"nodes"` // sorted by name
	Paths     []Path     `json:"paths"`
	Problems  []Problem  `json:"problems"`
	// Services counts all, and Unavailable those without a ready endpoint. UnavailableNames has the first of these.
	Services         int      `json:"services"`
	Unavailable      int      `json:"unavailable"`
	UnavailableNames []string `json:"unavailableNames"`
}

// NodeState is whether a node takes part in the cluster.
type NodeState string

// The states of a node.
const (
	Alive    NodeState = "alive"
	Stopped  NodeState = "stopped" // its daemon does not answer, but its pods do
	Failed   NodeState = "failed"
	Unknown  NodeState = "unknown"  // gossip is not joined yet
	Awaited  NodeState = "awaited"  // its host has never joined
	External NodeState = "external" // runs no daemon
)

// Node is this node or a peer.
type Node struct {
	Name      string         `json:"name"`
	State     NodeState      `json:"state"`
	Level     Level          `json:"level"`
	Address   string         `json:"address"`
	Subnets   []netip.Prefix `json:"subnets"`
	Backend   string         `json:"backend"`
	MTU       int            `json:"mtu"`
	Version   string         `json:"version"`
	Revision  string         `json:"revision"`
	Seen      *time.Time     `json:"seen,omitempty"`
	Pods      int            `json:"pods"`
	PodsReady int            `json:"podsReady"`
	// Path is how the node that serves the page reaches this one in a mesh, or "". RoundTrip is in seconds.
	Path      string  `json:"path"`
	RoundTrip float64 `json:"roundTrip"`
	// Problems counts its problems, of which a peer publishes only the worst.
	Problems int `json:"problems"`
	// NamedPods is empty in a large cluster.
	NamedPods []api.ClusterPod `json:"namedPods"`
}

// Path is a pair of live nodes between which the overlay is broken, in the order of their names.
type Path struct {
	From string `json:"from"`
	To   string `json:"to"`
}

func readOverview(ctx context.Context, d Daemon) (Overview, error) {
	status, err := d.BriefStatus(ctx)
	if err != nil {
		return Overview{}, err
	}

	alerts, err := d.Alerts(ctx)
	if err != nil && status.Overlay.Backend != "" {
		return Overview{}, err
	} else if err != nil { // before its first round, a daemon knows only its own problems
		for _, p := range status.Problems {
			alerts.Alerts = append(alerts.Alerts, api.Alert{Problem: p, Nodes: []string{status.Node}})
		}
	}

	services, err := d.Services(ctx, api.ListQuery{Limit: maxNamedServices})
	if err != nil {
		return Overview{}, err
	}

	count := len(status.Pods)
	for _, p := range status.Peers {
		count += p.Pods
	}

	var pods api.Pods
	if count <= maxNamedPods {
		if pods, err = d.Pods(ctx, api.ListQuery{Limit: maxRows}); err != nil {
			return Overview{}, err
		}
	}
	return newOverview(status, alerts, services, pods.Pods), nil
}

func newOverview(s api.Status, alerts api.Alerts, services api.Services, pods []api.ClusterPod) Overview {
	o := Overview{
		Cluster:     s.Cluster,
		Node:        s.Node,
		Revisions:   listRevisions(s),
		Nodes:       listNodes(s, pods),
		Paths:       listBrokenPaths(s),
		Services:    services.Total,
		Unavailable: services.Unavailable,
	}
	for _, service := range services.Services[:min(len(services.Services), services.Unavailable)] {
		o.UnavailableNames = append(o.UnavailableNames, service.Namespace+"/"+service.Name)
	}

	all := ownFaultFirst(s.Node, alerts)
	for _, a := range all[:min(len(all), maxRows)] {
		o.Problems = append(o.Problems, Problem{levelOf(a.Problem), a.Problem.Code, a.Problem.What, a.Problem.Remedy, a.Nodes})
		for i, n := range o.Nodes {
			if n.Level != Critical && marksNode(a.Problem) && slices.Contains(a.Nodes, n.Name) {
				o.Nodes[i].Level = levelOf(a.Problem)
			}
		}
	}

	o.Verdict = verdictOf(s, alerts, o)
	return o
}

func listNodes(s api.Status, pods []api.ClusterPod) []Node {
	nodes := lists.Map(append([]api.Peer{progress.Self(s, time.Now())}, s.Peers...), peerNode)
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })

	for i := range nodes {
		nodes[i].NamedPods = lists.Filter(pods, func(pod api.ClusterPod) bool { return pod.Node == nodes[i].Name })
	}
	return nodes
}

func peerNode(p api.Peer) Node {
	n := Node{
		Name: p.Name, State: stateOf(p), Level: Good, Address: p.Address, Subnets: p.Subnets, Backend: p.Backend, MTU: p.MTU,
		Version: p.Version, Revision: p.Revision, Seen: p.Seen, Pods: p.Pods, PodsReady: p.PodsReady,
	}
	if p.Path != nil {
		n.Path, n.RoundTrip = p.Path.String(), p.Path.RoundTrip
	}

	switch {
	case n.State == Failed:
		n.Level = Critical
	case n.State == Stopped:
		n.Level = Warning
	case n.State != Alive:
		n.Level = Pending
	default:
		n.Problems = p.Health.Critical + p.Health.Warnings
	}
	return n
}

// marksNode reports whether a problem colours the node that reports it. All nodes report a bad revision
// or a failed peer, and a picture in which all are marked would hide the one that needs help.
func marksNode(p record.Problem) bool {
	kind, _ := p.About()
	return kind != "revision" && (p.Critical || (kind != "peers" && !p.Code.IsShared()))
}

func stateOf(p api.Peer) NodeState {
	switch {
	case p.External:
		return External
	case p.NeverJoined:
		return Awaited
	case p.Stopped:
		return Stopped
	}
	return NodeState(p.State)
}

// livePeers returns the peers whose reports are current.
func livePeers(s api.Status) []api.Peer {
	return slices.DeleteFunc(slices.Clone(s.Peers), func(p api.Peer) bool { return stateOf(p) != Alive })
}

// listBrokenPaths returns the paths that one of their ends reports, sorted.
func listBrokenPaths(s api.Status) []Path {
	peers := livePeers(s)

	var paths []Path
	add := func(a, b string) { paths = append(paths, Path{min(a, b), max(a, b)}) }
	for _, p := range peers {
		reports := record.Info{Broken: p.Broken}
		if p.Silent || !reports.Reaches(s.Node) {
			add(s.Node, p.Name)
		}

		for _, other := range peers {
			if other.Name != p.Name && !reports.Reaches(other.Name) {
				add(p.Name, other.Name)
			}
		}
	}

	slices.SortFunc(paths, func(a, b Path) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	return slices.Compact(paths)
}

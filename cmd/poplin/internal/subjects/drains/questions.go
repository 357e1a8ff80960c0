package drains

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	// topic is the name under which nodes of all releases know the question.
	topic = "project-drains"
	// answerTimeout is how long a peer may take to answer. It is then asked again.
	answerTimeout = 2 * time.Second
)

// question asks a node how it treats the pods of another one.
type question struct {
	Topic string `json:"topic"`
	From  string `json:"from"`
}

// answer lists pods of the asking node, by how a node and its proxies treat them.
type answer struct {
	// Avoided are the last choice.
	Avoided []schema.Name `json:"avoided,omitempty"`
	// Used are ready. The list is never nil, because a node of 0.6.0 would then take all pods for ready.
	Used []schema.Name `json:"used"`
}

// Answer answers the question of a peer. It returns nil for other questions.
func (n Node) Answer(body json.RawMessage) json.RawMessage {
	var q question
	if json.Unmarshal(body, &q) != nil || q.Topic != topic {
		return nil
	}

	encoded, _ := json.Marshal(n.answerFor(q.From)) // it is a plain value
	return encoded
}

func (n Node) answerFor(from string) *answer {
	a := &answer{Used: []schema.Name{}}
	inProxies := podsOn(n.ProxyView(), from)

	for _, inKernel := range podsOn(n.Applied.Result.View, from) {
		name := schema.Name{Namespace: inKernel.Namespace, Name: inKernel.Name}

		switch inProxy, _ := FindPod(inProxies, name); {
		case inKernel.Draining && inProxy.Draining:
			a.Avoided = append(a.Avoided, name)
		case inKernel.Ready && inProxy.Ready && !inKernel.Draining && !inProxy.Draining:
			a.Used = append(a.Used, name)
		}
	}
	return a
}

// ask returns the valid answers of some nodes, and that of this one, by node.
func (n Node) ask(ctx context.Context, nodes []string) map[string]*answer {
	peers := lists.Without(n.withDaemon(nodes), []string{n.Name})

	answers, _ := questions.Ask[answer](ctx, n.Ask, peers, question{Topic: topic, From: n.Name}, answerTimeout)
	answers[n.Name] = n.answerFor(n.Name)
	return answers
}

// Unaware returns the nodes with a daemon that have not confirmed that they and their proxies take a pod of this node for ready.
// Such a node would not drain another replica, because it knows no substitute.
func (n Node) Unaware(ctx context.Context, pod schema.Name) []string {
	nodes := n.withDaemon(n.liveNodes())
	answers := n.ask(ctx, nodes)

	return slices.DeleteFunc(nodes, func(node string) bool {
		a := answers[node]
		return a != nil && slices.Contains(a.Used, pod)
	})
}

// withDaemon returns this node, and those of some others whose daemon has not said that it stops.
func (n Node) withDaemon(nodes []string) []string {
	out := []string{n.Name}
	for _, peer := range n.Members().Peers {
		if !peer.Stopping && slices.Contains(nodes, peer.Name) {
			out = append(out, peer.Name)
		}
	}
	return out
}

func podsOn(v view.View, node string) []record.Pod {
	if node == v.Self.Name {
		return v.Self.Pods
	}
	return lists.First(v.Peers, func(p record.Peer) bool { return p.Name == node }).Pods
}

// FindPod finds a pod among those of a node.
func FindPod(pods []record.Pod, name schema.Name) (_ record.Pod, found bool) {
	i := slices.IndexFunc(pods, func(p record.Pod) bool { return p.Name == name.Name && p.Namespace == name.Namespace })
	if i < 0 {
		return record.Pod{}, false
	}
	return pods[i], true
}

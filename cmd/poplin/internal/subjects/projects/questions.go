package projects

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// question and its answers pass between nodes, which may run different releases.
type question struct {
	Topic topic  `json:"topic"`
	From  string `json:"from"`
}

type topic string

const (
	topicTurns  topic = "project-turns"
	topicStatus topic = "project-status"
)

// Answer answers the question of a peer about projects or drains. It returns nil for other questions.
func (p *Projects) Answer(_ context.Context, body json.RawMessage) (answer json.RawMessage) {
	var q question
	if json.Unmarshal(body, &q) != nil {
		return nil
	}

	// These types can always be encoded.
	switch q.Topic {
	case topicTurns:
		answer, _ = json.Marshal(p.answerTurns(q.From))
	case topicStatus:
		answer, _ = json.Marshal(p.answerStatus(q.From))
	default:
		answer = p.drainer(p.lastRound()).Answer(body)
	}
	return answer
}

// ask sends a question to those of some nodes that can answer it, and returns the valid answers by node.
func ask[T turnAnswer | statusAnswer](
	ctx context.Context, p *Projects, nodes []string, t topic, timeout time.Duration,
) map[string]*T {
	var asked []string
	for _, peer := range p.o.Members().Peers {
		if canAnswer(peer) && slices.Contains(nodes, peer.Name) {
			asked = append(asked, peer.Name)
		}
	}

	answers, _ := questions.Ask[T](ctx, p.o.Ask, asked, question{Topic: t, From: p.o.Node}, timeout)
	return answers
}

func canAnswer(peer peerlist.Peer) bool {
	return peer.State == record.Alive && !peer.Stopping && !peer.External
}

package membership

import (
	"context"
	"encoding/json"

	"github.com/poplin-net/poplin/overlay/record"
)

// maxQuestions is how many questions of peers may wait for their answer. Further ones are dropped.
const maxQuestions = 16

// Ask sends a question to some peers, and returns their answers by name. It returns when all have
// answered or the context ends. It skips peers that are not alive. Nothing is gossiped or stored.
func (a *Agent) Ask(ctx context.Context, peers []string, body json.RawMessage) map[string]json.RawMessage {
	id := randomHex(8)
	question := &openQuestion{waiting: map[string]bool{}, answers: make(chan record.Answer, len(peers))}

	a.inbox.Put(func(c *core) { c.questions.ask(id, question, peers, body) })
	defer a.inbox.Put(func(c *core) { delete(c.questions.asked, id) })

	out := map[string]json.RawMessage{}
	for {
		select {
		case <-ctx.Done():
			return out
		case answer, ok := <-question.answers:
			if !ok {
				return out
			}
			out[answer.From] = answer.Body
		}
	}
}

// questions matches the questions of this node with their answers, and queues the questions of peers.
type questions struct {
	self    *self
	members *members
	outbox  *outbox
	dropped *dropCounter

	asked    map[string]*openQuestion // by ID
	received chan record.Question
}

// openQuestion is a question of this node. answers has room for all of them, and is closed after the last.
type openQuestion struct {
	waiting map[string]bool
	answers chan record.Answer
}

func (q *questions) ask(id string, question *openQuestion, peers []string, body json.RawMessage) {
	for _, name := range peers {
		if q.members.isAlive(name) {
			question.waiting[name] = true
			q.outbox.send(name, record.Question{From: q.self.Node, ID: id, Body: body})
		}
	}

	q.asked[id] = question
	if len(question.waiting) == 0 {
		close(question.answers)
	}
}

// onAnswer accepts the first answer of each peer that was asked.
func (q *questions) onAnswer(a record.Answer) {
	question := q.asked[a.ID]
	if question == nil || !question.waiting[a.From] {
		return
	}

	delete(question.waiting, a.From)
	question.answers <- a
	if len(question.waiting) == 0 {
		close(question.answers)
	}
}

func (q *questions) onQuestion(question record.Question) {
	select {
	case q.received <- question:
	default:
		q.dropped.count("overflow")
	}
}

// answerQuestions answers one question at a time until the context ends. It runs beside the core,
// so that a slow answer does not delay gossip.
func (a *Agent) answerQuestions(ctx context.Context, questions <-chan record.Question, answer Answerer) {
	for {
		select {
		case <-ctx.Done():
			return
		case q := <-questions:
			if body := answer(ctx, q.Body); body != nil {
				a.inbox.Put(func(c *core) { c.questions.reply(q, body) })
			}
		}
	}
}

func (q *questions) reply(question record.Question, body json.RawMessage) {
	if q.members.isAlive(question.From) {
		q.outbox.send(question.From, record.Answer{From: q.self.Node, ID: question.ID, Body: body})
	}
}

// Answerer returns the answer to the question of a peer, or nil if it has none. Questions are untrusted.
type Answerer func(ctx context.Context, question json.RawMessage) json.RawMessage

package membership

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
)

func TestPeersAnswerQuestions(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.change = func(o *Options) {
		node := o.Node
		o.Answer = func(_ context.Context, question json.RawMessage) json.RawMessage {
			return fmt.Appendf(nil, "[%q,%s]", node, question)
		}
	}
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	answers := c.nodes["node-1"].Ask(ctx, []string{"node-2", "node-3", "node-9"}, json.RawMessage("7"))
	if got := fmt.Sprintf("%s", answers); got != `map[node-2:["node-2",7] node-3:["node-3",7]]` || ctx.Err() != nil {
		t.Errorf("got %s, and %v", got, ctx.Err())
	}
}

func TestOnlyExpectedAnswersCount(t *testing.T) {
	c, r := newRelay(t)
	question := &openQuestion{waiting: map[string]bool{}, answers: make(chan record.Answer, 1)}
	c.questions.ask("1", question, []string{r.Node}, json.RawMessage("0"))

	sent := []record.Answer{{From: "stranger", ID: "1"}, {From: r.Node, ID: "2"}, {From: r.Node, ID: "1"}, {From: r.Node, ID: "1"}}
	for i, a := range sent {
		a.Body = fmt.Append(nil, i)
		c.receive(string(record.Encode(a)))
	}

	first := <-question.answers
	if _, more := <-question.answers; string(first.Body) != "2" || more {
		t.Errorf("got %s; more: %t", first.Body, more)
	}
}

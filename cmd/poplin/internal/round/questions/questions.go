// Package questions lets the parts of a daemon ask their counterparts on other nodes for what is too large for gossip.
// Questions and answers are JSON, and nodes may run different releases. A question has the key "topic", which selects who answers.
package questions

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
)

const (
	// maxStream is the size above which gossip drops a stream, in bytes.
	maxStream = 1 << 20
	// maxAnswer leaves room in a stream for the envelope of an answer.
	maxAnswer = 1_000_000

	// briefWait is how long a caller of Recent.Get waits for new answers while the old ones are usable.
	briefWait = 200 * time.Millisecond
)

// Transport is Ask of membership.Agent. Peers that do not answer are missing in the result.
type Transport func(ctx context.Context, peers []string, question json.RawMessage) map[string]json.RawMessage

// Handler answers a question. It returns nil if the topic is not its own.
type Handler func(ctx context.Context, question json.RawMessage) json.RawMessage

// Ask sends a question to some peers, and returns their answers by node. invalid has the peers whose answers cannot be read.
func Ask[Answer, Question any](
	ctx context.Context, send Transport, peers []string, q Question, timeout time.Duration,
) (answers map[string]*Answer, invalid []string) {
	answers = map[string]*Answer{}
	if len(peers) == 0 {
		return answers, nil
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	question, _ := json.Marshal(q) // questions are plain values
	encoded := send(ctx, peers, question)

	for _, node := range peers {
		switch answer := new(Answer); {
		case encoded[node] == nil:
		case len(encoded[node]) > maxStream || json.Unmarshal(encoded[node], answer) != nil:
			invalid = append(invalid, node)
		default:
			answers[node] = answer
		}
	}
	return answers, invalid
}

// Fit encodes an answer such that gossip carries it. cut returns the answer with a number of entries, which starts at limit.
func Fit[Answer any](limit int, cut func(limit int) Answer) (json.RawMessage, error) {
	for ; ; limit = limit * 3 / 4 {
		encoded, err := json.Marshal(cut(limit))
		if len(encoded) <= maxAnswer || limit == 0 {
			return encoded, err
		}
	}
}

// Recent has the last answers to a question that people cause by looking at a list. The zero value is ready for use.
type Recent[Answer any] struct {
	mu      sync.Mutex
	answers map[string]*Answer
	ended   time.Time
	// running is closed when the current question ends. It is nil if there is none.
	running chan struct{}
}

// Ages say for how long answers are reused.
type Ages struct {
	// Until Fresh, nobody is asked. Until Usable, a caller waits only briefly, so that a silent peer does not stall a page that polls.
	Fresh, Usable time.Duration
}

// Get returns recent answers, which must not be changed, or nil if ctx ends first. Concurrent calls share one call of ask.
func (r *Recent[Answer]) Get(ctx context.Context, ages Ages, ask func(context.Context) map[string]*Answer) map[string]*Answer {
	r.mu.Lock()
	age := time.Since(r.ended)
	if age >= ages.Fresh && r.running == nil {
		r.running = make(chan struct{})
		go func() { r.store(ask(context.WithoutCancel(ctx))) }()
	}
	running := r.running
	r.mu.Unlock()

	if running != nil {
		var impatient <-chan time.Time
		if age < ages.Usable {
			impatient = time.After(briefWait)
		}

		select {
		case <-running:
		case <-impatient:
		case <-ctx.Done():
			return nil
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	return r.answers
}

func (r *Recent[Answer]) store(answers map[string]*Answer) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.answers = answers
	r.ended = time.Now()
	close(r.running)
	r.running = nil
}

// Gaps has the nodes by the reason why their part of a list is incomplete.
type Gaps map[string][]string

// Add notes a reason for a node.
func (g Gaps) Add(reason, node string) { g[reason] = append(g[reason], node) }

// Texts returns one sentence for each reason, sorted.
func (g Gaps) Texts() []string {
	var out []string
	for reason, nodes := range g {
		slices.Sort(nodes)
		out = append(out, record.JoinNames(nodes)+": "+reason)
	}

	slices.Sort(out)
	return out
}

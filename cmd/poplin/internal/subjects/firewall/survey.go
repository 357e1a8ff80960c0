package firewall

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/table"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	// A node reads its host for at most readTimeout, and the others wait for it until surveyTimeout.
	readTimeout   = 4 * time.Second
	surveyTimeout = 5 * time.Second
	// maxEntries limits each list in the answer of a node.
	maxEntries = 4000
)

// The topics of a question.
const (
	topicPorts = "ports"
	// topicClients also asks for the host and its clients, by which a plan judges a revision that the node does not have.
	topicClients = "port-clients"
)

// Survey asks all nodes what is open, and answers their questions. It works only when a person asks.
type Survey struct {
	Firewall *Firewall
	contract.Node

	running singleflight.Group
}

// question and answer pass between nodes, which may run different releases.
type question struct {
	Topic string `json:"topic"`
}

type answer struct {
	Ports      view.NodePorts `json:"ports"`
	Host       hostfit.Access `json:"host,omitzero"`
	Incomplete []string       `json:"incomplete,omitempty"`
}

func (s *Survey) report(ctx context.Context, _ round.Snapshot) any {
	all := s.collect(ctx, topicPorts)

	out := view.Ports{APIVersion: api.APIVersion, Kind: "Ports", Incomplete: all.incomplete}
	for _, a := range all.answers {
		out.Nodes = append(out.Nodes, a.Ports)
	}
	return out
}

// collected has the answers of the nodes, sorted by their names. It must not be changed.
type collected struct {
	answers    []answer
	incomplete []string
}

// collect asks all nodes. Concurrent calls share one question, because a peer accepts only a few streams from this node.
func (s *Survey) collect(ctx context.Context, topic string) collected {
	shared, _, _ := s.running.Do(topic, func() (any, error) { return s.ask(context.WithoutCancel(ctx), topic), nil })
	return shared.(collected)
}

func (s *Survey) ask(ctx context.Context, topic string) collected {
	missing := questions.Gaps{}

	var peers []string
	for _, p := range s.Members().Peers {
		switch {
		case p.External:
		case p.State != record.Alive:
			missing.Add("the node has failed", p.Name)
		default:
			peers = append(peers, p.Name)
		}
	}

	var asking sync.WaitGroup
	var answers map[string]*answer
	asking.Go(func() { answers, _ = questions.Ask[answer](ctx, s.Ask, peers, question{topic}, surveyTimeout) })

	own := s.answer(ctx, topic).cut(maxEntries)
	asking.Wait()
	answers[s.Firewall.o.Node] = &own

	for _, name := range peers {
		if answers[name] == nil {
			missing.Add("no answer; the daemon may be starting", name)
		}
	}

	var out collected
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		a := answers[name].cut(maxEntries)
		a.Ports.Node = name // a node speaks only for itself
		a.Host.Node = name

		out.answers = append(out.answers, a)
		for _, reason := range a.Incomplete {
			missing.Add(reason, name)
		}
	}

	out.incomplete = missing.Texts()
	return out
}

// answerPeer implements questions.Handler.
func (s *Survey) answerPeer(ctx context.Context, encoded json.RawMessage) json.RawMessage {
	var q question
	if json.Unmarshal(encoded, &q) != nil || (q.Topic != topicPorts && q.Topic != topicClients) {
		return nil
	}

	out, err := questions.Fit(maxEntries, s.answer(ctx, q.Topic).cut)
	if err != nil {
		s.Firewall.o.Log.Error("cannot answer the question of a peer", "error", err)
	}
	return out
}

// answer returns what is open on this node.
func (s *Survey) answer(ctx context.Context, topic string) answer {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()

	f := s.Firewall
	a := answer{Ports: view.NodePorts{Node: f.o.Node, Mode: schema.FirewallOff}}
	note := func(err error) {
		if err != nil {
			a.Incomplete = append(a.Incomplete, round.FirstLines(err))
		}
	}

	note(f.Sync(ctx)) // so that the report has the listeners and links of this moment
	rules, h, err := f.current()
	note(err)

	uses, err := s.listenerUses(ctx, rules)
	note(err)
	snap := s.LastRound()
	a.Ports.Ports = describePorts(append(uses, translatedUses(rules, h, snap)...), rules)
	applySourceRanges(a.Ports.Ports, snap.Result.Services)

	var denied []hostfit.RoutedClient
	if rules.IsOn() {
		a.Ports.Mode = rules.Mode
		a.Ports.Inside = rules.Inside

		l := newLocator(h, rules)
		note(addSessions(a.Ports.Ports, l))
		denied, err = a.addDenials(l)
		note(err)
	}

	running := f.o.Documents.Current() // a node has one
	if IsUsed(f.o.Node, running.Config) && f.isSwitchedOff() {
		a.Ports.SwitchedOff = f.switchPath()
	}
	a.Ports.Mismatch = f.mismatch(a.Ports.Mode)

	if topic == topicClients {
		a.Host = f.inspect(ctx, running.Config, f.o.Servers())
		f.addLastLogin(ctx, &a.Host)
		if !rules.Enforces() { // these have got through
			addClients(&a.Host, denied)
		}
	}
	return a
}

// current returns the rules in the kernel. Without a table it returns those of the documents with the mode off, which
// still name the ports of Services and pods.
func (f *Firewall) current() (access.Ruleset, hostfit.Access, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	h, err := f.readHost()
	if f.kernel.rules.IsOn() && table.IsLoaded() {
		return f.kernel.rules, h, err
	}

	var rules access.Ruleset
	if running := f.o.Documents.Current(); running != nil {
		rules = access.Compile(running.Config, running.Fallback, h)
	}

	rules.Mode = schema.FirewallOff
	return rules, h, err
}

// cut limits the lists of an answer. The ports share one limit for their denied clients, and one for their rules.
func (a answer) cut(limit int) answer {
	const maxReasons = 8

	isCut := max(len(a.Ports.Ports), len(a.Host.Clients), len(a.Host.RoutedClients), len(a.Host.Logins)) > limit
	a.Ports.Ports = slices.Clone(head(a.Ports.Ports, limit))
	a.Host.Clients = head(a.Host.Clients, limit)
	a.Host.RoutedClients = head(a.Host.RoutedClients, limit)
	a.Host.Logins = head(a.Host.Logins, limit)

	withDenials := lists.Count(a.Ports.Ports, func(p view.Port) bool { return len(p.Denied) > 0 })
	for i := range a.Ports.Ports {
		p := &a.Ports.Ports[i]
		denied, rules := head(p.Denied, max(limit/max(withDenials, 1), 1)), head(p.Rules, max(limit/len(a.Ports.Ports), 4))

		isCut = isCut || len(denied) < len(p.Denied) || len(rules) < len(p.Rules)
		p.Denied = denied
		p.Rules = rules
		p.Sessions = head(p.Sessions, limit)
	}

	a.Incomplete = head(a.Incomplete, maxReasons)
	if isCut {
		a.Incomplete = lists.AppendNew(a.Incomplete, "long lists of ports, rules or clients are shortened")
	}
	return a
}

func head[T any](list []T, n int) []T { return slices.Clip(list[:min(len(list), n)]) }

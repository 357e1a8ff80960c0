package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

const (
	// surveyTimeout is how long peers may take. It covers dumpTimeout and verdictTimeout.
	surveyTimeout = 3 * time.Second
	// The nodes share surveyEntries for each list, but each gets between minEntries and maxEntries.
	// With the longest names, two lists of maxEntries still fit into one message.
	surveyEntries = 20_000
	minEntries    = 20
	maxEntries    = 2000
)

// Survey asks all nodes what NetworkPolicy denies, and answers their questions. It works only when a
// person asks, so denials cause no gossip, however many there are.
type Survey struct {
	Denials   *Denials
	Kernel    connectionSource
	LastRound func() report.Snapshot
	Members   func() membership.Snapshot
	// Ask is that of membership.Agent.
	Ask func(ctx context.Context, peers []string, question json.RawMessage) map[string]json.RawMessage

	open openConnections
}

// The topics of a question.
const (
	// topicDenials asks for the denials, and for the open connections that the node's own revision denies.
	topicDenials = "denials"
	// topicConnections asks for all open connections, because the node does not have the planned revision.
	topicConnections = "connections"
)

// surveyQuestion and surveyAnswer pass between nodes, which may run different releases.
type surveyQuestion struct {
	Topic string `json:"topic"`
	Limit int    `json:"limit"` // of each list
}

type surveyAnswer struct {
	Denials    []api.Denial         `json:"denials,omitempty"`
	Open       []api.OpenConnection `json:"open,omitempty"`
	Incomplete []string             `json:"incomplete,omitempty"`
}

// Answer implements membership.Answerer.
func (s *Survey) Answer(ctx context.Context, question json.RawMessage) (answer json.RawMessage) {
	var q surveyQuestion
	if json.Unmarshal(question, &q) != nil || q.Topic != topicDenials && q.Topic != topicConnections {
		return nil
	}

	q.Limit = min(max(q.Limit, minEntries), maxEntries)
	err := panics.Catch(func() (err error) {
		answer, err = json.Marshal(s.answer(ctx, q))
		return err
	})
	if err != nil {
		s.Denials.log.Error("cannot answer the question of a peer", "error", err)
	}
	return answer
}

func (s *Survey) answer(ctx context.Context, q surveyQuestion) (a surveyAnswer) {
	snap := s.LastRound()
	if snap.Inputs.Revision == nil {
		return surveyAnswer{Incomplete: []string{"the daemon is starting"}}
	}

	c := snap.Inputs.Revision.Config
	if q.Topic == topicConnections || len(c.Policies) > 0 {
		a.Open, a.Incomplete = s.open.list(ctx, s.Kernel, snap)
	}

	if q.Topic == topicDenials {
		logged := api.Policies{Mode: c.Cluster.NetworkPolicy}
		s.Denials.List(ctx, &logged)

		denied, unchecked := newVerdicts(c).keepDenied(a.Open)
		a = surveyAnswer{Denials: logged.Denials, Open: denied, Incomplete: slices.Concat(logged.Incomplete, a.Incomplete, unchecked)}
	}

	a.cut(q.Limit)
	return a
}

// cut limits the lists. It keeps the denials of pods before those of other clients, such as a port scanner.
func (a *surveyAnswer) cut(limit int) {
	const maxReasons = 8

	a.Incomplete = a.Incomplete[:min(len(a.Incomplete), maxReasons)]
	if len(a.Denials) > limit {
		a.Incomplete = append(a.Incomplete, fmt.Sprintf("only %d of %d denials are included; there, the key denials of "+
			"`poplin status policies -o json` has all", limit, len(a.Denials)))

		slices.SortStableFunc(a.Denials, func(x, y api.Denial) int { return cmp.Compare(min(len(y.From.Pod), 1), min(len(x.From.Pod), 1)) })
		a.Denials = a.Denials[:limit]
	}

	if len(a.Open) > limit {
		a.Incomplete = append(a.Incomplete, fmt.Sprintf("only %d of %d groups of open connections are included", limit, len(a.Open)))
		a.Open = a.Open[:limit]
	}
}

// Cluster returns what the policies deny on all nodes.
func (s *Survey) Cluster(ctx context.Context) *api.ClusterDenials {
	out := s.collect(ctx, topicDenials)
	out.Open = mergeConnections(out.Open)
	slices.SortStableFunc(out.Denials, func(a, b api.Denial) int { return b.Last.Compare(a.Last) })
	return &out
}

// AddToPlan adds the open connections of all nodes that a revision denies. c has the containers among its pods.
func (s *Survey) AddToPlan(ctx context.Context, plan *api.Plan, c *schema.Config) {
	if len(c.Policies) == 0 {
		return
	}

	all := s.collect(ctx, topicConnections)
	v := newVerdicts(c)
	v.isPlanned = true

	denied, unchecked := v.keepDenied(mergeConnections(all.Open))
	plan.OpenConnections = denied
	for _, reason := range slices.Concat(all.Incomplete, unchecked) {
		plan.Notes = append(plan.Notes, "open connections that the policies deny may be missing: "+reason)
	}
}

// collect returns the answers of all nodes, one after the other.
func (s *Survey) collect(ctx context.Context, topic string) api.ClusterDenials {
	snap := s.LastRound()
	peers, missing := choosePeers(s.Members().Peers)
	q := surveyQuestion{Topic: topic, Limit: min(max(surveyEntries/(len(peers)+1), minEntries), maxEntries)}

	var asking sync.WaitGroup
	var encoded map[string]json.RawMessage
	asking.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
		defer cancel()

		question, _ := json.Marshal(q) // never fails for this type
		encoded = s.Ask(ctx, slices.Sorted(maps.Keys(peers)), question)
	})
	answers := map[string]surveyAnswer{snap.Inputs.Node: s.answer(ctx, q)}
	asking.Wait()

	for name, digest := range peers {
		var a surveyAnswer
		if json.Unmarshal(encoded[name], &a) != nil {
			missing.add("no answer", name)
			continue
		}

		if len(a.Denials) > q.Limit || len(a.Open) > q.Limit {
			a.cut(q.Limit)
		}
		if topic == topicDenials && digest != snap.Inputs.Revision.Digest {
			missing.add("the answer is for the policies of another revision", name)
		}
		answers[name] = a
	}
	return joinAnswers(answers, missing)
}

func joinAnswers(answers map[string]surveyAnswer, missing gaps) api.ClusterDenials {
	out := api.ClusterDenials{Nodes: slices.Sorted(maps.Keys(answers)), Denials: []api.Denial{}}
	for _, name := range out.Nodes {
		a := answers[name]
		out.Open = append(out.Open, a.Open...)
		for _, d := range a.Denials {
			d.Node = name
			out.Denials = append(out.Denials, d)
		}
		for _, reason := range a.Incomplete {
			missing.add(reason, name)
		}
	}

	out.Incomplete = missing.texts()
	return out
}

// choosePeers returns the peers to ask with the digests of their revisions, and why others are not asked.
func choosePeers(all []membership.Peer) (digests map[string]string, missing gaps) {
	digests, missing = map[string]string{}, gaps{}
	for _, p := range all {
		switch {
		case p.External: // it checks no policies
		case p.State != record.Alive:
			missing.add("the node has failed", p.Name)
		case !p.Answers && p.Digest == "":
			missing.add("the daemon is starting", p.Name)
		case !p.Answers:
			missing.add("an older release, which shows its denials only to `poplin status policies` on its own host", p.Name)
		default:
			digests[p.Name] = p.Digest
		}
	}
	return digests, missing
}

// gaps has the nodes by the reason why their part of a list is incomplete.
type gaps map[string][]string

func (g gaps) add(reason, node string) { g[reason] = append(g[reason], node) }

func (g gaps) texts() []string {
	var out []string
	for reason, nodes := range g {
		slices.Sort(nodes)
		out = append(out, record.JoinNames(nodes)+": "+reason)
	}

	slices.Sort(out)
	return out
}

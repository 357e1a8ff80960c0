package policies

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

const (
	// surveyTimeout is how long peers may take. It covers dumpTimeout and verdictTimeout.
	surveyTimeout = 3 * time.Second
	// The nodes share surveyEntries for each list, but each gets between minEntries and maxEntries.
	surveyEntries = 20_000
	minEntries    = 20
	maxEntries    = 2000
	// maxReasons limits surveyAnswer.Incomplete. A node has fewer than half as many.
	maxReasons = 16
)

// Survey asks all nodes what NetworkPolicy denies and which containers are absent, and answers their questions.
// It works only when a person asks, so denials cause no gossip, however many there are.
type Survey struct {
	Denials   *Denials
	Kernel    connectionSource
	LastRound func() round.Snapshot
	Members   func() peerlist.Snapshot
	// Absent is containers.Absences.Of.
	Absent func(context.Context, *schema.Service) ([]api.AbsentContainer, error)
	Ask    questions.Transport

	open    openConnections
	running singleflight.Group
}

// The topics of a question.
const (
	// topicDenials asks for the denials, and for the open connections that the node's own revision denies.
	topicDenials = "denials"
	// topicConnections asks for all open connections, because the node does not have the planned revision.
	topicConnections = "connections"
	// topicAbsent asks for the containers that have the labels of a Service, but are no pods.
	topicAbsent = "absent"
)

// surveyQuestion and surveyAnswer pass between nodes, which may run different releases.
type surveyQuestion struct {
	Topic string `json:"topic"`
	Limit int    `json:"limit"` // of each list

	Service schema.Name `json:"service,omitzero"` // for topicAbsent
}

type surveyAnswer struct {
	Denials    []api.Denial          `json:"denials,omitempty"`
	Open       []api.OpenConnection  `json:"open,omitempty"`
	Absent     []api.AbsentContainer `json:"absent,omitempty"`
	Incomplete []string              `json:"incomplete,omitempty"`
}

// Answer implements membership.Answerer.
func (s *Survey) Answer(ctx context.Context, question json.RawMessage) (answer json.RawMessage) {
	var q surveyQuestion
	if json.Unmarshal(question, &q) != nil || !slices.Contains([]string{topicDenials, topicConnections, topicAbsent}, q.Topic) {
		return nil
	}

	var err error
	if q.Topic == topicAbsent {
		answer, err = json.Marshal(s.absentHere(ctx, q.Service))
	} else {
		answer, err = questions.Fit(min(max(q.Limit, minEntries), maxEntries), s.answer(ctx, q.Topic).cut)
	}
	if err != nil {
		s.Denials.log.Error("cannot answer the question of a peer", "error", err)
	}
	return answer
}

// answer returns all that this node knows about a topic.
func (s *Survey) answer(ctx context.Context, topic string) (a surveyAnswer) {
	snap := s.LastRound()
	if snap.Inputs.Revision == nil {
		return surveyAnswer{Incomplete: []string{"the daemon is starting"}}
	}

	c := snap.Inputs.Revision.Config
	if topic == topicConnections || len(c.Policies) > 0 {
		a.Open, a.Incomplete = s.open.list(ctx, s.Kernel, snap)
	}

	if topic == topicDenials {
		logged := api.Policies{Mode: c.PolicyMode()}
		s.Denials.List(ctx, &logged)

		denied, unchecked := newVerdicts(c).keepDenied(a.Open)
		a = surveyAnswer{Denials: logged.Denials, Open: denied, Incomplete: slices.Concat(logged.Incomplete, a.Incomplete, unchecked)}
	}
	return a
}

// isWithin reports whether the answer of a peer keeps to the limits.
func (a surveyAnswer) isWithin(limit int) bool {
	isInvalid := func(c api.OpenConnection) bool { return len(c.Directions) > 2 }
	return max(len(a.Denials), len(a.Open)) <= limit && len(a.Incomplete) <= maxReasons && !slices.ContainsFunc(a.Open, isInvalid)
}

// cut limits the lists. It keeps the denials of pods before those of other clients, such as a port scanner.
func (a surveyAnswer) cut(limit int) surveyAnswer {
	a.Incomplete = slices.Clip(a.Incomplete)
	if len(a.Denials) > limit {
		a.Incomplete = append(a.Incomplete, fmt.Sprintf("only %d of %d denials are included; on that node, "+
			"`poplin status policies -o json` has all under the key denials", limit, len(a.Denials)))

		slices.SortStableFunc(a.Denials, func(x, y api.Denial) int { return cmp.Compare(min(len(y.From.Pod), 1), min(len(x.From.Pod), 1)) })
		a.Denials = a.Denials[:limit]
	}

	if len(a.Open) > limit {
		a.Incomplete = append(a.Incomplete, fmt.Sprintf("only %d of %d groups of open connections are included", limit, len(a.Open)))
		a.Open = a.Open[:limit]
	}
	return a
}

// Cluster returns what the policies deny on all nodes. The result must not be changed.
//
// Concurrent calls share one question, because a peer accepts only a few streams from this node, and gossip needs them, too.
func (s *Survey) Cluster(ctx context.Context) *api.ClusterDenials {
	shared, _, _ := s.running.Do(topicDenials, func() (any, error) {
		out := s.collect(context.WithoutCancel(ctx), topicDenials)
		out.Open = mergeConnections(out.Open)
		slices.SortStableFunc(out.Denials, func(a, b api.Denial) int { return b.Last.Compare(a.Last) })
		return &out, nil
	})
	return shared.(*api.ClusterDenials)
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
	var received map[string]*surveyAnswer
	var invalid []string
	asking.Go(func() {
		received, invalid = questions.Ask[surveyAnswer](ctx, s.Ask, slices.Sorted(maps.Keys(peers)), q, surveyTimeout)
	})
	answers := map[string]surveyAnswer{snap.Inputs.Node: s.answer(ctx, topic).cut(q.Limit)}
	asking.Wait()

	for name, digest := range peers {
		a := received[name]
		if a == nil && !slices.Contains(invalid, name) {
			missing.Add("no answer", name)
			continue
		}
		if a == nil || !a.isWithin(q.Limit) {
			missing.Add("an invalid answer", name)
			continue
		}

		if topic == topicDenials && digest != snap.Inputs.Revision.Digest {
			missing.Add("the answer is for the policies of another revision", name)
		}
		answers[name] = *a
	}
	return joinAnswers(answers, missing)
}

func joinAnswers(answers map[string]surveyAnswer, missing questions.Gaps) api.ClusterDenials {
	out := api.ClusterDenials{Nodes: slices.Sorted(maps.Keys(answers)), Denials: []api.Denial{}}
	for _, name := range out.Nodes {
		a := answers[name]
		out.Open = append(out.Open, a.Open...)
		for _, d := range a.Denials {
			d.Node = name
			out.Denials = append(out.Denials, d)
		}
		for _, reason := range a.Incomplete {
			missing.Add(reason, name)
		}
	}

	out.Incomplete = missing.Texts()
	return out
}

// choosePeers returns the peers to ask with the digests of their revisions, and why others are not asked.
func choosePeers(all []peerlist.Peer) (digests map[string]string, missing questions.Gaps) {
	digests, missing = map[string]string{}, questions.Gaps{}
	for _, p := range all {
		switch {
		case p.External: // it checks no policies
		case p.State != record.Alive:
			missing.Add("the node has failed", p.Name)
		case p.Digest == "":
			missing.Add("the daemon is starting", p.Name)
		default:
			digests[p.Name] = p.Digest
		}
	}
	return digests, missing
}

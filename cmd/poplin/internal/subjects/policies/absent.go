package policies

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

const (
	// maxAbsent is how many absent containers of a Service each node names.
	maxAbsent = 5
	// engineTimeout is how long a container engine may take to list them.
	engineTimeout = 1500 * time.Millisecond
)

// AddAbsent adds the containers of all nodes that have the labels of a Service, but are not among its pods.
func (s *Survey) AddAbsent(ctx context.Context, e *api.ServiceExplanation) {
	if len(e.Selector) == 0 || len(s.LastRound().Inputs.Revision.Config.Cluster.RuntimePods) == 0 {
		return
	}

	service := schema.Name{Namespace: e.Namespace, Name: e.Name}
	var asking sync.WaitGroup
	var answers map[string]surveyAnswer
	asking.Go(func() { answers = s.askForAbsent(ctx, service) })

	own := s.absentHere(ctx, service)
	asking.Wait()
	answers[e.Node] = own

	var unknown []string
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		a := answers[node]
		for _, c := range a.Absent[:min(len(a.Absent), maxAbsent)] {
			c.Node = node
			e.Absent = append(e.Absent, c)
		}
		if len(a.Incomplete) > 0 {
			unknown = append(unknown, node)
		}
	}

	if len(unknown) > 0 {
		e.Notes = append(e.Notes, "the stopped containers of "+record.JoinNames(unknown)+" are not known")
	}
	if len(e.Absent) > 0 {
		e.NotSelected = nil // the selector is right, so these belong to something else
	}
}

// askForAbsent returns an answer for each peer with a running daemon.
func (s *Survey) askForAbsent(ctx context.Context, service schema.Name) map[string]surveyAnswer {
	var peers []string
	for _, p := range s.Members().Peers {
		if p.State == record.Alive && p.Digest != "" && !p.Stopping {
			peers = append(peers, p.Name)
		}
	}

	received, _ := questions.Ask[surveyAnswer](ctx, s.Ask, peers, surveyQuestion{Topic: topicAbsent, Service: service}, surveyTimeout)

	out := map[string]surveyAnswer{}
	for _, name := range peers {
		out[name] = surveyAnswer{Incomplete: []string{"no answer"}}
		if a := received[name]; a != nil && a.isWithin(0) {
			out[name] = *a
		}
	}
	return out
}

// absentHere answers topicAbsent. It goes by this node's documents, so that a peer cannot search the other containers of the host.
func (s *Survey) absentHere(ctx context.Context, service schema.Name) surveyAnswer {
	running := s.LastRound().Inputs.Revision
	if running == nil {
		return surveyAnswer{Incomplete: []string{"the daemon is starting"}}
	}

	services := running.Config.Services
	i := slices.IndexFunc(services, func(s *schema.Service) bool { return s.Meta.Name == service && len(s.Selector) > 0 })
	if i < 0 {
		return surveyAnswer{Incomplete: []string{"the node follows another revision"}}
	}

	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()

	absent, err := s.Absent(ctx, services[i])
	answer := surveyAnswer{Absent: absent[:min(len(absent), maxAbsent)]}
	if err != nil {
		answer.Incomplete = []string{err.Error()}
	}
	return answer
}

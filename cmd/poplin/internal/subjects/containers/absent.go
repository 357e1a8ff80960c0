package containers

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/schema"
)

// maxDeparted is how many former containers a node remembers.
const maxDeparted = 250

// Absences finds the containers of this node that have the labels of a Service, but are not among its pods.
// Docker lists them. Other engines cannot be asked, so it remembers which of their containers have left.
type Absences struct {
	Node   string
	Docker *Docker

	mu       sync.Mutex
	present  []round.Container
	departed []round.Container // the newest first
}

// Prepare notes the containers of a round.
func (a *Absences) Prepare(in round.Inputs, _ round.Result) {
	a.mu.Lock()
	defer a.mu.Unlock()

	running := map[schema.Name]bool{}
	for _, c := range in.Containers {
		running[c.PodName()] = true
	}

	departed := slices.DeleteFunc(slices.Concat(a.present, a.departed), func(c round.Container) bool {
		return c.Engine == schema.Docker || running[c.PodName()]
	})
	a.departed = departed[:min(len(departed), maxDeparted)]
	a.present = in.Containers
}

// Of returns the absent containers of a Service with a selector. With an error, the list is incomplete.
func (a *Absences) Of(ctx context.Context, s *schema.Service) ([]api.AbsentContainer, error) {
	listed, err := a.Docker.client.Absent(ctx)

	var out []api.AbsentContainer
	for _, c := range listed {
		if Namespace(c.Labels) == s.Namespace && a.hasLabelsOf(s, c.Labels) {
			out = append(out, api.AbsentContainer{Name: c.Name, Node: a.Node, Reason: c.Reason})
		}
	}
	return append(out, a.lastDeparted(s)...), err
}

// lastDeparted returns the container of a Service that has left last, unless another one may have replaced it.
func (a *Absences) lastDeparted(s *schema.Service) []api.AbsentContainer {
	a.mu.Lock()
	defer a.mu.Unlock()

	isSelected := func(c round.Container) bool { return c.Namespace == s.Namespace && a.hasLabelsOf(s, c.Labels) }
	i := slices.IndexFunc(a.departed, isSelected)
	if i < 0 || slices.ContainsFunc(a.present, isSelected) {
		return nil
	}

	c := a.departed[i]
	return []api.AbsentContainer{{
		Name: strings.TrimSuffix(c.Name, "-"+a.Node), Node: a.Node,
		Reason: fmt.Sprintf("it has left the network of %s: it has crashed, or was stopped or removed", c.Engine),
	}}
}

func (a *Absences) hasLabelsOf(s *schema.Service, labels map[string]string) bool {
	pod := schema.Pod{Meta: schema.Meta{Labels: labels}, NodeName: a.Node}
	return pod.HasLabels(s.Selector)
}

package projects

import (
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/schema"
)

// A health check runs inside of its container, so it also passes if Services cannot reach the server. A turn must not pass then.
// Listeners count only for the feed, and only from the turn on: until then, the former version runs with the Services of the next.

// checkListeners marks the healthy pods of a turn as not ready that Services cannot reach.
func (p *Projects) checkListeners(config *schema.Config, pods map[string]deploy.Pod) {
	targetsOf := round.TargetPorts(config, p.o.Node)

	for _, c := range p.containersInTurn(config) {
		pod, found := pods[c.ID]
		if !found || pod.NotReady != "" || c.Health == "" {
			continue
		}

		if sockets, err := containers.Sockets(c, p.o.Enter); err == nil { // otherwise the health check decides
			pod.NotReady = containers.ListenerFault(c, sockets, targetsOf(c.Pod))
			pods[c.ID] = pod
		}
	}
}

// containersInTurn returns the deployer's containers of the projects that have their turn.
// It includes those whose current version has failed. If that lacks a listener, it would otherwise seem to recover.
func (p *Projects) containersInTurn(config *schema.Config) (found []round.Container) {
	p.mu.Lock()
	defer p.mu.Unlock()

	inTurn := map[string]bool{}
	for name, own := range p.deployer.projects {
		if document := findProject(config, name); document != nil {
			inTurn[document.NameOnHost()] = own.status.Phase == deploy.Deploying || own.status.Broken == own.status.Digest
		}
	}

	for _, c := range p.applied.containers {
		if c.Labels[deploy.DigestLabel] != "" && inTurn[c.Labels[projectLabel]] {
			found = append(found, c)
		}
	}
	return found
}

package projects

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/containers"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/schema"
)

// A health check runs inside of its container, so it also passes if Services cannot reach the server. A turn must not pass then.
// Listeners count only for the feed, and only from the turn on: until then, the former version runs with the Services of the next.

// unreachable begins each reason of listenerFault.
const unreachable = "Services cannot reach it"

// checkListeners marks the healthy pods of a turn as not ready that Services cannot reach.
func (p *Projects) checkListeners(config *schema.Config, pods map[string]deploy.Pod) {
	for _, c := range p.containersInTurn(config) {
		pod, found := pods[c.ID]
		if !found || pod.NotReady != "" || c.Health == "" {
			continue
		}

		if sockets, err := p.socketsOf(c); err == nil { // otherwise the health check decides
			pod.NotReady = listenerFault(c, sockets, planner.TargetPorts(config, p.o.Node, c.Input().Pod))
			pods[c.ID] = pod
		}
	}
}

// containersInTurn returns the deployer's containers of the projects that have their turn.
// It includes those whose current version has failed. If that lacks a listener, it would otherwise seem to recover.
func (p *Projects) containersInTurn(config *schema.Config) (found []containers.Container) {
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

// listenerFault returns why Services cannot reach a container at their target ports, or "".
// A port without any listener may be unused, so it is a fault only if no other port works.
func listenerFault(c containers.Container, sockets []tcpSocket, targets []schema.ContainerPort) string {
	serves := func(s tcpSocket) bool {
		return s.local.Addr().IsUnspecified() || slices.Contains(c.Addresses, s.local.Addr())
	}

	servesAny := false
	for _, target := range targets {
		listeners := slices.DeleteFunc(slices.Clone(sockets), func(s tcpSocket) bool {
			return s.state != tcpListen || s.local.Port() != target.Port
		})

		if slices.ContainsFunc(listeners, serves) {
			servesAny = true
		} else if len(listeners) > 0 {
			return fmt.Sprintf("%s, because it listens on %s; make it listen on 0.0.0.0:%d", unreachable, listeners[0].local, target.Port)
		}
	}

	if servesAny || len(targets) == 0 {
		return ""
	}
	return fmt.Sprintf("%s, because nothing listens on TCP port %d; correct the targetPort, or make it listen on 0.0.0.0:%[2]d",
		unreachable, targets[0].Port)
}

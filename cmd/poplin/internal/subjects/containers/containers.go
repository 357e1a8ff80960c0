// Package containers knows the containers of a node that can be pods, whichever engine runs them.
//
// Each engine is a [Source] of [round.Container]. [Docker] follows the Docker daemon, which connects its containers itself.
// [Plugins] has the containers that Poplin has connected at the request of podman or a CNI runtime.
// A [Set] joins the sources, and gives each container a pod name of its own.
//
// Events and calls of plugins only make a source fast. It also compares its whole state with the engine
// or the kernel, ends each request at a deadline, and reports what it could not find out as a problem.
//
//	engines.go, pods.go        the containers as inputs of a round, and as its pods
//	names.go                   the names of pods
//	readiness.go               which pods and containers are ready
//	docker.go                  Docker's source, which also identifies the senders of DNS queries
//	docker_network.go          the network that Docker keeps for Poplin
//	routes.go                  routes in containers of Docker that have several networks
//	ports.go, introduce.go     the ports of Docker's bridge that may use an address while policies are enforced
//	aliases.go, mistakes.go    problems in the way that containers of Docker were started
//	plugins.go                 the source of podman and CNI
//	attach.go                  the requests of their plugins
//	plugin_watcher.go          their containers that end, or run without a network
//	attached.go, detached.go   their containers in the state directory, and those that ended without a daemon
package containers

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Source reports the containers of an engine. Any goroutine may call its methods.
type Source interface {
	// Run keeps the containers up to date until ctx ends.
	Run(ctx context.Context) error
	// Containers returns the running containers on Poplin's network. It does not wait for the engine.
	Containers() []round.Container
	// Problems says why Containers may be incomplete or out of date.
	Problems() []record.Problem
}

// Namespace returns the namespace that the labels of a container select.
func Namespace(labels map[string]string) string {
	return cmp.Or(labels[round.LabelNamespace], "default")
}

// Set has the containers of all engines of a node. It is safe for concurrent use.
type Set struct {
	sources []Source

	mu    sync.Mutex
	namer namer
	last  []round.Container
}

// NewSet returns the set of some sources. saved has the addresses that pods had when the daemon last
// ran. They tell which container had which name.
func NewSet(node string, saved map[schema.Name][]netip.Addr, sources ...Source) *Set {
	return &Set{sources: sources, namer: namer{node: node, saved: maps.Clone(saved)}}
}

// Run runs the sources until ctx ends.
func (s *Set) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, source := range s.sources {
		group.Go(func() error { return source.Run(ctx) })
	}
	return group.Wait()
}

// Refresh reads the sources, and returns their containers with the names of their pods.
func (s *Set) Refresh() []round.Container {
	s.mu.Lock()
	defer s.mu.Unlock()

	all := s.read()
	s.namer.assign(all)
	s.namer.remember(all)
	s.last = all
	return all
}

// Last returns the result of the last Refresh.
func (s *Set) Last() []round.Container {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// NameFor returns the name that the pod of a container gets if it joins now.
func (s *Set) NameFor(c round.Container) schema.Name {
	s.mu.Lock()
	defer s.mu.Unlock()

	others := slices.DeleteFunc(s.read(), func(o round.Container) bool { return keyOf(o) == keyOf(c) })
	all := append(others, c)
	s.namer.assign(all)
	return all[len(others)].PodName()
}

// Problems returns those of the sources, and the labels that have no effect.
func (s *Set) Problems() []record.Problem {
	var out []record.Problem
	for _, source := range s.sources {
		out = append(out, source.Problems()...)
	}
	for _, c := range s.Last() {
		out = append(out, round.LabelProblems(c.ContainerName, c.Labels)...)
	}
	return out
}

func (s *Set) read() []round.Container {
	var all []round.Container
	for _, source := range s.sources {
		all = append(all, source.Containers()...)
	}
	return all
}

package project

import (
	"cmp"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/schema/lists"
)

// addDependencies adds those that compose does not need, because it neither waits for services nor starts them twice.
func (p *preparation) addDependencies() error {
	for name, s := range p.services() {
		for other, o := range p.services() {
			if o.NetworkMode == "container:"+cmp.Or(s.ContainerName, p.name+"-"+name+"-1") {
				o.NetworkMode = "service:" + name
				p.config.Services[other] = o
				p.config.Set(other, o.NetworkMode, "network_mode")
				p.addDependency(other, name)
			}

			// A job may end only after the services that wait for its health have started.
			for job, dependency := range s.DependsOn {
				if dependency.Condition == compose.Healthy && o.DependsOn[job].Condition == compose.Completed {
					p.addDependency(other, name)
				}
			}
		}

		// Start-first always changes the address. If the file names no client of the service, any pod may be one.
		if s.StartsFirst() && !p.isPod(name) && !p.isAwaited(name, compose.Started) && !p.isAwaited(name, compose.Healthy) {
			for other := range p.services() {
				if p.isPod(other) && !p.isJob(other) {
					p.addDependency(other, name)
				}
			}
		}
	}
	return nil
}

// addDependency has a service start after another one, unless that makes a cycle.
func (p *preparation) addDependency(name, other string) {
	if slices.Contains(p.withDependencies(other), name) {
		return
	}

	s := p.config.Services[name]
	dependencies := map[string]compose.Dependency{other: {Condition: compose.Started}}
	maps.Copy(dependencies, s.DependsOn)
	s.DependsOn = dependencies
	p.config.Services[name] = s
}

// withDependencies returns services and all that they depend on, each after its dependencies.
func (p *preparation) withDependencies(services ...string) []string {
	hasContainers := func(name string) bool {
		s, isActive := p.config.Services[name]
		return isActive && s.Replicas() != 0
	}

	return inOrder(lists.Filter(services, hasContainers), func(name string) []string {
		return lists.Filter(slices.Sorted(maps.Keys(p.config.Services[name].DependsOn)), hasContainers)
	})
}

// inOrder returns services and all that they need, each after its needs unless those form a cycle.
func inOrder(services []string, needs func(service string) []string) (names []string) {
	seen := map[string]bool{}

	var visit func(name string)
	visit = func(name string) {
		if seen[name] {
			return
		}
		seen[name] = true

		for _, other := range needs(name) {
			visit(other)
		}
		names = append(names, name)
	}

	for _, name := range services {
		visit(name)
	}
	return names
}

func (p *preparation) isJob(name string) bool {
	return slices.Contains(p.spec.Jobs, name) || p.isAwaited(name, compose.Completed)
}

func (p *preparation) isAwaited(name string, condition compose.Condition) bool {
	for _, s := range p.services() {
		if s.DependsOn[name].Condition == condition {
			return true
		}
	}
	return false
}

package version

import (
	"cmp"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/schema/lists"
)

// addDependencies adds those that compose does not need, because it neither waits for services nor starts them twice.
func (v *Version) addDependencies() {
	for name, s := range v.Services() {
		for other, o := range v.Services() {
			if o.NetworkMode == "container:"+cmp.Or(s.ContainerName, v.Name+"-"+name+"-1") {
				o.NetworkMode = "service:" + name
				v.Config.Services[other] = o
				v.Config.Set(other, o.NetworkMode, "network_mode")
				v.addDependency(other, name)
			}

			// A job may end only after the services that wait for its health have started.
			for job, dependency := range s.DependsOn {
				if dependency.Condition == compose.Healthy && o.DependsOn[job].Condition == compose.Completed {
					v.addDependency(other, name)
				}
			}
		}

		// Start-first always changes the address. If the file names no client of the service, any pod may be one.
		if s.StartsFirst() && !v.IsPod(name) && !v.IsAwaited(name, compose.Started) && !v.IsAwaited(name, compose.Healthy) {
			for other := range v.Services() {
				if v.IsPod(other) && !v.IsJob(other) {
					v.addDependency(other, name)
				}
			}
		}
	}
}

// addDependency has a service start after another one, unless that makes a cycle.
func (v *Version) addDependency(name, other string) {
	if slices.Contains(v.WithDependencies(other), name) {
		return
	}

	s := v.Config.Services[name]
	dependencies := map[string]compose.Dependency{other: {Condition: compose.Started}}
	maps.Copy(dependencies, s.DependsOn)
	s.DependsOn = dependencies
	v.Config.Services[name] = s
}

// WithDependencies returns services and all that they depend on, each after its dependencies.
func (v *Version) WithDependencies(services ...string) []string {
	hasContainers := func(name string) bool {
		s, isActive := v.Config.Services[name]
		return isActive && s.Replicas() != 0
	}

	return inOrder(lists.Filter(services, hasContainers), func(name string) []string {
		return lists.Filter(slices.Sorted(maps.Keys(v.Config.Services[name].DependsOn)), hasContainers)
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

// IsJob reports whether the Project or a dependent service says that a service ends.
func (v *Version) IsJob(name string) bool {
	return slices.Contains(v.Spec().Jobs, name) || v.IsAwaited(name, compose.Completed)
}

// IsAwaited reports whether another service depends on a service with a condition.
func (v *Version) IsAwaited(name string, condition compose.Condition) bool {
	for _, s := range v.Services() {
		if s.DependsOn[name].Condition == condition {
			return true
		}
	}
	return false
}

// A job runs once for each digest. That is right only while its results last, and those are in the services that it depends on:
// in their volumes, or else in their containers.

// ResultsOf returns the volumes and paths that may have the results of a job. If there are none, it returns services.
func (v *Version) ResultsOf(job string) (storage, services []string) {
	for _, name := range v.WithDependencies(job) {
		if name == job {
			continue
		}
		services = append(services, name)

		for _, m := range v.Config.Services[name].Volumes {
			if !m.ReadOnly && (m.Type == "volume" || (m.Type == "bind" && v.IsDirectory(m.Source))) {
				storage = append(storage, cmp.Or(v.Config.Volumes[m.Source].Name, m.Source)+":"+m.Target)
			}
		}
	}

	if len(storage) > 0 {
		return storage, nil
	}
	return nil, services
}

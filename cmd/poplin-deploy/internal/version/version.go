// Package version reads the version of a project that a commit wants. That is the first phase of a preparation.
//
// A Workspace copies the commit into the project's private directory, decrypts it, and has compose resolve it. It writes nowhere else.
// The result is a Version, which answers the questions of the later phases.
package version

import (
	"cmp"
	"iter"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// Version is a commit of a project as compose has resolved it on this host. Its exported methods change nothing.
type Version struct {
	*Files
	Config *compose.Config
	Builds BuildGraph
}

// Printer returns the text of a part of the configuration, as compose.Config.Text does.
type Printer func(keys ...string) string

// Services yields the services that have containers, sorted, so that all hosts report the same error first.
func (v *Version) Services() iter.Seq2[string, compose.Service] {
	return func(yield func(string, compose.Service) bool) {
		for _, name := range slices.Sorted(maps.Keys(v.Config.Services)) {
			if s := v.Config.Services[name]; s.Replicas() > 0 && !yield(name, s) {
				return
			}
		}
	}
}

// Reference returns the name of the image of a service.
func (v *Version) Reference(service string) string {
	return cmp.Or(v.Config.Services[service].Image, v.Name+"-"+service)
}

// ExtraReferences returns the images of a service's hooks and mounts. A mount may name a service in place of its image.
func (v *Version) ExtraReferences(service string) []string {
	references := v.Config.ExtraImages(service)

	for i, name := range references {
		_, isService := v.Config.Services[name]
		mounts := func(m compose.Mount) bool { return m.Type == "image" && m.Source == name }
		if isService && slices.ContainsFunc(v.Config.Services[service].Volumes, mounts) {
			references[i] = v.Reference(name)
		}
	}
	return references
}

// IsPod reports whether a service is on the network of pods, by spec.pods or by its own settings.
func (v *Version) IsPod(name string) bool {
	s := v.Config.Services[name]
	for key := range s.Networks {
		if v.Config.Networks[key].Name == v.Target.Network {
			return true
		}
	}
	return slices.Contains(v.Spec().Pods, name) || (s.NetworkMode != "" && s.NetworkMode == v.Target.Network)
}

// SecretFiles returns the files of the secrets and configs of a service.
func (v *Version) SecretFiles(s compose.Service) (paths []string) {
	for _, secret := range s.Secrets {
		paths = append(paths, v.Config.Secrets[secret.Source].File)
	}
	for _, config := range s.Configs {
		paths = append(paths, v.Config.Configs[config.Source].File)
	}
	return lists.Filter(paths, filepath.IsAbs)
}

// MountedPaths returns the paths of the host that a service sees.
func (v *Version) MountedPaths(s compose.Service) []string {
	paths := v.SecretFiles(s)
	for _, m := range s.Volumes {
		if m.Type == "bind" {
			paths = append(paths, m.Source)
		} else if options := v.Config.Volumes[m.Source].Options; strings.Contains(options["o"], "bind") {
			paths = append(paths, options["device"])
		}
	}
	return paths
}

// HostFileDigests returns state.History.HostFiles. It includes the env files that the host may still add.
func (v *Version) HostFileDigests() map[string]string {
	digests := map[string]string{}
	for _, name := range append([]string{filepath.Join(v.Base(), ".env")}, v.Inputs.EnvFiles...) {
		if filepath.IsLocal(name) && !v.IsCommitted(name) {
			digests[name] = state.Digest("")
		}
	}

	for _, s := range v.Services() {
		for _, path := range v.SecretFiles(s) {
			if name, isInside := files.Below(v.Home, path); isInside && !v.IsCommitted(name) {
				digests[name] = v.DigestOnHost(name)
			}
		}
	}

	for name, content := range v.HostFiles {
		digests[name] = state.Digest(string(content))
	}
	return digests
}

// MountAt returns the entry of a service's volumes for a path in its containers, or an empty one.
func MountAt(s compose.Service, target string) compose.Mount {
	for _, m := range s.Volumes {
		if filepath.Clean(m.Target) == target {
			return m
		}
	}
	return compose.Mount{}
}

// AnonymousPaths returns the paths at which the containers of a service get anonymous volumes.
func AnonymousPaths(s compose.Service, i docker.Image) []string {
	anonymous := map[string]bool{}
	for path := range i.Config.Volumes {
		anonymous[filepath.Clean(path)] = len(s.VolumesFrom) == 0
	}
	for _, m := range s.Volumes {
		anonymous[filepath.Clean(m.Target)] = m.Type == "volume" && m.Source == ""
	}
	for _, entry := range s.Tmpfs {
		path, _, _ := strings.Cut(entry, ":")
		anonymous[filepath.Clean(path)] = false
	}
	return lists.Filter(slices.Sorted(maps.Keys(anonymous)), func(path string) bool { return anonymous[path] })
}

// Resource is a network or a volume that a version uses.
type Resource struct {
	Kind, Name       string
	Definition       string // a digest
	External, Exists bool
	Pools            []compose.Pool
}

// String returns its key in state.Plan.Definitions.
func (r Resource) String() string { return state.DefinitionKey(r.Kind, r.Name) }

package project

import (
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/overlay/durable"
)

// buildKeys returns the key of each service's image in Plan.Images, followed by those that release 0.4.0 may have given it.
func (p *preparation) buildKeys() map[string][]string {
	if len(p.builds) == 0 {
		return nil
	}

	sources := p.sources(p.target.Files, func(name string) ([]byte, error) { return os.ReadFile(filepath.Join(p.workDir(), name)) })
	keys := map[string][]string{}
	for name, sum := range sources {
		keys[name] = []string{name + builtFrom + sum}
	}

	// That release had one digest for all builds. The one of the last commit still holds for a service with the same sources.
	addOlder := func(commit files.List, itsSources map[string]string) {
		for _, text := range []printer{p.config.Text, p.config.TextOfV2} {
			sum := p.sumOfBuilds(p.builds.withBases(p.builds.used()...), commit, text)
			for name := range sources {
				if itsSources[name] == sources[name] {
					keys[name] = append(keys[name], name+builtFrom+sum)
				}
			}
		}
	}

	addOlder(p.target.Files, sources)
	if last := p.state.Plan; last != nil {
		addOlder(last.Target.Files, p.sources(last.Target.Files, p.dir().ReadFile))
	}
	return keys
}

// sources returns for each build a digest of what it and its bases read in a commit. With `build: .`, that includes the compose
// files. Their comments do not count, because a build without its cache would give another image.
func (p *preparation) sources(commit files.List, read func(name string) ([]byte, error)) map[string]string {
	commit = maps.Clone(commit)
	maps.DeleteFunc(commit, func(name string, e files.Entry) bool {
		return e.IsPrivate() && !durable.Exists(filepath.Join(p.workDir(), name))
	})

	for _, name := range p.inputs.Files {
		if content, err := read(name); err == nil {
			commit[name] = files.Entry{ID: digest(compose.WithoutComments(content))}
		}
	}

	own := map[string]string{}
	for name := range p.builds {
		ignored := p.contentIn(commit, dockerfile(p.config.Services[name].Build)+".dockerignore")
		own[name] = p.sumOfBuilds([]string{name}, commit, p.config.Meaning) + ignored
	}

	out := map[string]string{}
	for name := range p.builds {
		services := p.builds.withBases(name)
		if slices.ContainsFunc(services, func(other string) bool { return p.builds[other].hasUnknownBase }) {
			services = p.builds.withBases(append(services, p.builds.used()...)...)
		}

		parts := map[string]string{}
		for _, other := range services {
			parts[other] = own[other]
		}
		out[name] = digest(parts)
	}
	return out
}

func (p *preparation) sumOfBuilds(services []string, commit files.List, text printer) string {
	var parts []string
	for _, name := range slices.Sorted(slices.Values(services)) {
		s := p.config.Services[name]

		parts = append(parts, name, s.Platform, text("services", name, "build"))
		for _, path := range append(slices.Sorted(maps.Values(s.Build.AdditionalContexts)), s.Build.Context, dockerfile(s.Build)) {
			parts = append(parts, p.contentIn(commit, path))
		}
	}
	return digest(parts)
}

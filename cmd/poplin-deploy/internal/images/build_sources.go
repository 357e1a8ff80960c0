package images

import (
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/overlay/durable"
)

// buildKeys returns the key of each service's image in Plan.Images, followed by those that release 0.4.0 may have given it.
func buildKeys(v *version.Version, last *state.Plan) map[string][]string {
	if len(v.Builds) == 0 {
		return nil
	}

	sums := sources(v, v.Target.Files, func(name string) ([]byte, error) { return os.ReadFile(filepath.Join(v.WorkDir(), name)) })
	keys := map[string][]string{}
	for name, sum := range sums {
		keys[name] = []string{name + state.BuiltFrom + sum}
	}

	// That release had one digest for all builds. The one of the last commit still holds for a service with the same sources.
	addOlder := func(commit files.List, itsSums map[string]string) {
		for _, text := range []version.Printer{v.Config.Text, v.Config.TextOfV2} {
			sum := sumOfBuilds(v, v.Builds.WithBases(v.Builds.Used()...), commit, text)
			for name := range sums {
				if itsSums[name] == sums[name] {
					keys[name] = append(keys[name], name+state.BuiltFrom+sum)
				}
			}
		}
	}

	addOlder(v.Target.Files, sums)
	if last != nil {
		addOlder(last.Target.Files, sources(v, last.Target.Files, v.Dir().ReadFile))
	}
	return keys
}

// sources returns for each build a digest of what it and its bases read in a commit. With `build: .`, that includes the compose
// files. Their comments do not count, because a build without its cache would give another image.
func sources(v *version.Version, commit files.List, read func(name string) ([]byte, error)) map[string]string {
	commit = maps.Clone(commit)
	maps.DeleteFunc(commit, func(name string, e files.Entry) bool {
		return e.IsPrivate() && !durable.Exists(filepath.Join(v.WorkDir(), name))
	})

	for _, name := range v.Inputs.Files {
		if content, err := read(name); err == nil {
			commit[name] = files.Entry{ID: state.Digest(compose.WithoutComments(content))}
		}
	}

	own := map[string]string{}
	for name := range v.Builds {
		ignored := v.ContentIn(commit, version.Dockerfile(v.Config.Services[name].Build)+".dockerignore")
		own[name] = sumOfBuilds(v, []string{name}, commit, v.Config.Meaning) + ignored
	}

	out := map[string]string{}
	for name := range v.Builds {
		services := v.Builds.WithBases(name)
		if slices.ContainsFunc(services, func(other string) bool { return v.Builds[other].HasUnknownBase }) {
			services = v.Builds.WithBases(append(services, v.Builds.Used()...)...)
		}

		parts := map[string]string{}
		for _, other := range services {
			parts[other] = own[other]
		}
		out[name] = state.Digest(parts)
	}
	return out
}

func sumOfBuilds(v *version.Version, services []string, commit files.List, text version.Printer) string {
	var parts []string
	for _, name := range slices.Sorted(slices.Values(services)) {
		s := v.Config.Services[name]

		parts = append(parts, name, s.Platform, text("services", name, "build"))
		for _, path := range append(slices.Sorted(maps.Values(s.Build.AdditionalContexts)), s.Build.Context, version.Dockerfile(s.Build)) {
			parts = append(parts, v.ContentIn(commit, path))
		}
	}
	return state.Digest(parts)
}

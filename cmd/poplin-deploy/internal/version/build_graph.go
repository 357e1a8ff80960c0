package version

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/schema/lists"
)

var (
	// baseOrArgument matches what can name an image in a Dockerfile. Its groups are the base and the name of a stage,
	// the defaults of arguments, and the source of a copy or a mount.
	baseOrArgument = regexp.MustCompile(`(?im)^\s*FROM\s+(?:--\S+\s+)*(\S+)(?:[ \t]+AS[ \t]+(\S+))?|^\s*ARG\s+\w+=(.*)|[-,=]from=([^\s,]+)`)

	imageWord    = regexp.MustCompile(`\w[\w./:@-]*`)
	continuation = regexp.MustCompile(`\\\s*\n`)
)

// BuildGraph has the services that can be built, also those without containers.
type BuildGraph map[string]Builder

// Builder says how the build of a service depends on the others.
type Builder struct {
	// IsUsed says that a container, a hook or a mount has its image.
	IsUsed bool
	// bases are the services that it names, or whose exact images it names. likelyBases also has those whose images differ
	// from a name in the registry or the tag, because those parts are often variables.
	bases, likelyBases []string
	// NamesLocalImage says that no registry has one of its bases.
	NamesLocalImage bool
	// HasUnknownBase says that any image of the project may be a base.
	HasUnknownBase bool
}

func (g BuildGraph) bases(service string) []string { return g[service].bases }

// WithBases returns services and their likely bases.
func (g BuildGraph) WithBases(services ...string) []string {
	return inOrder(services, func(name string) []string { return g[name].likelyBases })
}

// Used returns the services whose images are used, sorted.
func (g BuildGraph) Used() []string {
	return lists.Filter(slices.Sorted(maps.Keys(g)), func(name string) bool { return g[name].IsUsed })
}

// Dockerfile returns the path of the Dockerfile of a build.
func Dockerfile(b *compose.Build) string {
	if filepath.IsAbs(b.Dockerfile) {
		return b.Dockerfile
	}
	return filepath.Join(b.Context, b.Dockerfile)
}

// IsBuildable reports whether a service has a build, unless it has an image and the commit lacks the Dockerfile.
func (v *Version) IsBuildable(name string) bool {
	s := v.Config.Services[name]
	if s.Build == nil {
		return false
	}

	_, isRelative := files.Below(v.Home, s.Build.Context)
	mayPull := isRelative && s.Image != "" && s.Build.Dockerfile != "" && !filepath.IsAbs(s.Build.Dockerfile)
	return !mayPull || len(v.CommittedBelow(Dockerfile(s.Build))) > 0
}

func (v *Version) findBuilds() {
	var used []string
	for name := range v.Services() {
		used = append(append(used, v.Reference(name)), v.ExtraReferences(name)...)
	}

	v.Builds = BuildGraph{}
	services := lists.Filter(slices.Sorted(maps.Keys(v.Config.Services)), v.IsBuildable)
	for _, name := range services {
		b := v.findBases(name, lists.Filter(services, func(other string) bool { return other != name }))
		b.IsUsed = slices.Contains(used, v.Reference(name))
		v.Builds[name] = b
	}
}

func (v *Version) findBases(service string, others []string) Builder {
	words, isComplete := v.NamedImages(v.Config.Services[service].Build)
	b := Builder{HasUnknownBase: !isComplete}

	names := func(other string, reduce func(reference string) string) bool {
		return slices.ContainsFunc(append([]string{v.Reference(other)}, v.Config.Services[other].Build.Tags...), func(tag string) bool {
			return slices.ContainsFunc(words, func(word string) bool { return reduce(word) == reduce(tag) })
		})
	}

	for _, other := range others {
		isExact := names(other, docker.ShortReference)
		b.NamesLocalImage = b.NamesLocalImage || isExact

		if isExact || slices.Contains(words, "service:"+other) {
			b.bases = append(b.bases, other)
		}
		lastName := func(reference string) string { return path.Base(docker.RepositoryOf(reference)) }
		if slices.Contains(b.bases, other) || names(other, lastName) {
			b.likelyBases = append(b.likelyBases, other)
		}
	}
	return b
}

// NamedImages returns the words of a build that may be references. They are incomplete if the Dockerfile is not from the commit,
// or has a base with a variable before its tag.
func (v *Version) NamedImages(b *compose.Build) (words []string, isComplete bool) {
	recipe := b.DockerfileInline
	if name, ok := files.Below(v.Home, Dockerfile(b)); ok && recipe == "" {
		content, _ := os.ReadFile(filepath.Join(v.WorkDir(), name))
		recipe = string(content)
	}
	isComplete = recipe != ""

	texts := slices.Collect(maps.Values(b.AdditionalContexts))
	arguments := slices.Collect(maps.Values(b.Args))
	isStage := map[string]bool{"": true}

	for _, match := range baseOrArgument.FindAllStringSubmatch(continuation.ReplaceAllString(recipe, " "), -1) {
		if base := match[1] + match[4]; !isStage[strings.ToLower(base)] {
			texts = append(texts, base)
			isComplete = isComplete && !strings.Contains(docker.RepositoryOf(base), "$")
		}

		isStage[strings.ToLower(match[2])] = true
		arguments = append(arguments, match[3])
	}

	if !isComplete {
		texts = append(texts, arguments...)
	}
	return imageWord.FindAllString(strings.NewReplacer("docker-image://", "", ":-", " ").Replace(strings.Join(texts, "\n")), -1), isComplete
}

// BuildOrder returns the services to build, each after its bases. Of several with the same image, it has only the last by name.
func (v *Version) BuildOrder() []string {
	used := v.Builds.Used()
	known := lists.Filter(used, func(name string) bool { return !v.Builds[name].HasUnknownBase })
	declared := lists.Filter(v.WithDependencies(used...), func(name string) bool { return v.Builds[name].IsUsed })

	// Likely bases can form a cycle, so the certain ones have the last word.
	all := inOrder(v.Builds.WithBases(slices.Concat(known, declared, used)...), v.Builds.bases)

	return lists.Filter(all, func(name string) bool {
		return !slices.ContainsFunc(all, func(other string) bool { return other > name && v.Reference(other) == v.Reference(name) })
	})
}

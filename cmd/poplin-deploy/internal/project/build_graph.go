package project

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/schema/lists"
)

var (
	// baseOrArgument matches what can name an image in a Dockerfile. Its groups are the base and the name of a stage,
	// the defaults of arguments, and the source of a copy or a mount.
	baseOrArgument = regexp.MustCompile(`(?im)^\s*FROM\s+(?:--\S+\s+)*(\S+)(?:[ \t]+AS[ \t]+(\S+))?|^\s*ARG\s+\w+=(.*)|[-,=]from=([^\s,]+)`)

	imageWord    = regexp.MustCompile(`\w[\w./:@-]*`)
	continuation = regexp.MustCompile(`\\\s*\n`)
)

// buildGraph has the services that can be built, also those without containers.
type buildGraph map[string]builder

// builder says how the build of a service depends on the others.
type builder struct {
	// isUsed says that a container, a hook or a mount has its image.
	isUsed bool
	// bases are the services that it names, or whose exact images it names. likelyBases also has those whose images differ
	// from a name in the registry or the tag, because those parts are often variables.
	bases, likelyBases []string
	// namesLocalImage says that no registry has one of its bases.
	namesLocalImage bool
	// hasUnknownBase says that any image of the project may be a base.
	hasUnknownBase bool
}

func (g buildGraph) bases(service string) []string { return g[service].bases }

// withBases returns services and their likely bases.
func (g buildGraph) withBases(services ...string) []string {
	return inOrder(services, func(name string) []string { return g[name].likelyBases })
}

func (g buildGraph) used() []string {
	return lists.Filter(slices.Sorted(maps.Keys(g)), func(name string) bool { return g[name].isUsed })
}

func dockerfile(b *compose.Build) string {
	if filepath.IsAbs(b.Dockerfile) {
		return b.Dockerfile
	}
	return filepath.Join(b.Context, b.Dockerfile)
}

// isBuildable reports whether a service has a build, unless it has an image and the commit lacks the Dockerfile.
func (p *preparation) isBuildable(name string) bool {
	s := p.config.Services[name]
	if s.Build == nil {
		return false
	}

	_, isRelative := below(p.dir().Path, s.Build.Context)
	mayPull := isRelative && s.Image != "" && s.Build.Dockerfile != "" && !filepath.IsAbs(s.Build.Dockerfile)
	return !mayPull || len(p.committedBelow(dockerfile(s.Build))) > 0
}

func (p *preparation) findBuilds() error {
	var used []string
	for name := range p.services() {
		used = append(append(used, p.reference(name)), p.extraReferences(name)...)
	}

	p.builds = buildGraph{}
	services := lists.Filter(slices.Sorted(maps.Keys(p.config.Services)), p.isBuildable)
	for _, name := range services {
		b := p.findBases(name, lists.Filter(services, func(other string) bool { return other != name }))
		b.isUsed = slices.Contains(used, p.reference(name))
		p.builds[name] = b
	}
	return nil
}

func (p *preparation) findBases(service string, others []string) builder {
	words, isComplete := p.namedImages(p.config.Services[service].Build)
	b := builder{hasUnknownBase: !isComplete}

	names := func(other string, reduce func(reference string) string) bool {
		return slices.ContainsFunc(append([]string{p.reference(other)}, p.config.Services[other].Build.Tags...), func(tag string) bool {
			return slices.ContainsFunc(words, func(word string) bool { return reduce(word) == reduce(tag) })
		})
	}

	for _, other := range others {
		isExact := names(other, shortReference)
		b.namesLocalImage = b.namesLocalImage || isExact

		if isExact || slices.Contains(words, "service:"+other) {
			b.bases = append(b.bases, other)
		}
		if slices.Contains(b.bases, other) || names(other, func(reference string) string { return path.Base(repositoryOf(reference)) }) {
			b.likelyBases = append(b.likelyBases, other)
		}
	}
	return b
}

// namedImages returns the words of a build that may be references. They are incomplete if the Dockerfile is not from the commit,
// or has a base with a variable before its tag.
func (p *preparation) namedImages(b *compose.Build) (words []string, isComplete bool) {
	recipe := b.DockerfileInline
	if name, ok := below(p.dir().Path, dockerfile(b)); ok && recipe == "" {
		content, _ := os.ReadFile(filepath.Join(p.workDir(), name))
		recipe = string(content)
	}
	isComplete = recipe != ""

	texts := slices.Collect(maps.Values(b.AdditionalContexts))
	arguments := slices.Collect(maps.Values(b.Args))
	isStage := map[string]bool{"": true}

	for _, match := range baseOrArgument.FindAllStringSubmatch(continuation.ReplaceAllString(recipe, " "), -1) {
		if base := match[1] + match[4]; !isStage[strings.ToLower(base)] {
			texts = append(texts, base)
			isComplete = isComplete && !strings.Contains(repositoryOf(base), "$")
		}

		isStage[strings.ToLower(match[2])] = true
		arguments = append(arguments, match[3])
	}

	if !isComplete {
		texts = append(texts, arguments...)
	}
	return imageWord.FindAllString(strings.NewReplacer("docker-image://", "", ":-", " ").Replace(strings.Join(texts, "\n")), -1), isComplete
}

// buildOrder returns the services to build, each after its bases. Of several with the same image, it has only the last by name.
func (p *preparation) buildOrder() []string {
	used := p.builds.used()
	known := lists.Filter(used, func(name string) bool { return !p.builds[name].hasUnknownBase })
	declared := lists.Filter(p.withDependencies(used...), func(name string) bool { return p.builds[name].isUsed })

	// Likely bases can form a cycle, so the certain ones have the last word.
	all := inOrder(p.builds.withBases(slices.Concat(known, declared, used)...), p.builds.bases)

	return lists.Filter(all, func(name string) bool {
		return !slices.ContainsFunc(all, func(other string) bool { return other > name && p.reference(other) == p.reference(name) })
	})
}

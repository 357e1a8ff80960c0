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
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
)

var (
	// baseLine matches the lines of a Dockerfile that can name an image.
	baseLine = regexp.MustCompile(`(?im)^\s*(FROM|ARG)\s.*|\bfrom=.*`)
	// computedBase matches a base with a variable before its tag.
	computedBase = regexp.MustCompile(`(?im)(^\s*FROM\s+(--\S+\s+)*|\bfrom=)(\$|[^-\s][^\s:]*\$|[^-\s]\S*/[^\s:]*\$)`)

	imageWord    = regexp.MustCompile(`\w[\w./:@-]*`)
	continuation = regexp.MustCompile(`\\\s*\n`)
)

func dockerfile(b *compose.Build) string {
	if filepath.IsAbs(b.Dockerfile) {
		return b.Dockerfile
	}
	return filepath.Join(b.Context, b.Dockerfile)
}

// sourcePaths returns the paths that a build reads.
func sourcePaths(b *compose.Build) []string {
	return append(slices.Sorted(maps.Values(b.AdditionalContexts)), b.Context, dockerfile(b))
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

// builders returns the services that can be built, sorted. They include those without containers.
func (p *preparation) builders() []string {
	return filter(slices.Sorted(maps.Keys(p.config.Services)), p.isBuildable)
}

// usedBuilders returns the services that build the image of a container, a hook or a mount.
func (p *preparation) usedBuilders() []string {
	var used []string
	for name := range p.services() {
		used = append(append(used, p.reference(name)), p.extraReferences(name)...)
	}
	return filter(p.builders(), func(name string) bool { return slices.Contains(used, p.reference(name)) })
}

// recipe returns the Dockerfile of a service, or "" if it is not from the commit.
func (p *preparation) recipe(service string) string {
	b := p.config.Services[service].Build
	text := b.DockerfileInline

	if name, ok := below(p.dir().Path, dockerfile(b)); ok && text == "" {
		content, _ := os.ReadFile(filepath.Join(p.workDir(), name))
		text = string(content)
	}
	return continuation.ReplaceAllString(text, " ")
}

// namedImages returns the words of a build that may be references.
func (p *preparation) namedImages(service string) []string {
	b := p.config.Services[service].Build

	lines := baseLine.FindAllString(p.recipe(service), -1)
	lines = slices.AppendSeq(lines, maps.Values(b.Args))
	lines = slices.AppendSeq(lines, maps.Values(b.AdditionalContexts))
	return imageWord.FindAllString(strings.NewReplacer("docker-image://", "", ":-", " ").Replace(strings.Join(lines, "\n")), -1)
}

// tagsOf returns the names that a build gives its image.
func (p *preparation) tagsOf(service string) []string {
	return append([]string{p.reference(service)}, p.config.Services[service].Build.Tags...)
}

// bases returns the other services whose images a build names. Registries and tags do not count, because they are often variables.
func (p *preparation) bases(service string) []string {
	contexts := slices.Collect(maps.Values(p.config.Services[service].Build.AdditionalContexts))

	isNamed := map[string]bool{}
	for _, word := range p.namedImages(service) {
		isNamed[path.Base(repositoryOf(word))] = true
	}

	return filter(p.builders(), func(other string) bool {
		hasName := slices.ContainsFunc(p.tagsOf(other), func(tag string) bool { return isNamed[path.Base(repositoryOf(tag))] })
		return other != service && (hasName || slices.Contains(contexts, "service:"+other))
	})
}

// hasLocalBase reports whether a build has the exact name of an image that the project builds.
func (p *preparation) hasLocalBase(service string) bool {
	words := p.namedImages(service)

	return slices.ContainsFunc(p.bases(service), func(base string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return shortReference(word) == shortReference(p.reference(base)) })
	})
}

// hasUnknownBase reports whether any image of the project may be a base of a build.
func (p *preparation) hasUnknownBase(service string) bool {
	recipe := p.recipe(service)
	return recipe == "" || computedBase.MatchString(recipe)
}

// buildOrder returns the services to build, each after its bases. Of several with the same image, it has only the last by name.
func (p *preparation) buildOrder() []string {
	used := p.usedBuilders()
	known := filter(used, func(name string) bool { return !p.hasUnknownBase(name) })
	declared := filter(p.withDependencies(used...), p.isBuildable)
	all := inOrder(slices.Concat(known, declared, used), p.bases)

	return filter(all, func(name string) bool {
		return !slices.ContainsFunc(all, func(other string) bool { return other > name && p.reference(other) == p.reference(name) })
	})
}

// buildKeys returns the key of a service's image in Plan.Images, followed by those that release 0.4.0 may have given it.
func (p *preparation) buildKeys(service string) []string {
	sources := p.sourcesOf(service, p.target.Files, func(name string) ([]byte, error) {
		return os.ReadFile(filepath.Join(p.workDir(), name))
	})
	keys := []string{service + builtFrom + sources}

	commits := []files.List{p.target.Files}
	if last := p.state.Plan; last != nil && p.sourcesOf(service, last.Target.Files, p.dir().ReadFile) == sources {
		commits = append(commits, last.Target.Files)
	}

	for _, commit := range commits {
		for _, text := range []printer{p.config.Text, p.config.TextOfV2} {
			keys = append(keys, service+builtFrom+p.sumOfBuilds(inOrder(p.usedBuilders(), p.bases), commit, text))
		}
	}
	return keys
}

// sourcesOf returns a digest of what a build and its bases read in a commit. With `build: .`, that includes the compose files.
// Their comments do not count, because a build without its cache would give another image.
func (p *preparation) sourcesOf(service string, commit files.List, read func(name string) ([]byte, error)) string {
	commit = maps.Clone(commit)
	for _, name := range p.inputs.Files {
		if content, err := read(name); err == nil {
			commit[name] = files.Entry{ID: digest(compose.WithoutComments(content))}
		}
	}

	services := inOrder([]string{service}, p.bases)
	if slices.ContainsFunc(services, p.hasUnknownBase) {
		services = inOrder(append(services, p.usedBuilders()...), p.bases)
	}

	parts := []string{p.sumOfBuilds(services, commit, p.config.Meaning)}
	for _, name := range services {
		parts = append(parts, p.contentIn(commit, dockerfile(p.config.Services[name].Build)+".dockerignore"))
	}
	return digest(parts)
}

func (p *preparation) sumOfBuilds(services []string, commit files.List, text printer) string {
	var parts []string
	for _, name := range slices.Sorted(slices.Values(services)) {
		s := p.config.Services[name]

		parts = append(parts, name, s.Platform, text("services", name, "build"))
		for _, path := range sourcePaths(s.Build) {
			parts = append(parts, p.contentIn(commit, path))
		}
	}
	return digest(parts)
}

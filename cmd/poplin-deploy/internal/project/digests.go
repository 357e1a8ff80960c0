package project

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/schema/lists"
)

// A digest names a version of a service, a network or a volume. It covers the text that compose prints, and that text differs
// between versions of compose. So a definition keeps its first digest for as long as it means the same. The known differences
// are left out of compose.Config.Meaning. For all others, today's compose prints the last preparation again.

// printer returns the text of a part of the configuration, as compose.Config.Text does.
type printer func(keys ...string) string

// formula computes a digest from such texts.
type formula func(printer) string

// identify returns the digest of a definition: the one that the host knows it by, or else a new one.
func (p *preparation) identify(sum formula, otherCandidates ...string) string {
	known := p.knownDigests()
	found := lists.Filter(append(p.candidates(sum), otherCandidates...), func(d string) bool { return d != "" && slices.Contains(known, d) })
	d := cmp.Or(cmp.Or(found...), sum(p.config.Text))

	p.history.Digests[sum(p.config.Meaning)] = d
	return d
}

// candidates returns the digests that a definition may have got earlier.
func (p *preparation) candidates(sum formula) []string {
	return []string{
		p.history.Digests[sum(p.config.Meaning)],
		p.history.Digests[sum(func(keys ...string) string { return p.oldest(keys).Meaning(keys...) })],

		// Release 0.4.0 has kept no history.
		sum(func(keys ...string) string { return p.oldest(keys).Text(keys...) }),
		sum(p.config.Text),
		sum(p.config.TextOfV2),
	}
}

// oldest returns the configuration of the last preparation if a part has not changed since, and else the new one.
func (p *preparation) oldest(keys []string) *compose.Config {
	for _, c := range []*compose.Config{p.former, p.reprinted} {
		if c != nil && c.Meaning(keys...) == p.config.Meaning(keys...) {
			return p.former
		}
	}
	return p.config
}

// knownDigests returns the digests of the containers, the completed jobs, the networks and volumes, and the last turn.
func (p *preparation) knownDigests() []string {
	known := slices.Concat(slices.Collect(maps.Values(p.state.Completed))...)
	known = slices.AppendSeq(known, maps.Values(p.state.Definitions))

	for _, c := range p.own() {
		known = append(known, c.Config.Labels[digestLabel])
	}
	if p.state.Plan != nil {
		known = append(known, p.state.Plan.digests()...)
	}
	return known
}

func (plan *Plan) digests() []string {
	all := slices.Collect(maps.Values(plan.Definitions))
	for _, s := range plan.Services {
		all = append(all, s.Digest)
	}
	return all
}

// resolved returns the configuration of the last preparation.
func (p *Project) resolved() (*compose.Config, error) {
	text, err := os.ReadFile(p.path(resolvedFile))
	if err != nil {
		return nil, err
	}
	return compose.Parse(string(text), "", "")
}

// readFormer loads the last preparation as its digests saw it, and has compose print it again. If compose no longer accepts
// that file, the commit may be the correction, so that is no error.
func (p *preparation) readFormer(ctx context.Context) error {
	if p.former, _ = p.resolved(); p.former == nil {
		return nil
	}
	for name := range p.former.Services {
		p.former.Unset(name, "labels", digestLabel)
		p.former.Unset(name, "healthcheck", "start_period")
		p.former.Unset(name, "healthcheck", "start_interval")
	}

	dir := p.path(workTree)
	if err := os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(p.former.Text()), 0o600); err != nil {
		return err
	}

	out, _ := p.run(ctx, dir, "compose", "--project-name", p.name, "--env-file", p.path(dotEnvFile), "--file", "compose.yaml", "config")
	if p.reprinted, _ = compose.Parse(out.Stdout, "", ""); p.reprinted != nil {
		for name := range p.reprinted.Services {
			p.reprinted.Delete(name, "depends_on") // compose derives it from links and namespaces
		}
	}
	return ctx.Err()
}

// identifyService returns the Service.Digest, and fixes the service's images. earlier has the digests of its dependencies.
func (p *preparation) identifyService(s Service, own image, extras []image, earlier map[string]string) string {
	sum := func(text printer) string { return p.serviceDigest(s, earlier, text, p.valueOf) }

	// The digests of release 0.4.0 lack the images of hooks and mounts.
	var older []string
	if len(extras) > 0 && !p.request.Pull && !slices.ContainsFunc(extras, func(i image) bool { return i.isNewBuild }) {
		taken := slices.Collect(maps.Values(p.history.Digests))
		older = lists.Filter(p.candidates(sum), func(d string) bool { return !slices.Contains(taken, d) })
	}

	for index, i := range extras {
		p.config.SetExtraImage(s.Name, index, p.tag(p.original(i)))
	}

	var d string
	if p.state.Salt == "" {
		d = p.identify(sum, older...)
	} else {
		// A service keeps the digest that it had before the project decrypted files.
		d = p.identify(p.saltedFormula(s, earlier), append(older, p.candidates(sum)...)...)
	}

	p.config.Set(s.Name, own.ID, "image")
	for index, i := range extras {
		p.config.SetExtraImage(s.Name, index, p.tag(i.ID))
	}
	return d
}

// serviceDigest is the formula of a service.
func (p *preparation) serviceDigest(service Service, earlier map[string]string, text printer, valueOf func(compose.File) string) string {
	s := p.config.Services[service.Name]
	parts := []string{text("services", service.Name), strconv.FormatBool(service.Pod)}

	for _, key := range slices.Sorted(maps.Keys(s.Networks)) {
		parts = append(parts, p.config.Networks[key].Name)
	}
	for _, m := range s.Volumes {
		parts = append(parts, p.config.Volumes[m.Source].Name)
	}
	for _, path := range p.mountedPaths(s) {
		parts = append(parts, p.contentIn(p.target.Files, path))
	}

	for _, secret := range s.Secrets {
		parts = append(parts, text("secrets", secret.Source), valueOf(p.config.Secrets[secret.Source]))
	}
	for _, config := range s.Configs {
		parts = append(parts, text("configs", config.Source), valueOf(p.config.Configs[config.Source]))
	}

	if service.Kind != Server {
		storage, _ := p.resultsOf(service.Name)
		parts = append(parts, storage...)
	}

	for _, name := range slices.Sorted(maps.Keys(s.DependsOn)) {
		// A new container can have another address, and servers such as nginx look names up only when they start.
		knowsAddress := (service.Kind == Server || service.Pod) && !p.isJob(name) && len(p.config.Services[name].Networks) > 0

		if service.Kind != Job && (knowsAddress || s.DependsOn[name].Restart || name == service.NetworkOf || len(s.VolumesFrom) > 0) {
			parts = append(parts, earlier[name])
		}
	}
	return digest(parts)
}

// saltedFormula is that of a service once the project has decrypted files.
func (p *preparation) saltedFormula(s Service, earlier map[string]string) formula {
	return func(text printer) string {
		return digest(p.state.Salt + p.serviceDigest(s, earlier, text, p.exactValueOf))
	}
}

// valueOf returns a digest of what the host contributes to a secret or a config.
func (p *preparation) valueOf(f compose.File) string {
	var content []byte

	switch name, isInside := below(p.dir().Path, f.File); {
	case f.Environment != "":
		content = p.dotEnv()
	case !isInside:
		content, _ = os.ReadFile(f.File)
	case !p.isCommitted(name):
		content, _ = p.dir().ReadFile(name)
	}
	return digest(content)
}

// exactValueOf is like valueOf, but leaves out the other variables of .env. Release 0.4.0 has stored digests with them.
func (p *preparation) exactValueOf(f compose.File) string {
	if value, isWhole := p.inputs.Value(f.Environment); isWhole {
		return digest(value)
	}
	return p.valueOf(f)
}

// contentIn returns a digest of the files of a commit and the env files at a path of the host.
func (p *preparation) contentIn(commit files.List, path string) string {
	envFiles := maps.Clone(p.hostFiles)
	maps.DeleteFunc(envFiles, func(name string, _ []byte) bool {
		_, ok := below(path, filepath.Join(p.dir().Path, name))
		return !ok
	})

	return digest(p.filesAt(commit, path)) + digest(envFiles)
}

// committedBelow returns the committed files that are at a path of the project's directory, or to which it links.
func (p *preparation) committedBelow(path string) files.List { return p.filesAt(p.target.Files, path) }

func (p *preparation) filesAt(commit files.List, path string) files.List {
	dir, ok := below(p.dir().Path, path)
	if !ok {
		return nil
	}

	root, _ := filepath.EvalSymlinks(p.workDir())
	if resolved, err := filepath.EvalSymlinks(filepath.Join(root, dir)); err == nil {
		if target, ok := below(root, resolved); ok {
			dir = target
		}
	} else if target, _ := deploy.Resolve(linksIn(root), dir); commit[target].IsPrivate() { // the work directory lacks it
		dir = target
	}

	return filesBelow(commit, dir)
}

// linksIn is a directory as deploy.Links.
type linksIn string

// Target implements deploy.Links.
func (dir linksIn) Target(name string) (string, error) {
	target, _ := os.Readlink(filepath.Join(string(dir), name)) // then it is no link
	return target, nil
}

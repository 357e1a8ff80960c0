package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// preparation is one attempt to make a Plan.
type preparation struct {
	*Project
	target  *Target
	spec    deploy.Project
	request Request

	composeFiles []string
	preview      files.Preview
	inputs       *compose.Inputs
	hostFiles    map[string][]byte // the env files and secrets that the host has, by their paths in the project
	config       *compose.Config
	// former is the configuration of the last preparation, and reprinted is how today's compose prints it. Both may be nil.
	former, reprinted *compose.Config

	// These are all that Docker has.
	existing          []docker.Container
	networks, volumes []docker.Resource

	builds        buildGraph
	staleNetworks []string
	warnings      []deploy.Error
}

// Prepare checks a target, and gets its images. It changes no container. copyTo copies the target's files into a new directory.
func (p *Project) Prepare(ctx context.Context, t *Target, r Request, copyTo func(dir string) error) (*Plan, error) {
	prep, err := p.read(ctx, t, r, copyTo)
	if err != nil {
		return nil, err
	}

	err = runSteps(
		func() error { return prep.perform(ctx, checking, nil, prep.readFormer) },
		prep.findBuilds,
		prep.addSecretFiles,
		prep.addDependencies,
		prep.checkServices,
		prep.checkSources,
		prep.checkProxyOnly,
		prep.checkAdoptedData,
		prep.checkMovedData,
		prep.checkResources,
		prep.checkNetworks,
		prep.checkEncryptedMounts,
		prep.checkPlainFiles,
		prep.checkPaths,
		prep.checkDeletedFiles,
		prep.checkContainerNames,
		prep.checkPorts,
		prep.checkDNSNames,
		prep.warnOfSurprises,
		prep.warnOfLeftFiles,
		func() error { return prep.perform(ctx, checking, nil, prep.warnOfInactiveBases) },
	)
	if err != nil {
		return nil, err
	}

	plan, err := prep.plan(ctx)
	if err != nil {
		return nil, err
	}

	// The history comes first, because its digests may rest on the former resolved file.
	if err := prep.saveResult(plan); err != nil {
		return nil, err
	}

	return plan, cmp.Or(
		jsonfile.Replace(p.path(secretsFile), p.secrets),
		durable.Replace(p.path(dotEnvFile), prep.dotEnv()),
		durable.Replace(p.path(resolvedFile), []byte(prep.config.Text())),
		os.RemoveAll(p.path(workTree)),
	)
}

// read begins a preparation, and returns when compose has resolved the project.
func (p *Project) read(ctx context.Context, t *Target, r Request, copyTo func(dir string) error) (*preparation, error) {
	prep := &preparation{Project: p, target: t.asCommitted(), spec: t.Project, request: r, hostFiles: map[string][]byte{}}

	return prep, runSteps(
		prep.recallLastTurn,
		prep.findComposeFiles,
		func() error { return prep.copyCommit(copyTo) },
		prep.decrypt,
		func() error { return prep.observe(ctx) },
		prep.claim,
		prep.undoFailedEdits,
		prep.takeOverFiles,
		prep.checkHostFiles,
		prep.addEnvFiles,
		prep.checkDelivery,
		prep.checkChosenFiles,
		prep.checkNamesakes,
		func() error { return prep.perform(ctx, checking, nil, prep.resolve) },
	)
}

func runSteps(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (p *preparation) isCommitted(name string) bool {
	_, ok := p.target.Files[name]
	return ok
}

func (p *preparation) findComposeFiles() error {
	p.composeFiles = p.spec.Files
	if len(p.composeFiles) == 0 {
		p.composeFiles = deploy.DefaultFiles(p.isCommitted)
	}

	if len(p.composeFiles) == 0 {
		return deploy.Error{What: p.spec.Path + " has no compose.yaml", Remedy: "commit one, or name the compose files in spec.files"}
	}
	return nil
}

// base returns the directory of the project to which compose's paths are relative.
func (p *preparation) base() string { return filepath.Dir(p.composeFiles[0]) }

func (p *Project) sourceDir(t *Target) string {
	return filepath.Join(p.path(sourcesDir), digest(t.asCommitted().Files))
}

// copyCommit fills the work directory. It keeps another copy, because sync may have moved on before the turn.
func (p *preparation) copyCommit(copyTo func(dir string) error) error {
	source := p.sourceDir(p.target)
	if !durable.Exists(source) {
		if err := cmp.Or(os.RemoveAll(p.path(sourcesDir)), os.MkdirAll(p.path(sourcesDir), 0o700)); err != nil {
			return err
		}
		if err := copyTo(source + ".new"); err != nil {
			return err
		}
		if err := os.Rename(source+".new", source); err != nil {
			return err
		}
	}

	if err := cmp.Or(os.RemoveAll(p.path(workTree)), os.CopyFS(p.workDir(), os.DirFS(source))); err != nil {
		return err
	}

	for _, name := range p.composeFiles {
		if !durable.Exists(filepath.Join(p.workDir(), name)) {
			return deploy.Error{What: p.spec.Path + " has no file " + name, Remedy: "commit it, or correct spec.files"}
		}
	}
	return nil
}

func (p *preparation) observe(ctx context.Context) (err error) {
	if p.existing, err = p.host.Docker.Containers(ctx, ""); err != nil {
		return deploy.Error{What: err.Error(), Remedy: "install and start Docker"}
	}
	if p.networks, err = p.host.Docker.Networks(ctx); err != nil {
		return err
	}

	p.volumes, err = p.host.Docker.Volumes(ctx)
	return err
}

// own returns the containers that have the project's name.
func (p *preparation) own() []docker.Container {
	return lists.Filter(p.existing, func(c docker.Container) bool { return c.Project() == p.name })
}

// addEnvFiles copies the decrypted env files and those of the host into the work directory. No other file of the host gets there,
// because containers may have written it.
func (p *preparation) addEnvFiles() (err error) {
	if p.preview, err = p.dirFor(p.target).Check(p.target.Files, p.composeFiles); err != nil {
		return err
	}

	p.secrets = nil
	if err := p.addHostFile(filepath.Join(p.base(), ".env"), p.preview.Kept); err != nil {
		return err
	}

	p.inputs = compose.FindInputs(os.DirFS(p.workDir()), p.composeFiles, p.dotEnv())
	for _, name := range p.inputs.EnvFiles {
		if err := p.addHostFile(name, p.preview.Kept); err != nil {
			return err
		}
	}

	_, err = p.dirFor(p.target).Check(p.target.Files, p.inputs.Files)
	return err
}

// addHostFile copies a file if the host has its own version, or has decrypted it.
func (p *preparation) addHostFile(name string, kept []string) error {
	if target, err := os.Readlink(filepath.Join(p.workDir(), name)); err == nil { // a committed link
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(name), target)
		}
		name = target
	}

	if filepath.IsAbs(name) {
		content, _ := os.ReadFile(name) // compose reads it from there, and reports the errors
		p.secrets.Add(content)
		return nil
	}
	if p.target.Files[name].IsPrivate() && !slices.Contains(kept, name) {
		content, err := p.decrypted(name)
		if err != nil {
			return err
		}
		return p.addToWork(name, content)
	}
	if !filepath.IsLocal(name) || slices.Contains(p.preview.Deleted, name) || (p.isCommitted(name) && !slices.Contains(kept, name)) {
		return nil
	}

	content, err := p.dir().ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	p.hostFiles[name] = content
	return p.addToWork(name, content)
}

// addToWork writes a file into the work directory, and treats its values as secrets.
func (p *preparation) addToWork(name string, content []byte) error {
	p.secrets.Add(content)

	work, err := os.OpenRoot(p.workDir())
	if err != nil {
		return err
	}
	defer work.Close()

	return cmp.Or(work.MkdirAll(filepath.Dir(name), 0o755), work.WriteFile(name, content, 0o644))
}

// dotEnv returns the content of the project's .env, if it has one.
func (p *preparation) dotEnv() []byte {
	content, _ := os.ReadFile(filepath.Join(p.workDir(), p.base(), ".env"))
	return content
}

// addSecretFiles copies the files of secrets that builds need.
func (p *preparation) addSecretFiles() error {
	built := p.buildOrder()
	for name, s := range p.config.Services {
		if s.Build == nil || (s.Replicas() == 0 && !slices.Contains(built, name)) {
			continue
		}

		for _, secret := range s.Build.Secrets {
			if name, ok := below(p.dir().Path, p.config.Secrets[secret.Source].File); ok {
				if err := p.addHostFile(name, nil); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// compose runs compose in the work directory. It names all files, so that COMPOSE_FILE has no effect.
func (p *preparation) compose(ctx context.Context, args ...string) (docker.Output, error) {
	options := []string{"compose", "--project-name", p.name}
	for _, file := range p.composeFiles {
		options = append(options, "--file", filepath.Join(p.workDir(), file))
	}
	for _, profile := range p.spec.Profiles {
		options = append(options, "--profile", profile)
	}

	return p.run(ctx, filepath.Join(p.workDir(), p.base()), append(options, args...)...)
}

const commonParent = "set spec.path to a common parent and spec.files to the compose file, or use an absolute path"

// resolve has compose read the project.
func (p *preparation) resolve(ctx context.Context) error {
	out, err := p.compose(ctx, "config")
	dotEnv := filepath.Join(p.dir().Path, p.base(), ".env")
	apply := ", and run " + deploy.Command(deploy.Apply, p.spec.Name)

	// These say where a value belongs.
	toDotEnv := "to " + dotEnv + apply
	inEnvFiles := "in " + p.dir().Path + apply
	if edit := p.editCommand(filepath.Join(p.base(), ".env")); edit != "" {
		toDotEnv = "with " + edit + ", and push"
	}
	if slices.ContainsFunc(p.inputs.EnvFiles, func(name string) bool { return p.editCommand(name) != "" }) {
		inEnvFiles = "with `sops edit` in " + p.spec.Path + ", and push"
	}

	switch unset, inEnvFile := p.inputs.Unset(out.Stderr); {
	case len(unset) > 0:
		return deploy.Error{
			What:   "the compose file needs a value for " + strings.Join(unset, ", "),
			Remedy: fmt.Sprintf("add %s=VALUE %s; or commit a default", unset[0], toDotEnv),
		}
	case inEnvFile:
		return deploy.Error{
			What:   "an env file refers to a variable that is not set, so compose would drop that part of a value",
			Remedy: "put values with a dollar sign into single quotes " + inEnvFiles,
		}
	case err != nil && p.docker(ctx, "compose", "version") != nil:
		return deploy.Error{What: "`docker compose` does not run", Remedy: "install Compose 2 or later as a plugin of Docker"}
	case err != nil && strings.Contains(strings.ToLower(err.Error()), "additional propert"):
		return deploy.Error{
			What:   "compose refuses the project: " + err.Error(),
			Remedy: "commit a correction; or upgrade Compose on the host if the key is new: pre_start needs 5.3",
		}
	case err != nil && strings.Contains(err.Error(), "../"):
		return deploy.Error{What: "compose refuses the project: " + err.Error(), Remedy: commonParent}
	case err != nil:
		return deploy.Error{
			What:   "compose refuses the project: " + err.Error(),
			Remedy: "commit a correction; or correct the env files " + inEnvFiles,
		}
	}

	if p.config, err = compose.Parse(out.Stdout, p.workDir(), p.dir().Path); err != nil {
		return err
	}

	outside := regexp.MustCompile(regexp.QuoteMeta(p.path(workTree)) + `\S*`).FindString(p.config.Text())
	if outside != "" {
		return deploy.Error{What: "the path " + p.withoutPrivatePaths(outside) + " leaves " + p.spec.Path, Remedy: commonParent}
	}
	return nil
}

// services yields the services that have containers, sorted, so that all hosts report the same error first.
func (p *preparation) services() iter.Seq2[string, compose.Service] {
	return func(yield func(string, compose.Service) bool) {
		for _, name := range slices.Sorted(maps.Keys(p.config.Services)) {
			if s := p.config.Services[name]; s.Replicas() > 0 && !yield(name, s) {
				return
			}
		}
	}
}

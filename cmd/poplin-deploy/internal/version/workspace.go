package version

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/overlay/durable"
)

// Workspace is the private directory in which compose reads a commit. Its methods fill in the Files.
// They are called in this order: Copy, Decrypt, AddEnvFiles, Resolve, ReadFormer and Complete.
type Workspace struct {
	*Files
	Run docker.RunFunc
	// Secrets gets the values of all env files and secrets, so that messages can hide them.
	Secrets *compose.Secrets
}

// Copy fills the work directory. copyTo copies the committed files into a new directory.
// Copy keeps another copy, because sync may have moved on before the turn.
func (w *Workspace) Copy(copyTo func(dir string) error) error {
	if err := w.findComposeFiles(); err != nil {
		return err
	}

	source := w.SourceDir(w.Target)
	if !durable.Exists(source) {
		if err := cmp.Or(os.RemoveAll(w.Entry(state.SourcesDir)), os.MkdirAll(w.Entry(state.SourcesDir), 0o700)); err != nil {
			return err
		}
		if err := copyTo(source + ".new"); err != nil {
			return err
		}
		if err := os.Rename(source+".new", source); err != nil {
			return err
		}
	}

	if err := cmp.Or(os.RemoveAll(w.Entry(state.WorkTree)), os.CopyFS(w.WorkDir(), os.DirFS(source))); err != nil {
		return err
	}

	for _, name := range w.ComposeFiles {
		if !durable.Exists(filepath.Join(w.WorkDir(), name)) {
			return deploy.Error{What: w.Spec().Path + " has no file " + name, Remedy: "commit it, or correct spec.files"}
		}
	}
	return nil
}

func (w *Workspace) findComposeFiles() error {
	w.ComposeFiles = w.Spec().Files
	if len(w.ComposeFiles) == 0 {
		w.ComposeFiles = deploy.DefaultFiles(w.IsCommitted)
	}

	if len(w.ComposeFiles) == 0 {
		return deploy.Error{What: w.Spec().Path + " has no compose.yaml", Remedy: "commit one, or name the compose files in spec.files"}
	}
	return nil
}

// AddEnvFiles copies the decrypted env files and those of the host into the work directory. No other file of the host gets there,
// because containers may have written it. home is the project's directory as the turn would update it.
func (w *Workspace) AddEnvFiles(home files.Dir) (err error) {
	if w.Preview, err = home.Check(w.Target.Files, w.ComposeFiles); err != nil {
		return err
	}

	w.HostFiles = map[string][]byte{}
	*w.Secrets = nil
	if err := w.addHostFile(filepath.Join(w.Base(), ".env"), w.Preview.Kept); err != nil {
		return err
	}

	w.Inputs = compose.FindInputs(os.DirFS(w.WorkDir()), w.ComposeFiles, w.DotEnv())
	for _, name := range w.Inputs.EnvFiles {
		if err := w.addHostFile(name, w.Preview.Kept); err != nil {
			return err
		}
	}

	_, err = home.Check(w.Target.Files, w.Inputs.Files)
	return err
}

// addHostFile copies a file if the host has its own version, or has decrypted it.
func (w *Workspace) addHostFile(name string, kept []string) error {
	name = w.FollowLink(name)
	if filepath.IsAbs(name) {
		content, _ := os.ReadFile(name) // compose reads it from there, and reports the errors
		w.Secrets.Add(content)
		return nil
	}
	if w.Target.Files[name].IsPrivate() && !slices.Contains(kept, name) {
		content, err := w.Decrypted(name)
		if err != nil {
			return err
		}
		return w.addToWork(name, content)
	}
	if !filepath.IsLocal(name) || slices.Contains(w.Preview.Deleted, name) || (w.IsCommitted(name) && !slices.Contains(kept, name)) {
		return nil
	}

	content, err := w.Dir().ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	w.HostFiles[name] = content
	return w.addToWork(name, content)
}

// addToWork writes a file into the work directory, and treats its values as secrets.
func (w *Workspace) addToWork(name string, content []byte) error {
	w.Secrets.Add(content)

	work, err := os.OpenRoot(w.WorkDir())
	if err != nil {
		return err
	}
	defer work.Close()

	return cmp.Or(work.MkdirAll(filepath.Dir(name), 0o755), work.WriteFile(name, content, 0o644))
}

// Compose runs compose in the work directory. It names all files, so that COMPOSE_FILE has no effect.
func (w *Workspace) Compose(ctx context.Context, args ...string) (docker.Output, error) {
	options := []string{"compose", "--project-name", w.Name}
	for _, file := range w.ComposeFiles {
		options = append(options, "--file", filepath.Join(w.WorkDir(), file))
	}
	for _, profile := range w.Spec().Profiles {
		options = append(options, "--profile", profile)
	}

	return w.Run(ctx, filepath.Join(w.WorkDir(), w.Base()), append(options, args...)...)
}

const commonParent = "set spec.path to a common parent and spec.files to the compose file, or use an absolute path"

// Resolve has compose read the project.
func (w *Workspace) Resolve(ctx context.Context) (*Version, error) {
	out, err := w.Compose(ctx, "config")
	if err := w.refusalOf(ctx, out.Stderr, err); err != nil {
		return nil, err
	}

	config, err := compose.Parse(out.Stdout, w.WorkDir(), w.Home)
	if err != nil {
		return nil, err
	}

	outside := regexp.MustCompile(regexp.QuoteMeta(w.Entry(state.WorkTree)) + `\S*`).FindString(config.Text())
	if outside != "" {
		return nil, deploy.Error{What: "the path " + w.WithoutPrivatePaths(outside) + " leaves " + w.Spec().Path, Remedy: commonParent}
	}
	return &Version{Files: w.Files, Config: config}, nil
}

// refusalOf returns the refusal for the warnings and the error of `docker compose config`, or nil.
func (w *Workspace) refusalOf(ctx context.Context, stderr string, err error) error {
	dotEnv := filepath.Join(w.Home, w.Base(), ".env")
	apply := ", and run " + deploy.Command(deploy.Apply, w.Spec().Name)

	// These say where a value belongs.
	toDotEnv := "to " + dotEnv + apply
	inEnvFiles := "in " + w.Home + apply
	if edit := w.EditCommand(filepath.Join(w.Base(), ".env")); edit != "" {
		toDotEnv = "with " + edit + ", and push"
	}
	if slices.ContainsFunc(w.Inputs.EnvFiles, func(name string) bool { return w.EditCommand(name) != "" }) {
		inEnvFiles = "with `sops edit` in " + w.Spec().Path + ", and push"
	}

	switch unset, inEnvFile := w.Inputs.Unset(stderr); {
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
	case err != nil && !w.hasCompose(ctx):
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
	return nil
}

func (w *Workspace) hasCompose(ctx context.Context) bool {
	_, err := w.Run(ctx, "/", "compose", "version")
	return err == nil
}

// Complete adds what compose does not print of a version: its builds with the secrets that they need, and further dependencies.
func (w *Workspace) Complete(v *Version) error {
	v.findBuilds()
	if err := w.addSecretFiles(v); err != nil {
		return err
	}

	v.addDependencies()
	return nil
}

// addSecretFiles copies the files of secrets that builds need.
func (w *Workspace) addSecretFiles(v *Version) error {
	built := v.BuildOrder()
	for name, s := range v.Config.Services {
		if s.Build == nil || (s.Replicas() == 0 && !slices.Contains(built, name)) {
			continue
		}

		for _, secret := range s.Build.Secrets {
			if name, ok := files.Below(w.Home, v.Config.Secrets[secret.Source].File); ok {
				if err := w.addHostFile(name, nil); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Former is the configuration of the last preparation. Both fields may be nil.
type Former struct {
	// Config is as its digests saw it, and Reprinted is how today's compose prints it.
	Config, Reprinted *compose.Config
}

// ReadFormer loads the last preparation as its digests saw it, and has compose print it again. If compose no longer accepts
// that file, the commit may be the correction, so that is no error.
func (w *Workspace) ReadFormer(ctx context.Context) (former Former, err error) {
	if former.Config, _ = w.Resolved(); former.Config == nil {
		return former, nil
	}
	for name := range former.Config.Services {
		former.Config.Unset(name, "labels", deploy.DigestLabel)
		former.Config.Unset(name, "healthcheck", "start_period")
		former.Config.Unset(name, "healthcheck", "start_interval")
	}

	dir := w.Entry(state.WorkTree)
	if err := os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(former.Config.Text()), 0o600); err != nil {
		return former, err
	}

	out, _ := w.Run(ctx, dir, "compose", "--project-name", w.Name,
		"--env-file", w.Entry(state.DotEnvFile), "--file", "compose.yaml", "config")
	if former.Reprinted, _ = compose.Parse(out.Stdout, "", ""); former.Reprinted != nil {
		for name := range former.Reprinted.Services {
			former.Reprinted.Delete(name, "depends_on") // compose derives it from links and namespaces
		}
	}
	return former, ctx.Err()
}

package project

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

var (
	// fileName matches the names that hardly any directory has.
	fileName = regexp.MustCompile(`\.(ya?ml|json|toml|ini|cfg|cnf|conf|env|xml|properties|pem|crt|key|php|py|sh|sql|txt)$|/[A-Z]\w+file$`)

	timedPullPolicy = regexp.MustCompile(`^(daily|weekly|refresh|every_.*)$`)
)

func (p *preparation) warn(what, remedy string) {
	p.warnings = append(p.warnings, Explain(deploy.Error{What: what, Remedy: remedy}))
}

// warnOfSurprises names what the turn does unlike `docker compose up` in a clone.
func (p *preparation) warnOfSurprises() error {
	if p.state.Plan != nil && len(p.preview.Missing) > 0 {
		p.warn("the deployment restores what was deleted on this host: "+p.someFiles(p.preview.Missing),
			"to remove a file for good, delete it in git. Otherwise "+p.applyAgain()+" to end this warning")
	}

	if p.config.Text("jobs") != "" {
		p.warn("the deployer does not run the section `jobs` of the compose file", "make each job a service, and name it in spec.jobs")
	}

	for name, s := range p.services() {
		if timedPullPolicy.MatchString(s.PullPolicy) {
			p.warn(fmt.Sprintf("service %s keeps its image despite `pull_policy: %s`", name, s.PullPolicy),
				"remove that line, and "+p.applyWith("--pull")+" from a timer")
		}
	}
	return nil
}

// warnOfInactiveBases names the bases that a person has built on the host from a service in an inactive profile. The deployer
// does not build such a service, because its profile may be meant only for development.
func (p *preparation) warnOfInactiveBases(ctx context.Context) error {
	if len(p.builds) == 0 {
		return nil
	}

	out, _ := p.compose(ctx, "--profile=*", "config") // other profiles may lack their env files
	all, err := compose.Parse(out.Stdout, "", "")
	if err != nil {
		return ctx.Err()
	}

	isBase := map[string]bool{}
	for _, name := range p.buildOrder() {
		words, _ := p.namedImages(p.config.Services[name].Build)
		for _, word := range words {
			isBase[shortReference(word)] = true
		}
	}

	for _, name := range slices.Sorted(maps.Keys(all.Services)) {
		reference := cmp.Or(all.Services[name].Image, p.name+"-"+name)
		if _, isActive := p.config.Services[name]; isActive || all.Services[name].Build == nil || !isBase[shortReference(reference)] {
			continue
		}

		if _, err := p.host.Docker.Image(ctx, reference); err == nil {
			p.warn(fmt.Sprintf("builds use the host's copy of %s, which no commit updates: service %s is inactive", reference, name),
				"give that service `scale: 0` in place of its `profiles`")
		}
	}
	return nil
}

func (p *Project) someFiles(names []string) string {
	first := filepath.Join(p.dir().Path, names[0])
	return text.JoinFirst(append([]string{first}, names[1:]...), 1, "")
}

// currentWarnings returns those of the last preparation, and those that the containers give rise to.
func (p *Project) currentWarnings(containers []docker.Container) []deploy.Error {
	all := append(slices.Clone(p.history.Warnings), p.unappliedFiles())

	if missing := p.watcher.missing; len(missing) > 0 {
		all = append(all, deploy.Error{
			What:   "the next deployment restores what was deleted on this host: " + p.someFiles(missing),
			Remedy: "to remove a file for good, delete it in git",
		})
	}

	for _, s := range p.state.Plan.Services {
		if own := s.among(containers); len(own) > 0 {
			all = append(all, p.missingFile(own[0]), p.closedDirectory(own[0], hasOnlyPlaceholder), p.doubtfulRun(s, own[0]))
			all = append(all, p.unreadableSecret(own[0]))
		}
	}
	return lists.Filter(all, func(e deploy.Error) bool { return e.What != "" })
}

// doubtfulRun warns of a container that counts as ok, but may not be what the commit wants.
func (p *Project) doubtfulRun(s Service, c docker.Container) deploy.Error {
	switch length := c.State.FinishedAt.Sub(c.State.StartedAt).Round(time.Second); {
	case !isOurs(c) && c.Runs() && p.state.Broken == "":
		return deploy.Error{
			What:   "service " + s.Name + " was started by hand, as with `docker compose up`, and may differ from the commit",
			Remedy: p.applyAgain(),
		}
	case s.Kind == Either && p.isCompleted(s) && c.Succeeded() && length >= shortRun:
		return deploy.Error{
			What:   fmt.Sprintf("service %s has exited with code 0 after %s, and counts as a finished job", s.Name, length),
			Remedy: "if it is meant to end, add it to spec.jobs. Otherwise give it `restart: always`",
		}
	}
	return deploy.Error{}
}

// ownMounts returns the mounts of paths in the project's directory.
func (p *Project) ownMounts(c docker.Container) []docker.Mount {
	return lists.Filter(c.Mounts, func(m docker.Mount) bool {
		_, isInside := below(p.dir().Path, m.Source)
		return isInside && m.Type == "bind"
	})
}

// missingFile describes a mounted file in whose place Docker has made a directory.
func (p *Project) missingFile(c docker.Container) deploy.Error {
	for _, m := range p.ownMounts(c) {
		if !fileName.MatchString(m.Source) && !fileName.MatchString(m.Destination) {
			continue
		}

		if names, isDir := firstEntries(m.Source); isDir && len(names) == 0 {
			return deploy.Error{
				What: fmt.Sprintf("service %s has an empty directory at %s, because git has no %s",
					c.Service(), m.Destination, m.Source),
				Remedy: "commit the file, which .gitignore may hide; or put it in place of that directory, " +
					"remove the container, and " + p.applyAgain(),
			}
		}
	}
	return deploy.Error{}
}

// changedFile describes a mounted file that only the host has changed. A failed version may have converted it, but it may also be data.
func (p *Project) changedFile(c docker.Container) deploy.Error {
	for _, name := range p.watcher.Kept {
		path := filepath.Join(p.dir().Path, name)

		for _, m := range p.ownMounts(c) {
			if _, ok := below(m.Source, path); ok {
				return deploy.Error{What: path + " was changed on this host", Remedy: "move it away, and `apply` writes the one from git"}
			}
		}
	}
	return deploy.Error{}
}

// closedDirectory describes a mounted directory to which the user of a container cannot write. In a clone, it would be the author's.
func (p *Project) closedDirectory(c docker.Container, isSuspect func(dir string) bool) deploy.Error {
	if runsAsRoot(c) {
		return deploy.Error{}
	}
	user, _, _ := strings.Cut(c.Config.User, ":")

	for _, m := range lists.Filter(p.ownMounts(c), func(m docker.Mount) bool { return m.RW }) {
		info, err := os.Stat(m.Source)
		if err != nil || !info.IsDir() || info.Mode()&0o022 != 0 || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
			continue
		}

		owner := c.Config.User
		if strings.Trim(owner, "0123456789:") != "" {
			owner = "UID" // the host has other names
		}
		if isSuspect(m.Source) {
			return deploy.Error{
				What: fmt.Sprintf("service %s runs as user %s, who cannot write to %s, which belongs to root",
					c.Service(), user, m.Source),
				Remedy: fmt.Sprintf("if it has to write there, run `chown -R %s %s` on the host; if not, mount it with `:ro`",
					owner, m.Source),
			}
		}
	}
	return deploy.Error{}
}

func runsAsRoot(c docker.Container) bool {
	user, _, _ := strings.Cut(c.Config.User, ":")
	return user == "" || user == "0" || user == "root"
}

// hasOnlyPlaceholder reports whether a directory was committed in order to be filled on the host.
func hasOnlyPlaceholder(dir string) bool {
	names, _ := firstEntries(dir)
	return len(names) == 1 && slices.Contains([]string{".gitkeep", ".keep", ".gitignore", ".placeholder", ".empty"}, names[0])
}

// firstEntries returns up to two names in a directory, which may have millions.
func firstEntries(path string) (names []string, isDir bool) {
	dir, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, false
	}
	defer dir.Close()

	names, _ = dir.Readdirnames(2)
	return names, true
}

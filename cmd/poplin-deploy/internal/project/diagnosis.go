package project

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// diagnosis describes what is wrong with a container of a project that had a turn, and finds likely causes in the project's files.
// It changes nothing. A method that finds nothing returns an empty deploy.Error.
type diagnosis struct {
	paths state.Paths
	state *state.State
	// kept are the committed files that only the host has changed.
	kept []string
}

func (p *Project) diagnose() diagnosis {
	return diagnosis{paths: p.paths(), state: &p.state, kept: p.watcher.Kept}
}

func (d diagnosis) failure(s state.Service, c docker.Container, fault string) deploy.Error {
	e := deploy.Error{
		What:   "service " + s.Name + " " + fault,
		Remedy: d.readLogs(s.Name) + "; then revert the commit, or " + d.state.Plan.ApplyAgain(),
	}

	if s.Kind == state.Job {
		e.What = "job " + s.Name + " " + fault
	}
	if c.Succeeded() && !s.AlwaysRestarts {
		e.Remedy = "if it is meant to end, add it to spec.jobs. Otherwise " + e.Remedy
	}

	cause := cmp.Or(d.missingFile(c), d.closedDirectory(c, hasOnlyPlaceholder), d.changedFile(c), d.closedDirectory(c, durable.Exists))
	if cause.What != "" {
		e.Remedy += ". A possible cause: " + cause.What + "; " + cause.Remedy
	}
	return e
}

func (d diagnosis) lacksContainer(s state.Service) deploy.Error {
	return deploy.Error{What: "service " + s.Name + " has lost a container", Remedy: d.state.Plan.ApplyAgain()}
}

// readLogs returns the remedy that shows the output of a service.
func (d diagnosis) readLogs(service ...string) string {
	return "read " + deploy.Command(deploy.Logs, d.state.Plan.Target.Project.Name, service...)
}

// fileName matches the names that hardly any directory has.
var fileName = regexp.MustCompile(`\.(ya?ml|json|toml|ini|cfg|cnf|conf|env|xml|properties|pem|crt|key|php|py|sh|sql|txt)$|/[A-Z]\w+file$`)

// doubtfulRun warns of a container that counts as ok, but may not be what the commit wants.
func (d diagnosis) doubtfulRun(s state.Service, c docker.Container) deploy.Error {
	switch length := c.State.FinishedAt.Sub(c.State.StartedAt).Round(time.Second); {
	case !c.IsOurs() && c.Runs() && d.state.Broken == "":
		return deploy.Error{
			What:   "service " + s.Name + " was started by hand, as with `docker compose up`, and may differ from the commit",
			Remedy: d.state.Plan.ApplyAgain(),
		}
	case s.Kind == state.Either && d.state.IsCompleted(s) && c.Succeeded() && length >= shortRun:
		return deploy.Error{
			What:   fmt.Sprintf("service %s has exited with code 0 after %s, and counts as a finished job", s.Name, length),
			Remedy: "if it is meant to end, add it to spec.jobs. Otherwise give it `restart: always`",
		}
	}
	return deploy.Error{}
}

// ownMounts returns the mounts of paths in the project's directory.
func (d diagnosis) ownMounts(c docker.Container) []docker.Mount {
	return lists.Filter(c.Mounts, func(m docker.Mount) bool {
		_, isInside := files.Below(d.paths.Home, m.Source)
		return isInside && m.Type == "bind"
	})
}

// missingFile describes a mounted file in whose place Docker has made a directory.
func (d diagnosis) missingFile(c docker.Container) deploy.Error {
	for _, m := range d.ownMounts(c) {
		if !fileName.MatchString(m.Source) && !fileName.MatchString(m.Destination) {
			continue
		}

		if names, isDir := firstEntries(m.Source); isDir && len(names) == 0 {
			return deploy.Error{
				What: fmt.Sprintf("service %s has an empty directory at %s, because git has no %s",
					c.Service(), m.Destination, m.Source),
				Remedy: "commit the file, which .gitignore may hide; or put it in place of that directory, " +
					"remove the container, and " + d.state.Plan.ApplyAgain(),
			}
		}
	}
	return deploy.Error{}
}

// changedFile describes a mounted file that only the host has changed. A failed version may have converted it, but it may also be data.
func (d diagnosis) changedFile(c docker.Container) deploy.Error {
	for _, name := range d.kept {
		path := filepath.Join(d.paths.Home, name)

		for _, m := range d.ownMounts(c) {
			if _, ok := files.Below(m.Source, path); ok {
				return deploy.Error{What: path + " was changed on this host", Remedy: "move it away, and `apply` writes the one from git"}
			}
		}
	}
	return deploy.Error{}
}

// closedDirectory describes a mounted directory to which the user of a container cannot write. In a clone, it would be the author's.
func (d diagnosis) closedDirectory(c docker.Container, isSuspect func(dir string) bool) deploy.Error {
	if runsAsRoot(c) {
		return deploy.Error{}
	}
	user, _, _ := strings.Cut(c.Config.User, ":")

	for _, m := range lists.Filter(d.ownMounts(c), func(m docker.Mount) bool { return m.RW }) {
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

// unreadableSecret describes the decrypted files that a container sees, and that its user cannot read.
func (d diagnosis) unreadableSecret(c docker.Container) deploy.Error {
	if runsAsRoot(c) {
		return deploy.Error{}
	}

	var names []string
	for _, name := range slices.Sorted(maps.Keys(d.state.Plan.Target.Encrypted)) {
		file := filepath.Join(d.paths.Home, sops.PlainName(name))
		isSeen := slices.ContainsFunc(d.ownMounts(c), func(m docker.Mount) bool {
			_, isBelow := files.Below(m.Source, file)
			return isBelow
		})

		if info, err := os.Lstat(file); err == nil && isSeen && isOnlyForRoot(info) {
			names = append(names, sops.PlainName(name))
		}
	}
	if len(names) == 0 {
		return deploy.Error{}
	}

	return deploy.Error{
		What:   fmt.Sprintf("service %s runs as user %s, who cannot read %s", c.Service(), c.Config.User, text.JoinFirst(names, 5, ", ")),
		Remedy: "let no service mount all of " + d.paths.Home + "; or give that user the files with chown on the host",
	}
}

func isOnlyForRoot(info fs.FileInfo) bool {
	return info.Mode()&0o044 == 0 && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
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

// bypassedProxy describes a port that leads past the passwords of a site. A person has made its container without the compose file
// that takes the port back.
func (d diagnosis) bypassedProxy(containers []docker.Container) deploy.Error {
	for _, c := range lists.Filter(containers, func(c docker.Container) bool { return !c.IsOurs() && c.Runs() }) {
		config, err := d.paths.Resolved()
		if err != nil {
			break
		}

		for inner, bindings := range c.NetworkSettings.Ports {
			isProxyOnly := config.Services[c.Service()].Labels[deploy.ProxyOnlyLabel+strings.TrimSuffix(inner, "/tcp")] == "true"

			for _, b := range bindings {
				if address, _ := netip.ParseAddr(b.HostIP); isProxyOnly && !address.IsLoopback() {
					return deploy.Error{
						What: fmt.Sprintf("service %s is open at port %s, past the proxy and without its passwords, "+
							"as after `docker compose up`", c.Service(), b.HostPort),
						Remedy: d.state.Plan.ApplyAgain() + " on the host, which closes the port",
					}
				}
			}
		}
	}
	return deploy.Error{}
}

// unappliedFiles warns of the env files and secrets that were edited since the last preparation.
// digests is state.History.HostFiles.
func (d diagnosis) unappliedFiles(digests map[string]string) deploy.Error {
	edited := lists.Filter(slices.Sorted(maps.Keys(digests)), func(name string) bool {
		return d.paths.DigestOnHost(name) != digests[name]
	})
	if len(edited) == 0 {
		return deploy.Error{}
	}

	return deploy.Error{
		What:   "the containers do not have the last change of " + d.paths.SomeFiles(edited),
		Remedy: d.state.Plan.ApplyAgain(),
	}
}

package checks

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// checkPaths refuses missing files and devices, and mounts that a container may have redirected.
func checkPaths(v *version.Version, own []docker.Container) error {
	for name, s := range v.Services() {
		needed := v.SecretFiles(s)
		for _, device := range s.Devices {
			needed = append(needed, string(device))
		}

		for _, path := range lists.Filter(needed, filepath.IsAbs) {
			if !durable.Exists(path) && len(v.CommittedBelow(path)) == 0 {
				remedy := "add it on the host"
				if file, isInside := files.Below(v.Home, path); isInside && v.Spec().Decrypt {
					remedy = "commit it encrypted, as " + sops.EncryptedName(file) + ", which .gitignore may hide; or " + remedy
				}
				return deploy.Error{What: fmt.Sprintf("service %s needs %s, which does not exist", name, path), Remedy: remedy}
			}
		}

		for _, path := range v.MountedPaths(s) {
			if link := plantedLink(v, own, path); link != "" {
				return deploy.Error{
					What:   fmt.Sprintf("service %s mounts through the link %s, which a container may have made", name, link),
					Remedy: "remove the link, or mount its target by an absolute path",
				}
			}
		}
	}
	return nil
}

// plantedLink returns a link on a path of the project that is not as committed, and in a directory to which a container can write.
// Other links are the owner's, such as one from ./data to another disk.
func plantedLink(v *version.Version, own []docker.Container, path string) string {
	for name, ok := files.Below(v.Home, path); ok && name != "."; name = filepath.Dir(name) {
		link := filepath.Join(v.Home, name)
		target, err := os.Readlink(link)
		committed, _ := os.Readlink(filepath.Join(v.WorkDir(), name))

		if err == nil && target != committed && inventory.CanWrite(own, filepath.Dir(link)) {
			return link
		}
	}
	return ""
}

// checkDeletedFiles refuses a commit that deletes the file of a secret or a config. Its service could not start after the update.
// Of the files that the host has changed, only those and env files stay without a request. That is how passwords leave git.
func checkDeletedFiles(v *version.Version, past state.Past, keep bool, warnings *state.Warnings) error {
	isSecret := map[string]bool{}
	for service, s := range v.Services() {
		for _, path := range v.SecretFiles(s) {
			name, _ := files.Below(v.Home, path)
			isSecret[name] = true

			if slices.Contains(v.Preview.Deleted, name) {
				return deploy.Error{
					What:   fmt.Sprintf("service %s needs %s, which the commit deletes", service, path),
					Remedy: "commit the file again, or give it a new content on the host",
				}
			}
		}
	}

	for _, name := range v.Preview.Released {
		if _, isRead := v.HostFiles[name]; !isRead && !isSecret[name] && !keep {
			what := filepath.Join(v.Home, name) + " was changed on this host, and deleted in git"
			if past.UndoesFailure(v.Target) {
				warnings.Add(what+"; it stays", "delete it unless you need it, and "+past.State.Plan.ApplyAgain())
				continue
			}

			return deploy.Error{
				What:   what,
				Remedy: "delete it; or to keep such files, " + v.ApplyWith("--keep"),
			}
		}
	}
	return nil
}

var timedPullPolicy = regexp.MustCompile(`^(daily|weekly|refresh|every_.*)$`)

// warnOfSurprises names what the turn does unlike `docker compose up` in a clone.
func warnOfSurprises(v *version.Version, last *state.Plan, warnings *state.Warnings) {
	if last != nil && len(v.Preview.Missing) > 0 {
		warnings.Add("the deployment restores what was deleted on this host: "+v.SomeFiles(v.Preview.Missing),
			"to remove a file for good, delete it in git. Otherwise "+last.ApplyAgain()+" to end this warning")
	}

	if v.Config.Text("jobs") != "" {
		warnings.Add("the deployer does not run the section `jobs` of the compose file",
			"make each job a service, and name it in spec.jobs")
	}

	for name, s := range v.Services() {
		if timedPullPolicy.MatchString(s.PullPolicy) {
			warnings.Add(fmt.Sprintf("service %s keeps its image despite `pull_policy: %s`", name, s.PullPolicy),
				"remove that line, and "+v.ApplyWith("--pull")+" from a timer")
		}
	}
}

// warnOfLeftFiles names the env files that stay although the commit deletes their encrypted form.
func warnOfLeftFiles(v *version.Version, last *state.Plan, warnings *state.Warnings) {
	for _, name := range slices.Sorted(maps.Keys(v.HostFiles)) {
		if v.Spec().Decrypt && last != nil && last.Target.Files[name].IsPrivate() && !v.IsCommitted(name) {
			warnings.Add("git no longer has "+filepath.Join(v.Home, name)+", which stays in use as a file of this host",
				"delete it unless the project needs it, and "+last.ApplyAgain())
		}
	}
}

package gitsync

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// Unit is the systemd unit of the agent. The name poplin-sync.service belongs to the script in examples/sync.
	Unit = "poplin-sync-agent.service"

	daemonUnit  = "poplin.service"
	deployUnit  = "poplin-deploy.service"
	scriptTimer = "poplin-sync.timer"
	agentUser   = "poplin-sync"
)

// Host is what Setup changes.
type Host struct {
	Config       string // the daemon's directory of documents
	SettingsFile string // alone in its directory, with the files that it refers to
	Dir          string // of the agent, and the home of its user
	UID, GID     int    // of the agent
	Systemctl    func(ctx context.Context, args ...string) error
}

// ThisHost returns the host as the package has prepared it.
func ThisHost(config string) (Host, error) {
	if os.Geteuid() != 0 {
		return Host{}, errors.New("only root can set up a host")
	}
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return Host{}, errors.New("systemd is not running; let your service manager run `poplin sync run` instead")
	}

	u, err := user.Lookup(agentUser)
	if err != nil {
		return Host{}, fmt.Errorf("%w; install the package, or the files in its directory systemd", err)
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)

	systemctl := func(ctx context.Context, args ...string) error {
		_, err := command{args: append([]string{"systemctl", "--quiet"}, args...)}.run(ctx)
		return err
	}
	return Host{config, DefaultSettings, DefaultDir, uid, gid, systemctl}, errors.Join(uidErr, gidErr)
}

// Setup makes a host follow a source.
type Setup struct {
	Host
	Settings
	Request
	AcceptHostKey bool      // trust the host key that the SSH server presents
	Deploy        bool      // enable poplin-deploy; false leaves it as it is
	Out           io.Writer // for a line about each step
	// Confirm waits until the operator has given the deploy key access. It returns false if there is nobody to ask.
	Confirm func() bool
	// Admit may refuse the fetched documents in a directory before the daemon is started. It may be nil.
	Admit func(ctx context.Context, dir string) error
	// Changed says that the caller has changed the host already, so that Run must not report the opposite.
	Changed bool

	remote remote
}

// Check returns an error if the settings are invalid, or contradict each other.
func (s Setup) Check() error {
	if s.Deploy && s.NoSignatures {
		return errors.New("--deploy lets commits run programs as root, so it needs --ssh-signers, --gpg-keys or --cosign-keys")
	}
	return errors.Join(s.Settings.Check(), s.Request.Check())
}

// Run installs the settings, and has the agent fetch with them. If that fails, it restores the former settings
// and units. Otherwise it links the daemon to the documents, and starts both units. It returns the revision.
func (s Setup) Run(ctx context.Context) (string, error) {
	if err := s.Check(); err != nil {
		return "", err
	}
	s.remote, _ = parseRemote(s.URL) // Check has parsed it

	// A second Setup would exchange the directories of this one.
	lock, err := lockDir(filepath.Dir(s.settingsDir()))
	if err != nil {
		return "", err
	}
	defer lock.Close()

	// A Setup that was killed may have left the former settings there.
	wasKilled := durable.HasEntry(s.stagedDir())
	if err := s.salvageStaged(); err != nil {
		return "", err
	}
	if err := s.stage(ctx); err != nil {
		return "", errors.Join(err, os.RemoveAll(s.stagedDir()))
	}
	isRepetition := !s.Changed && !wasKilled && s.isStagedInstalled() && s.isFollowing(ctx)
	former, _ := os.Readlink(filepath.Join(s.Dir, syncstate.Link))

	// Even a repetition restarts the agent, because a person may have edited the settings since its start.
	outcome, err := s.try(ctx)
	if err != nil {
		return "", err
	}
	if err := s.salvageStaged(); err != nil {
		return "", err
	}

	if now, _ := os.Readlink(filepath.Join(s.Dir, syncstate.Link)); isRepetition && now == former {
		s.say("Nothing changed: this host already has %s of %s", syncstate.Label(outcome.Revision), outcome.Source)
		return outcome.Revision, nil
	}
	s.say("Fetched %s of %s", syncstate.Label(outcome.Revision), outcome.Source)

	if err := s.retireScript(ctx); err != nil {
		return "", err
	}
	if err := s.linkConfig(); err != nil {
		return "", err
	}
	if !s.runs(ctx, Unit) || !s.runs(ctx, daemonUnit) {
		if err := s.Systemctl(ctx, "enable", "--now", Unit, daemonUnit); err != nil {
			return "", err
		}
		s.say("Enabled and started %s and %s", Unit, daemonUnit)
	}
	return outcome.Revision, s.enableDeployer(ctx)
}

// isFollowing reports whether the link and the units are as Run leaves them.
func (s *Setup) isFollowing(ctx context.Context) bool {
	target, _ := os.Readlink(s.Config)
	return target == filepath.Join(s.Dir, syncstate.Link) && s.Systemctl(ctx, "is-enabled", scriptTimer) != nil &&
		s.runs(ctx, Unit) && s.runs(ctx, daemonUnit) && (!s.Deploy || s.runs(ctx, deployUnit))
}

// runs reports whether a unit is enabled and active.
func (s *Setup) runs(ctx context.Context, unit string) bool {
	return s.Systemctl(ctx, "is-enabled", unit) == nil && s.Systemctl(ctx, "is-active", unit) == nil
}

func (s *Setup) enableDeployer(ctx context.Context) error {
	if s.NoSignatures && s.Systemctl(ctx, "is-enabled", deployUnit) == nil {
		s.say("Without signatures, %s deploys no more commits", deployUnit)
	}
	if !s.Deploy || s.runs(ctx, deployUnit) {
		return nil
	}

	if err := s.Systemctl(ctx, "enable", "--now", deployUnit); err != nil {
		return err
	}
	s.say("Enabled and started %s: whoever can sign a revision is now root on this host", deployUnit)
	return nil
}

func (s *Setup) say(format string, args ...any) { fmt.Fprintf(s.Out, format+"\n", args...) }

// try runs the unit with the staged settings, so that the fetch has the same user, sandbox and environment as all later ones.
func (s *Setup) try(ctx context.Context) (Outcome, error) {
	running := ""
	for _, unit := range []string{Unit, scriptTimer} {
		if s.Systemctl(ctx, "is-active", unit) == nil {
			running = unit
		}
	}

	former, _ := syncstate.Read(s.Dir) // the next agent replaces a damaged one

	if err := exchange(s.stagedDir(), s.settingsDir()); err != nil {
		return Outcome{}, err
	}

	outcome, err := s.fetch(ctx)
	if err == nil && s.Admit != nil {
		err = s.Admit(ctx, filepath.Join(s.Dir, syncstate.Link))
	}
	if err == nil {
		return outcome, nil
	}

	if undoErr := s.undo(context.WithoutCancel(ctx), running, former); undoErr != nil {
		return Outcome{}, errors.Join(err, fmt.Errorf("cannot restore the former settings: %w", undoErr))
	}
	return Outcome{}, fmt.Errorf("%w\nThis host keeps its former settings", err)
}

// fetch restarts the agent, which stops the timer of a script, and has it fetch.
func (s *Setup) fetch(ctx context.Context) (Outcome, error) {
	if err := s.Systemctl(ctx, "restart", Unit); err != nil {
		return Outcome{}, err
	}

	// The agent fetches at its start. A second failed login right after that one could get the address blocked.
	request := s.Request
	for request.UnlessRefused = true; ; request.UnlessRefused = false {
		outcome, err := Now(ctx, s.Dir, request)
		if err != nil {
			return outcome, err
		}

		switch err := outcome.Err(); {
		case err == nil:
			return outcome, nil
		case outcome.MorePatience:
			s.say("The server is slow; trying again with a longer time limit")
		case outcome.Error == "" && isRewrite(outcome.Refused.Reason):
			outcome.Refused.Remedy = text.Command("if you mean to follow this history, add --accept-rewrite %s",
				syncstate.Label(outcome.Refused.Revision))
			return outcome, outcome.Err()
		case outcome.Cause == missingBranch:
			return outcome, fmt.Errorf("%w\nRemedy: push the branch %s, or name another one with --branch", err, s.branch())
		case outcome.Error == "" && s.Path == "" && strings.HasPrefix(outcome.Refused.Reason, "the documents are invalid"):
			outcome.Refused.Remedy += ". If the repository has other files, too, name the directory of the documents with --path"
			return outcome, outcome.Err()
		case s.remote.scheme != "ssh":
			return outcome, err
		case outcome.Cause == unknownHostKey:
			return outcome, fmt.Errorf("%w\nRemedy: pass the key of the server with --known-hosts FILE, "+
				"or trust it with --accept-host-key", err)
		case outcome.Cause != loginFailed && outcome.Cause != accessDenied || !s.askForAccess(ctx):
			return outcome, err
		}
	}
}

// isRewrite reports whether --accept-rewrite overrides the reason of a refusal.
func isRewrite(reason string) bool {
	return strings.HasPrefix(reason, notDescending) || strings.HasPrefix(reason, notNewer)
}

// undo restores the former settings, and starts the unit that was running, if any. former may be nil.
func (s *Setup) undo(ctx context.Context, running string, former *syncstate.Status) error {
	err := errors.Join(s.Systemctl(ctx, "stop", Unit), exchange(s.stagedDir(), s.settingsDir()))
	if err == nil {
		err = os.RemoveAll(s.stagedDir())
	}

	// The daemon would report the status of an agent that does not run as stale.
	if removeErr := os.Remove(filepath.Join(s.Dir, syncstate.StatusFile)); !errors.Is(removeErr, fs.ErrNotExist) {
		err = errors.Join(err, removeErr)
	}

	if running == "" {
		return err
	}
	if running == Unit && former != nil {
		err = errors.Join(err, s.restoreStatus(former))
	}
	return errors.Join(err, s.Systemctl(ctx, "start", running))
}

// restoreStatus lets the agent know when it last fetched. The directory is the agent's, so root must not follow a link there.
func (s *Setup) restoreStatus(status *syncstate.Status) error {
	f, err := os.OpenFile(filepath.Join(s.Dir, syncstate.StatusFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(f.Chmod(0o644), json.NewEncoder(f).Encode(status), f.Close())
}

// retireScript disables the timer of examples/sync.
func (s *Setup) retireScript(ctx context.Context) error {
	if s.Systemctl(ctx, "is-enabled", scriptTimer) != nil {
		return nil
	}
	if err := s.Systemctl(ctx, "disable", scriptTimer); err != nil {
		return err
	}

	s.say("Disabled %s. You can delete /etc/systemd/system/poplin-sync.*, /usr/local/bin/poplin-sync* and /etc/poplin/sync.env",
		scriptTimer)
	return nil
}

// linkConfig makes the daemon's directory a link to the documents. What was there gets a name that is free.
func (s *Setup) linkConfig() error {
	target := filepath.Join(s.Dir, syncstate.Link)
	if now, _ := os.Readlink(s.Config); now == target {
		return nil
	}

	if err := os.Symlink(target, s.Config); !errors.Is(err, fs.ErrExist) {
		return errors.Join(err, durable.Flush(filepath.Dir(s.Config), "."))
	}

	kept := s.Config + ".before-sync"
	err := os.Symlink(target, kept)
	for n := 2; errors.Is(err, fs.ErrExist); n++ {
		kept = fmt.Sprintf("%s.before-sync.%d", s.Config, n)
		err = os.Symlink(target, kept)
	}
	if err != nil {
		return err
	}

	if err := exchange(kept, s.Config); err != nil {
		return errors.Join(err, os.Remove(kept))
	}
	s.say("Replaced %s by a link; the former documents are in %s", s.Config, kept)
	return nil
}

// exchange atomically and durably swaps two entries of one directory.
func exchange(a, b string) error {
	if err := swapPaths(a, b); err != nil {
		return &os.LinkError{Op: "exchange", Old: a, New: b, Err: err}
	}
	return durable.Flush(filepath.Dir(a), ".")
}

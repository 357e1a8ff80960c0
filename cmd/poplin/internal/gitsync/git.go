package gitsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/text"
)

// The clone and its only reference. Hosts have these names on disk.
const (
	cloneDir = "repository.git"
	tipRef   = "refs/remotes/origin/tip"
)

// gitSource fetches a branch into a bare repository.
type gitSource struct {
	settings Settings
	remote   remote
	dir      string        // of the clone
	patience time.Duration // of the current fetch

	trusted *revision // the last tip that has passed all checks
	signers signers   // with which trusted was checked
	tip     syncstate.Commit
	swept   bool // nothing is left of an earlier agent
	deepen  bool // the next fetch asks for all history that the source has
}

var commitID = text.Pattern(`^([0-9a-f]{40}|[0-9a-f]{64})$`)

func isCommit(text string) bool { return commitID().MatchString(text) }

// git returns a command that works on the clone.
func (g *gitSource) git(args ...string) command {
	return command{args: append([]string{"git"}, args...), env: []string{"GIT_DIR=" + g.dir, "GIT_TERMINAL_PROMPT=0"}}
}

func (g *gitSource) fetch(ctx context.Context, from position, patience time.Duration) (*revision, error) {
	g.patience = patience
	tip, err := g.fetchTip(ctx)
	if err != nil {
		return nil, err
	}
	keys, err := readSigners(g.settings)
	if err != nil {
		return nil, err
	}
	if g.trusted != nil && g.trusted.id == tip && from.name == tip && keys == g.signers {
		return g.trusted, nil
	}

	// Each of these is a process or three, and none needs the result of another.
	var unsigned, rewritten error
	var checks sync.WaitGroup
	checks.Go(func() { unsigned = g.checkSignature(ctx, tip, keys, from.name == tip) })
	checks.Go(func() { rewritten = g.checkDescent(ctx, tip, from) })
	checks.Go(func() { g.describeTip(ctx, tip) })
	r, err := g.list(ctx, tip)
	checks.Wait()

	if err := cmp.Or(unsigned, rewritten, err); err != nil {
		return nil, err
	}
	r.signed = !g.settings.NoSignatures
	g.trusted = r
	g.signers = keys
	return r, nil
}

// describeTip reads the subject of a commit. Without it, the commit is as good.
func (g *gitSource) describeTip(ctx context.Context, tip string) {
	if g.tip.ID == tip {
		return
	}

	subject, err := g.git("log", "-1", "--no-show-signature", "--encoding=UTF-8", "--format=%<(120,trunc)%s", tip, "--").output(ctx)
	if err == nil {
		g.tip = syncstate.Commit{ID: tip, Subject: strings.TrimSpace(subject)}
	}
}

func (g *gitSource) lastCommit() syncstate.Commit { return g.tip }

func (g *gitSource) warnings() []syncstate.Warning { return nil }

// fetchTip fetches the branch, and returns its newest commit.
func (g *gitSource) fetchTip(ctx context.Context) (string, error) {
	if _, err := os.Stat(g.dir); err != nil {
		if err := g.create(ctx, "sha1"); err != nil {
			return "", err
		}
	}

	if !g.swept {
		g.sweep(ctx, time.Time{})
		g.swept = true
	}

	stderr, err := g.download(ctx)
	if err != nil && otherHash().MatchString(stderr) {
		if err := g.changeHash(ctx); err != nil {
			return "", err
		}
		_, err = g.download(ctx)
	}
	if err != nil {
		return "", err
	}

	fetched, err := os.ReadFile(filepath.Join(g.dir, "FETCH_HEAD"))
	if err != nil {
		return "", err
	}
	tip, _, _ := strings.Cut(string(fetched), "\t")
	if !isCommit(tip) {
		return "", errors.New("git has fetched no commit")
	}
	return tip, nil
}

// download runs git fetch, and returns its messages. It leaves nothing behind if that fails.
func (g *gitSource) download(ctx context.Context) (string, error) {
	for again := false; ; again = true {
		began := time.Now()
		stderr, err := g.fetchCommand().run(ctx)
		if err == nil {
			g.deepen = false
			return stderr, nil
		}

		// A git that exits removes its own locks, so this one may have failed because of an older lock.
		if unlocked := g.sweep(ctx, began); again || !unlocked || exitCode(err) <= 0 {
			return stderr, err
		}
	}
}

// otherHash matches the errors of a fetch from a repository with another object format, in protocol 2 and 0.
var otherHash = text.Pattern(`mismatched algorithms: client|does not support this repository's object format`)

// changeHash replaces the clone by an empty one with the other object format.
func (g *gitSource) changeHash(ctx context.Context) error {
	format, err := g.git("rev-parse", "--show-object-format").output(ctx)
	if err != nil {
		return err
	}

	if strings.TrimSpace(format) == "sha1" {
		return g.create(ctx, "sha256")
	}
	return g.create(ctx, "sha1")
}

// create replaces the clone by an empty one. It is private, because the repository may have more than the documents.
func (g *gitSource) create(ctx context.Context, objectFormat string) error {
	if err := os.RemoveAll(g.dir); err != nil {
		return err
	}
	if err := os.Mkdir(g.dir, 0o700); err != nil {
		return err
	}

	_, err := g.git("init", "--quiet", "--bare", "--template=", "--object-format="+objectFormat).run(ctx)
	if err != nil {
		return errors.Join(err, os.RemoveAll(g.dir))
	}
	return nil
}

// credentialHelper answers git's request for credentials from the environment, which other users cannot read.
const credentialHelper = `!f() { printf 'username=%s\npassword=%s\n' "$SYNC_USERNAME" "$SYNC_PASSWORD"; }; f`

func (g *gitSource) fetchCommand() command {
	var options []string
	args := []string{"fetch", "--progress", "--no-tags", "--no-auto-gc", "--no-recurse-submodules", "--update-shallow"}
	if g.deepen && durable.HasEntry(filepath.Join(g.dir, shallowFile)) {
		args = append(args, "--unshallow")
	}

	if g.remote.credentials != nil {
		// The empty value disables other helpers, which might store the password. A redirect to another host gets none.
		u, _ := url.Parse(g.remote.url)
		options = []string{"-c", "credential.helper=", "-c", "credential." + u.Scheme + "://" + u.Host + ".helper=" + credentialHelper}
	}
	if g.remote.scheme == "file" {
		// The repository usually belongs to another user.
		args = append(args, "--upload-pack=git -c 'safe.directory=*' upload-pack")
	}

	c := g.git(slices.Concat(options, args, []string{"--", g.remote.url, "+refs/heads/" + g.settings.branch() + ":" + tipRef})...)
	c.patience = g.patience

	// ssh gives up a little earlier, because its message is more precise.
	timeout := fmt.Sprint("ConnectTimeout=", int(max(g.patience, defaultPatience).Seconds())-2)
	c.env = append(c.env, "GIT_SSH_COMMAND="+sshCommand(g.settings, timeout), "GIT_SSH_VARIANT=ssh")
	if g.remote.credentials != nil {
		password, _ := g.remote.credentials.Password()
		c.env = append(c.env, "SYNC_USERNAME="+g.remote.credentials.Username(), "SYNC_PASSWORD="+password)
	}
	return c
}

// repair removes the clone if it is damaged.
func (g *gitSource) repair(ctx context.Context) bool {
	if !durable.HasEntry(g.dir) {
		return false
	}

	_, err := g.git("fsck", "--no-dangling", "--no-progress").run(ctx)
	return exitCode(err) > 0 && os.RemoveAll(g.dir) == nil
}

// tidy packs the clone when git thinks that it is time. A fetch would do that before the documents are installed.
func (g *gitSource) tidy(ctx context.Context) error {
	_, err := g.git("-c", "gc.autoDetach=false", "gc", "--auto", "--quiet").run(ctx)
	if err != nil {
		g.sweep(ctx, time.Now())
	}
	return err
}

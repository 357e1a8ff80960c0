package push

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/push"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/wait"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// FirstCheck checks the first documents of a host. A daemon holds back only the revisions after its first.
type FirstCheck func(c *cobra.Command, node string, documents []schema.File) (harmful []api.Consequence, err error)

// host is the host's side of a push.
type host struct {
	cmdutil.HostFlags
	keyFile    string
	checkFirst FirstCheck

	command *cobra.Command
	input   *bufio.Reader
	daemon  *api.Client
}

// NewHostCommand returns the subcommand of remote.Command.
func NewHostCommand(program cmdutil.Options, checkFirst FirstCheck) *cobra.Command {
	h := &host{HostFlags: cmdutil.HostFlags{Program: program}, checkFirst: checkFirst}
	var finish bool

	c := &cobra.Command{
		Use:     hostCommand,
		Short:   "Answer a poplin push",
		Example: "  poplin remote push --finish",
		Hidden:  true,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if finish {
				return exit.With(exit.Runtime, push.Finish(h.ConfigDir))
			}
			return exit.With(exit.Runtime, h.serve(c))
		},
	}

	h.Register(c.Flags())
	c.Flags().StringVar(&h.keyFile, "key-file", cmdutil.DefaultKeyFile, "file of gossip keys")
	c.Flags().BoolVar(&finish, "finish", false, "only complete a push that was interrupted, as the daemon's unit does at its start")
	return c
}

func (h *host) serve(c *cobra.Command) error {
	// A connection that breaks must not end the renames, or keep the daemon from learning of them.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE, syscall.SIGHUP)

	h.command = c
	h.input = bufio.NewReader(c.InOrStdin())

	greeting, err := h.describe(c.Context())
	if err != nil {
		return err
	}
	if err := remote.BeginStream(c.OutOrStdout()); err != nil {
		return err
	}
	h.send(greeting)

	if err := h.converse(c.Context(), greeting); err != nil && !errors.Is(err, io.EOF) {
		h.send(failureOf(err))
	}
	return nil
}

func failureOf(err error) report {
	code, message := exit.Status(exit.FromDaemon(err))
	if invalid, ok := errors.AsType[*api.InvalidError](err); ok {
		const rejection = "the node would reject these documents; check that they are those of its cluster"
		return report{Code: code, Error: rejection, Diagnostics: invalid.Diagnostics}
	}

	if strings.Contains(message, fs.ErrPermission.Error()) && os.Geteuid() != 0 { // a plan passes on only the text of that error
		message += "\nLog in as root, or add --sudo"
	}
	return report{Code: code, Error: message}
}

// send ignores a broken connection. The push then ends at the next read, or is completed.
func (h *host) send(message any) { _ = json.NewEncoder(h.command.OutOrStdout()).Encode(message) }

func (h *host) say(format string, args ...any) {
	h.send(report{Progress: fmt.Sprintf(format, args...)})
}

// receive reads exactly one line, because the contents of files follow an order.
func (h *host) receive(message any) error {
	line, err := h.input.ReadBytes('\n')
	if err != nil {
		return err
	}
	return json.Unmarshal(line, message)
}

// describe also takes over the settings of the daemon: those of its unit, and those with which it runs.
func (h *host) describe(ctx context.Context) (greeting hello, err error) {
	h.command.Flags().VisitAll(func(f *pflag.Flag) {
		if value := provision.Configured(cmdutil.VariableOf(f.Name)); value != "" && !f.Changed {
			err = errors.Join(err, f.Value.Set(value))
		}
	})

	h.daemon = api.NewClient(h.RunDir)
	status, _ := h.daemon.BriefStatus(ctx) // it need not run, and the plan reports other errors
	h.Node = cmp.Or(status.Node, h.Node)
	if filepath.IsAbs(status.Source.Path) {
		h.ConfigDir = status.Source.Path
	}

	greeting = hello{Node: h.Node, HasGossipKey: durable.Exists(h.keyFile), PublicKeys: []string{status.PublicKey, status.NextKey}}
	keys, _ := cmdutil.ReadText(h.keyFile) // only root can
	for _, key := range provision.GossipKeysIn(keys) {
		greeting.GossipKeySums = append(greeting.GossipKeySums, fmt.Sprintf("%x", sha256.Sum256(key)))
	}
	if key, err := provision.PublicKey(h.StateDir); err == nil { // only root can read it
		greeting.PublicKeys = append(greeting.PublicKeys, key)
	}

	clone := push.FindClone(h.ConfigDir)
	switch link, _ := os.Readlink(h.ConfigDir); {
	case status.Sync != nil || strings.HasPrefix(link, gitsync.DefaultDir+"/"):
		greeting.Follows = h.ConfigDir + " is a link to what it fetches; it needs the commit"
	case clone != "":
		greeting.Follows = "its documents are in the git clone " + clone + "; if nothing pulls there, delete its .git, and push again"
	}

	var addressErr error
	greeting.Addresses, addressErr = provision.LocalAddresses()
	return greeting, errors.Join(err, addressErr)
}

// converse answers an offer, and carries out the order.
func (h *host) converse(ctx context.Context, greeting hello) error {
	var o offer
	if err := h.receive(&o); err != nil {
		return err
	}

	if o.WantsGossipKey {
		key, err := os.ReadFile(h.keyFile)
		if err == nil {
			h.send(report{GossipKey: key})
		}
		return err
	}
	if greeting.Follows != "" {
		return errors.New(greeting.Follows)
	}

	if err := h.finishEarlierPush(ctx); err != nil {
		return err
	}

	filter, err := source.ParseFilter(o.Patterns)
	if err != nil {
		return err
	}
	dir := push.Directory{Path: h.ConfigDir, Files: o.Files, Filter: filter}
	change, err := dir.Compare()
	if err != nil {
		return err
	}

	planned, err := h.plan(o.Tree)
	if err != nil {
		return err
	}
	h.send(report{Plan: &planned, Change: change})

	var given order
	if err := h.receive(&given); err != nil {
		return err
	}
	if err := h.apply(context.WithoutCancel(ctx), dir, change, given.GossipKey, planned.From == ""); err != nil {
		return err
	}
	return h.await(ctx, o.Tree.Digest, given.Timeout, change.IsEmpty() && planned.InSync())
}

// finishEarlierPush completes a push whose process has died. The user had confirmed it.
func (h *host) finishEarlierPush(ctx context.Context) error {
	if !push.IsInterrupted(h.ConfigDir) {
		return nil
	}

	err := push.Finish(h.ConfigDir)
	_ = h.daemon.Reload(ctx) // it need not run
	return err
}

func (h *host) plan(tree api.Tree) (api.Plan, error) {
	planned, err := plan.Here(h.command, h.HostFlags, tree)
	switch {
	case err != nil:
		return planned, err
	case len(planned.Errors) > 0:
		return planned, &api.InvalidError{Diagnostics: planned.Errors}
	case planned.From != "":
		return planned, nil
	}

	// Against no documents, all is new, so only the harm to the host's own programs is of interest.
	planned.Notes = nil
	planned.Consequences, err = h.checkFirst(h.command, h.Node, tree.Files)
	return planned, err
}

// apply writes the key and the files, and has the daemon read them. It starts only a daemon that has never had a revision.
func (h *host) apply(ctx context.Context, dir push.Directory, change push.Change, gossipKey []byte, isNew bool) error {
	if gossipKey != nil && !durable.Exists(h.keyFile) {
		if err := durable.Replace(h.keyFile, gossipKey); err != nil {
			return err
		}
		h.say("got the gossip key as %s", h.keyFile)
	}

	kept, err := dir.Receive(change, h.input)
	if err != nil {
		return err
	}
	if len(change.MoveAside) > 0 {
		h.say("moved %s to %s", fewOf(change.MoveAside), kept)
	}

	// A user who may not reload waits for the quiet second.
	if err := h.daemon.Reload(ctx); !exit.IsStopped(err) {
		return nil
	}
	if !isNew {
		return errors.New("it has the files, but its daemon is stopped; run `systemctl start poplin` there")
	}

	if out, err := exec.CommandContext(ctx, "systemctl", "enable", "--now", "poplin").CombinedOutput(); err != nil {
		return fmt.Errorf("it has the files, but its daemon does not start (%w); see `journalctl -u poplin` there\n%s", err, out)
	}
	h.say("enabled and started the daemon")
	return nil
}

// await reports the daemon's progress until it runs the documents with a digest.
func (h *host) await(ctx context.Context, digest string, timeout time.Duration, isUnchanged bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, h.input) // it ends with the connection
		cancel()
	}()

	tree, err := source.Read(h.ConfigDir)
	if err != nil {
		return err
	}
	if tree.Digest != digest {
		return fmt.Errorf("another program or push has changed %s since; push again", h.ConfigDir)
	}

	var last api.Status
	runs := func(s api.Status) (bool, string) {
		last = s
		done, missing := progress.Follows(s, tree.Label(), false)
		if done && s.Digest != digest { // both have the same .revision
			done, missing = false, "the node has not accepted it yet"
		}
		return done, missing
	}

	poller := wait.Poller{Client: h.daemon, Reasons: waiting.Start(waitReports{h}, waiting.ForDaemon)}
	err = poller.Unless(ctx, runs, func(s api.Status) string { return obstacle(s, digest) })
	if poller.Reasons.Stop(); err != nil {
		return exit.With(codeOf(last), err)
	}

	for _, problem := range last.Problems {
		if problem.Critical {
			h.say("has a problem: %s. Remedy: %s", problem.What, problem.Remedy)
		}
	}

	end := "runs " + tree.Label()
	if isUnchanged {
		end = "unchanged, " + end
	}
	h.send(report{Progress: end, IsDone: true})
	return nil
}

// obstacle returns why the daemon will not run the documents of its directory, or "".
func obstacle(s api.Status, digest string) string {
	switch {
	case s.Rollout != nil && s.Rollout.Stopped != "" && s.Digest != digest:
		return "it is " + s.Rollout.Stopped
	case s.HeldBack != nil:
		return fmt.Sprintf("the node holds it back: %s\nCorrect the documents, or accept them there with `poplin ack %s`",
			s.HeldBack.Reason, s.HeldBack.Revision)
	case s.Rejected != nil:
		return "the node has rejected it: " + s.Rejected.Diagnostics.FirstError()
	case s.Source.State == string(source.StateRefused):
		return s.Source.Problem
	}
	return ""
}

func codeOf(s api.Status) int {
	switch {
	case s.HeldBack != nil || s.Rollout != nil && s.Rollout.Stopped != "":
		return exit.HeldBack
	case s.Rejected != nil:
		return exit.Invalid
	}
	return exit.Runtime
}

// waitReports passes the lines of a waiting.Log on to the user.
type waitReports struct{ *host }

func (r waitReports) Write(line []byte) (int, error) {
	r.send(report{Progress: strings.TrimSuffix(string(line), "\n"), IsWait: true})
	return len(line), nil
}

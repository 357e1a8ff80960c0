package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
)

const (
	describeCall remote.Procedure[struct{}, provision.Host]  = "describe"
	setupCall    remote.Procedure[setupRequest, SetupAnswer] = "setup"
)

const takePortsUsage = "with --host, go on although a program of the new host loses its port, such as 80"

type setupRequest struct {
	provision.Setup
	AcceptHostKey bool          `json:"acceptHostKey,omitempty"`
	AcceptRewrite string        `json:"acceptRewrite,omitempty"`
	Timeout       time.Duration `json:"timeout"`
	// Documents, if there are any, must take no port from a program of the host.
	Documents []schema.File `json:"documents,omitempty"`
}

type SetupAnswer struct {
	// NeedsAccess says that the host has printed its deploy key, because the server refuses it with Failure.
	NeedsAccess bool   `json:"needsAccess,omitempty"`
	Failure     string `json:"failure,omitempty"`
}

// runFor sets up another host. What the flags leave open comes from that host, else from --from, else from the clone.
func (f *syncSetupFlags) runFor(c *cobra.Command, h remote.Host) (err error) {
	r := setupRequest{AcceptHostKey: f.AcceptHostKey, AcceptRewrite: f.AcceptRewrite, Timeout: f.timeout}
	if r.Setup, err = provision.Pack(f.Settings, f.gossipKey); err != nil {
		return exit.With(exit.Runtime, err)
	}
	r.Deploy = f.Deploy

	host, err := describeCall.Call(c.Context(), h, struct{}{})
	if err != nil {
		return cmdutil.RemoteError(h, err)
	}

	clone, cloneErr := findClone(c.Context(), cmp.Or(r.Path, host.Setup.Path), host.Node)
	switch {
	case cloneErr == nil && host.Is(clone.config.Node(host.Node)):
	case !cmdutil.HasHostFlag(c): // the variable may be left from another cluster
		return fmt.Errorf("%s names %s, but %w\nIf you mean that host, name it with --host", remote.Variable, h.Destination,
			cmp.Or(cloneErr, errors.New("the Node of its name has another key or address")))
	case cloneErr == nil:
		display.Printf(c.ErrOrStderr(), "Warning: the Node at %s has another key or address than this host\n", clone.config.Node(host.Node).Place)
	}

	if cloneErr == nil {
		if err := checkLockoutOn(c.Context(), h, host.Node, clone.files); err != nil {
			return err
		}
	}

	if f.from != "" {
		if _, err := r.join(c, h, host, f.from); err != nil {
			return err
		}
	}
	r.Keep(host.Setup)

	if isFirst := f.from == "" && host.Setup.URL == ""; isFirst && cloneErr == nil {
		if err := r.completeFromClone(c.Context(), clone); err != nil {
			return err
		}
	}
	if r.URL == "" {
		return fmt.Errorf("no URL is given, and %w", cloneErr)
	}

	r.clearEmptyFlags(c)
	if r.KnownHosts == nil && !r.AcceptHostKey {
		r.KnownHosts = provision.KnownHosts(c.Context(), r.URL)
	}
	if cloneErr == nil && !f.takePorts {
		r.Documents = clone.files
	}

	err = r.send(c, h, host)
	if cloneErr == nil && !clone.IsPushed(c.Context()) {
		display.Printf(c.ErrOrStderr(), "Warning: hosts get only what you have pushed; commit, and run `git push`\n")
	}
	return err
}

// join copies the settings of the node at another destination, and returns that node.
func (r *setupRequest) join(c *cobra.Command, h remote.Host, host provision.Host, from string) (provision.Host, error) {
	h.Destination = from
	member, err := describeCall.Call(c.Context(), h, struct{}{})
	if err != nil {
		return member, cmdutil.RemoteError(h, err)
	}

	if !c.Flags().Changed("deploy") && host.Setup.URL == "" {
		r.Deploy = member.Setup.Deploy
	}
	return member, exit.With(exit.Runtime, r.Join(host, member))
}

// clearEmptyFlags lets a flag without a value, or --plain-http=false, take back what the host has.
func (r *setupRequest) clearEmptyFlags(c *cobra.Command) {
	for name, reset := range map[string]func(){
		"branch":      func() { r.Branch = "" },
		"path":        func() { r.Path = "" },
		"ssh-signers": func() { r.SSHSigners = nil },
		"gpg-keys":    func() { r.GPGKeys = nil },
		"cosign-keys": func() { r.CosignKeys = nil },
	} {
		if f := c.Flag(name); f.Changed && f.Value.String() == "" {
			reset()
		}
	}

	if f := c.Flag("plain-http"); f.Changed && f.Value.String() == "false" {
		r.PlainHTTP = false
	}
}

// userClone is the user's clone with its documents.
type userClone struct {
	*provision.Clone
	files  []schema.File
	config *schema.Config
}

// findClone returns the clone of the working directory, if its documents have a node. path may be "" for the working directory.
func findClone(ctx context.Context, path, node string) (userClone, error) {
	clone := provision.OpenClone(ctx, ".")
	if clone == nil {
		return userClone{}, errors.New("this directory is in no git clone")
	}

	files, config, err := scaffold.ReadDocuments(filepath.Join(clone.Top, cmp.Or(path, clone.Prefix)))
	if err == nil && config.Node(node) == nil {
		err = fmt.Errorf("the documents have no Node %s; `poplin enroll` adds a host to a cluster", node)
	}
	return userClone{clone, files, config}, err
}

// completeFromClone fills the gaps for a host that has no node to copy from.
func (r *setupRequest) completeFromClone(ctx context.Context, clone userClone) error {
	if r.GossipKey == nil && len(clone.config.Nodes) > 1 {
		return errors.New("all Nodes need the same gossip key: copy that of a running node with --from [USER@]HOST, " +
			"or pass --gossip-key FILE; `poplin key new FILE` creates the first one")
	}
	if r.GossipKey == nil {
		r.GossipKey = provision.NewGossipKey()
	}
	return clone.Complete(ctx, &r.Setup)
}

// send has a host follow the request.
func (r *setupRequest) send(c *cobra.Command, h remote.Host, host provision.Host) error {
	out := c.OutOrStdout()
	display.Printf(out, "Setting up %s as the node %s\n", h.Destination, host.Node)
	for _, signer := range r.Describe(c.Context()) {
		display.Printf(out, "It takes the commits of %s\n", signer)
	}
	if host.Setup.GossipKey == nil && r.GossipKey != nil {
		display.Printf(out, "It gets the cluster's gossip key as %s\n", cmdutil.DefaultKeyFile)
	}

	for {
		answer, err := setupCall.Call(c.Context(), h, *r)
		if err != nil || !answer.NeedsAccess {
			return cmdutil.RemoteError(h, err)
		}
		if !confirmAccess(c) {
			return exit.With(exit.Runtime, errors.New(answer.Failure))
		}
	}
}

package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

// The flags that lead to another host.
const (
	hostFlag = "host"
	SudoFlag = "sudo"
)

const (
	AskHostUsage = "ask the node `[USER@]HOST` through ssh"
	NoNodeNote   = "Waiting for a daemon on this machine. "
	AskHostHint  = "To ask a node from another machine, add --host [USER@]HOST, or set " + remote.Variable
)

func AddRemoteFlags(c *cobra.Command, usage string) {
	c.Flags().String(hostFlag, "", usage)
	c.Flags().Bool(SudoFlag, false, "with --host, use sudo there; it must need no password")
}

// RemoteHost returns the host of --host or of its variable. isRemote is false if the command is for this machine.
func RemoteHost(c *cobra.Command) (h remote.Host, isRemote bool) {
	h = remote.Host{Destination: os.Getenv(remote.Variable), Log: c.ErrOrStderr()}
	if f := c.Flag(hostFlag); f.Changed {
		h.Destination = f.Value.String()
	}

	h.Sudo, _ = c.Flags().GetBool(SudoFlag) // it comes with the other flag
	return h, h.Destination != ""
}

// HasHostFlag reports whether the command line itself names a host.
func HasHostFlag(c *cobra.Command) bool { return c.Flag(hostFlag).Value.String() != "" }

// Forwarded gives a command, and those below it, the flag --host, with which it runs on that host as a whole.
func Forwarded(c *cobra.Command, program Options) *cobra.Command {
	for _, below := range c.Commands() {
		Forwarded(below, program)
	}
	if c.RunE == nil {
		return c
	}

	runHere := c.RunE
	AddRemoteFlags(c, AskHostUsage)
	c.RunE = func(c *cobra.Command, args []string) error {
		if h, isRemote := RemoteHost(c); isRemote {
			c.PostRun = nil
			return Forward(c, h, args, program)
		}

		err := runHere(c, args)
		if code, message := exit.Status(err); code == exit.Runtime && lacksDaemon(c) {
			return exit.With(code, errors.New(message+"\n"+AskHostHint))
		}
		return err
	}
	return c
}

// Forward runs a command on a host.
func Forward(c *cobra.Command, h remote.Host, args []string, program Options) error {
	words := append(strings.Fields(c.CommandPath())[1:], GivenFlags(c)...)
	if len(args) > 0 {
		words = append(append(words, "--"), args...)
	}

	ctx, giveUp := context.WithCancelCause(c.Context())
	defer giveUp(nil)
	h.Log = hostMessages{host: h, giveUp: giveUp}

	err := h.Run(ctx, c.OutOrStdout(), words...)
	if err == nil && awaitsNewestCommit(c, args) {
		err = compareWithClone(c, h)
	}
	if isWatching, _ := c.Flags().GetBool("watch"); isWatching && c.Context().Err() != nil {
		return nil
	}

	if failure, ok := errors.AsType[*remote.ExitError](err); ok && failure.Code == exit.Usage {
		noteRelease(h, h.Release(c.Context()), program)
	}
	return RemoteError(h, err)
}

// hostMessages corrects the lines of a forwarded command that take the host for the user's machine.
// The host cannot know better: sudo passes no variable on.
type hostMessages struct {
	host   remote.Host
	giveUp context.CancelCauseFunc
}

func (m hostMessages) Write(line []byte) (int, error) {
	switch text := string(line); {
	case strings.HasPrefix(text, NoNodeNote):
		m.giveUp(fmt.Errorf("%s has neither a daemon nor documents; run `poplin sync setup` for it", m.host.Destination))
	case strings.Contains(text, AskHostHint):
		display.Printf(m.host.Log, "  That node is %s\n", m.host.Destination)
	default:
		return m.host.Log.Write(line)
	}
	return len(line), nil
}

// GivenFlags returns the flags that the user has set, as arguments for a host.
func GivenFlags(c *cobra.Command) (args []string) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Changed || f.Name == hostFlag || f.Name == SudoFlag {
			return
		}

		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			args = append(args, "--"+f.Name+"="+value)
		}
	})
	return args
}

func noteRelease(h remote.Host, release string, program Options) {
	if own := ReadBuild(program.Release).Version; release != "" && release != own {
		display.Printf(h.Log, "Note: %s has Poplin %s, and this program is %s; the older one may lack a feature\n", h.Destination, release, own)
	}
}

// RemoteError gives a failure on a host, or on the way there, its exit code.
func RemoteError(h remote.Host, err error) error {
	failure, ok := errors.AsType[*remote.ExitError](err)
	switch {
	case errors.Is(err, remote.ErrArgument):
		return exit.With(exit.Usage, err)
	case !ok:
		return exit.With(exit.Runtime, err)
	case failure.IsDenied && !h.Sudo:
		return exit.With(failure.Code, fmt.Errorf("to be root on %s, add --sudo, or set %s=true", h.Destination, VariableOf(SudoFlag)))
	}
	return exit.Silently(failure.Code)
}

// OpenTunnel connects to the daemon of a host.
func OpenTunnel(c *cobra.Command, h remote.Host, program Options) (*remote.Tunnel, error) {
	tunnel, err := h.OpenTunnel(c.Context(), c.Flag("run-dir").Value.String())
	if err != nil {
		return nil, RemoteError(h, err)
	}

	noteRelease(h, tunnel.Release, program)
	return tunnel, nil
}

// lacksDaemon reports whether this machine has no socket of a daemon.
func lacksDaemon(c *cobra.Command) bool {
	runDir := DefaultRunDir
	if f := c.Flag("run-dir"); f != nil {
		runDir = f.Value.String()
	}

	_, err := os.Stat(filepath.Join(runDir, api.SocketName))
	return errors.Is(err, os.ErrNotExist)
}

// NoteIfNoNode tells the user of a laptop that a command is about to wait in vain.
func NoteIfNoNode(c *cobra.Command) {
	if _, err := os.Lstat(DefaultConfig); errors.Is(err, os.ErrNotExist) && !c.Flags().Changed("run-dir") && lacksDaemon(c) {
		display.Printf(c.ErrOrStderr(), "%s%s\n", NoNodeNote, AskHostHint)
	}
}

// OnlyHere refuses a command that changes this host while the user's other commands go to another one.
func OnlyHere(c *cobra.Command) *cobra.Command {
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if host := os.Getenv(remote.Variable); host != "" {
			return fmt.Errorf("%s acts on this machine, but %s names %s; run it there with ssh, or unset the variable",
				c.Name(), remote.Variable, host)
		}
		return nil
	}
	return c
}

// HasLostReader reports whether the other end of an output is closed. sshd sends no signal when its client leaves.
func HasLostReader(out io.Writer) bool {
	file, ok := out.(*os.File)
	if !ok {
		return false
	}

	polled := []unix.PollFd{{Fd: int32(file.Fd())}}
	_, _ = unix.Poll(polled, 0) // then it has no events
	return polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}

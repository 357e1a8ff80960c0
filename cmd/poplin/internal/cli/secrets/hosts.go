package secrets

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
)

// KeyCall asks a host for its public key.
const KeyCall remote.Procedure[struct{}, HostKey] = "recipient"

// HostKey is the answer to KeyCall. Its Host has no Setup.
type HostKey struct {
	provision.Host
	Recipient string `json:"recipient"`
}

// ReadHostKey is the host's side of KeyCall.
func ReadHostKey(c *cobra.Command, h provision.Host) (HostKey, error) {
	program := exec.CommandContext(c.Context(), deploy.Program, deploy.RecipientCommand)
	program.Stderr = c.ErrOrStderr()
	output, err := program.Output()

	h.Setup = provision.Setup{}
	return HostKey{Host: h, Recipient: strings.TrimSpace(string(output))}, exit.With(exit.Runtime, err)
}

// entries returns the hosts that the user has named. A host that has not joined yet may be one, and lead to no other.
func entries(c *cobra.Command) []remote.Host {
	usual := remote.Host{Destination: os.Getenv(remote.Variable)}
	usual.Sudo, _ = strconv.ParseBool(os.Getenv(cmdutil.VariableOf(cmdutil.SudoFlag))) // false if it is not set

	named := usual
	if c.Flag(cmdutil.SudoFlag) != nil {
		named, _ = cmdutil.RemoteHost(c)
	}

	hosts := slices.CompactFunc([]remote.Host{named, usual}, func(a, b remote.Host) bool { return a.Destination == b.Destination })
	return slices.DeleteFunc(hosts, func(h remote.Host) bool { return h.Destination == "" })
}

// askNodes returns the keys of the nodes that answer, and warns of the others. The error names the hosts that are not their Nodes.
func askNodes(c *cobra.Command, documents *schema.Config, names []string) (keys map[string]string, identityErr error) {
	var through remote.Host
	var failed []string
	answers := map[string]HostKey{}

	for _, h := range entries(c) {
		answer, err := ask(c.Context(), h)
		if err == nil || errors.As(err, new(*remote.ExitError)) {
			through = h
		}

		if err != nil {
			warn(c, h.Destination, err)
			failed = append(failed, h.Destination[strings.LastIndex(h.Destination, "@")+1:])
		} else if _, isKnown := answers[answer.Node]; !isKnown {
			answers[answer.Node] = answer
		}
	}

	keys = map[string]string{}
	for _, name := range names {
		answer, isKnown := answers[name]
		if !isKnown && slices.Contains(failed, name) {
			continue
		}

		var err error
		if !isKnown {
			answer, err = askThrough(c.Context(), through, name, documents.Node(name))
		}

		if err != nil {
			warn(c, name, err)
		} else if err := checkIdentity(answer, name, documents.Node(name)); err != nil {
			identityErr = errors.Join(identityErr, fmt.Errorf("the host that answers for %s gets no passwords: %w", name, err))
		} else {
			keys[name] = answer.Recipient
		}
	}
	return keys, identityErr
}

func warn(c *cobra.Command, host string, err error) {
	lines := strings.Split(err.Error(), "\n")
	display.Printf(c.ErrOrStderr(), "Warning: cannot ask %s for its key: %s\n", host, lines[0])
	for _, line := range lines[1:] {
		display.Printf(c.ErrOrStderr(), "  %s\n", line)
	}
}

// checkIdentity keeps the passwords from a host of the same name in another cluster. n may be nil.
func checkIdentity(answer HostKey, name string, n *schema.Node) error {
	switch {
	case answer.Node != name:
		return fmt.Errorf("ssh has led to the node %.80q; correct ~/.ssh/config", answer.Node)
	case n == nil || answer.Is(n):
		return nil
	case n.PublicKey != "":
		return fmt.Errorf("its node key is not that of the Node at %s. If you have installed it again, set `publicKey: %.44s` there",
			n.Place, answer.PublicKey)
	}
	return fmt.Errorf("it has no address of the Node at %s; correct that, or ~/.ssh/config", n.Place)
}

func askThrough(ctx context.Context, through remote.Host, name string, n *schema.Node) (answer HostKey, err error) {
	node := remote.Node{Name: name, RunDir: cmdutil.DefaultRunDir}
	if n != nil && len(n.Addresses) > 0 {
		node.Address = n.Addresses[0].String()
	}

	for _, way := range through.WaysTo(ctx, node) {
		if answer, err = ask(ctx, way); !errors.Is(err, remote.ErrConnection) {
			return answer, err
		}
	}
	return answer, fmt.Errorf("%w\nIf it is up, name it with --host [USER@]HOST", err)
}

// ask puts the messages of ssh and the host into its error, because another way may work.
func ask(ctx context.Context, h remote.Host) (HostKey, error) {
	var messages bytes.Buffer
	h.Log = &messages

	answer, err := KeyCall.Call(ctx, h, struct{}{})
	if failure, ok := errors.AsType[*remote.ExitError](err); ok {
		err = fmt.Errorf("its command has ended with %w", failure)
		if failure.IsDenied {
			err = fmt.Errorf("%w; to be root there, add --sudo", err)
		}
	}

	if err != nil && messages.Len() > 0 {
		err = fmt.Errorf("%w\n%s", err, strings.TrimSpace(messages.String()))
	}
	return answer, err
}

package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// enrollCall returns the documents of a new node. Only the user's directory has those that are not pushed yet.
const enrollCall remote.Procedure[enrollRequest, schema.File] = "enroll"

type enrollRequest struct {
	Documents []schema.File     `json:"documents"`
	Underlay  string            `json:"underlay,omitempty"`
	Subnets   []string          `json:"subnets,omitempty"`
	Labels    map[string]string `json:"labels,omitempty"`
}

func nodeFile(node string) string { return "nodes/" + node + ".yaml" }

func (f *enrollFlags) run(c *cobra.Command, args []string) error {
	h, isRemote := cmdutil.RemoteHost(c)
	hasAny := func(flags ...string) bool { return slices.ContainsFunc(flags, c.Flags().Changed) }
	from := cmp.Or(f.from, os.Getenv(remote.Variable))

	switch {
	case len(args) == 0 && hasAny("from", "label"):
		return errors.New("--from and --label need DIR, the directory of your documents")
	case len(args) == 0 && isRemote:
		return cmdutil.Forward(c, h, nil, f.program)
	case len(args) == 0:
		return f.runHere(c)
	case !cmdutil.HasHostFlag(c):
		return errors.New("with DIR, --host must name the new host")
	case from == "" || from == h.Destination:
		return fmt.Errorf("--from or %s must name a running node, whose settings the new host gets", remote.Variable)
	case hasAny("config", "node", "state-dir", "run-dir"):
		return errors.New("--config, --node, --state-dir and --run-dir cannot be used with DIR; a node has the name of its host")
	}
	return f.addHost(c, h, from, args[0])
}

// addHost sets a new host up like a running node, and writes its documents. All checks come before the host gets a secret.
func (f *enrollFlags) addHost(c *cobra.Command, h remote.Host, from, dir string) error {
	files, config, err := scaffold.ReadDocuments(dir)
	if err != nil {
		return exit.FromDaemon(err)
	}

	host, err := describeCall.Call(c.Context(), h, struct{}{})
	if err != nil {
		return cmdutil.RemoteError(h, err)
	}

	setup := setupRequest{Setup: provision.Setup{Deploy: f.deploy}, Timeout: time.Minute}
	member, err := setup.join(c, h, host, from)
	if err != nil {
		return err
	}
	if err := checkNewcomer(config, host, member); err != nil {
		return exit.With(exit.Runtime, err)
	}
	if err := checkLockoutOn(c.Context(), h, host.Node, files); err != nil {
		return err
	}

	setUp := func(documents []schema.File) error {
		if !f.takePorts {
			setup.Documents = documents
		}
		return setup.send(c, h, host)
	}
	if n := config.Node(host.Node); n != nil {
		display.Printf(c.OutOrStdout(), "Kept the Node %s at %s. To change its labels or addresses, edit it.\n", host.Node, n.Place)
		if err := setUp(files); err != nil {
			return err
		}

		if step := secretsStep(h, host.Node, dir); step != "" {
			display.Printf(c.OutOrStdout(), "If it was installed again, give it its passwords, commit and push:\n\n  %s\n", step)
		}
		return nil
	}

	file, err := enrollCall.Call(c.Context(), h, enrollRequest{Documents: files, Underlay: f.underlay, Subnets: f.subnets, Labels: f.labels})
	if err != nil {
		return cmdutil.RemoteError(h, err)
	}

	file.Path = nodeFile(host.Node)
	change := scaffold.Change{Dir: dir}
	if err := change.Create(file); err != nil {
		return exit.With(exit.Runtime, err)
	}

	err = change.Write(c.Context(), c.OutOrStdout(), func() error {
		if err := checkEnrolled(dir, config, host.Node); err != nil {
			return err
		}
		return setUp(append(files, file))
	})
	if err == nil {
		warnOfErrors(c.ErrOrStderr(), config)
		writeJoinSteps(c.OutOrStdout(), config, host.Node, secretsStep(h, host.Node, dir))
	}
	return exit.FromDaemon(err)
}

// checkNewcomer refuses to mix up two clusters, or two hosts of one name.
func checkNewcomer(config *schema.Config, host, member provision.Host) error {
	switch n := config.Node(host.Node); {
	case strings.Contains(host.Node, "/"):
		return fmt.Errorf("%q is no name for a node", host.Node)
	case !member.Is(config.Node(member.Node)):
		return fmt.Errorf("the documents have no Node with the name and the key or address of %s; name one of their nodes in --from",
			member.Node)
	case n != nil && !host.Is(n):
		return fmt.Errorf("the Node %s at %s has the key or address of another host\n"+
			"Give the new one another name with `hostnamectl set-hostname`. "+
			"If it replaces that host, see docs/guides/nodes.md", host.Node, n.Place)
	}
	return nil
}

// checkEnrolled makes sure that a host has added its Node and its Subnets to a directory, and nothing else.
func checkEnrolled(dir string, former *schema.Config, node string) error {
	_, config, err := scaffold.ReadDocuments(dir)
	if err != nil {
		return err
	}

	own := 1
	for _, s := range config.Subnets {
		if s.Node == node {
			own++
		}
	}

	switch {
	case config.Node(node) == nil:
		return fmt.Errorf("nodes would not read %s; see .poplinignore", nodeFile(node))
	case config.Documents != former.Documents+own:
		return fmt.Errorf("%s has sent other documents than its own", node)
	case len(config.Unsafe) > len(former.Unsafe): // nodes would hold the commit back
		return fmt.Errorf("nothing was changed, because the documents would fail with %s:\n%s\nEdit them, and repeat the command",
			node, describeErrors(config.Unsafe))
	}
	return nil
}

// describeErrors returns a line with the place and the message of each error.
func describeErrors(all schema.Diagnostics) string {
	lines := lists.Map(all, func(d schema.Diagnostic) string {
		return fmt.Sprintf("  %s: %s", schema.Place{File: d.File, Line: d.Line}, d.Message)
	})
	return strings.Join(lines, "\n")
}

// warnOfErrors prints the errors with which nodes run some documents, although `poplin validate` fails. config may be nil.
func warnOfErrors(out io.Writer, config *schema.Config) {
	if config != nil && len(config.Unsafe) > 0 {
		display.Printf(out, "Warning: correct these errors of the documents before you commit:\n")
		for line := range strings.Lines(describeErrors(config.Unsafe)) {
			display.Printf(out, "%s\n", strings.TrimSuffix(line, "\n"))
		}
	}
}

// secretsStep returns the line with which a node gets the passwords of its Projects, or "" if it needs none.
func secretsStep(h remote.Host, node, dir string) string {
	_, config, err := scaffold.ReadDocuments(dir)
	needsKey := func(p *schema.Project) bool { return p.Decrypt && slices.Contains(p.Nodes, node) }
	if err != nil || !slices.ContainsFunc(config.Projects, needsKey) {
		return ""
	}

	command := text.Command("poplin secrets --host %s %s", h.Destination, dir)
	if h.Sudo {
		command += " --sudo"
	}
	return command
}

func writeJoinSteps(out io.Writer, config *schema.Config, node, firstStep string) {
	cluster := config.Cluster
	if relays := config.Relays(); len(relays) > 0 {
		display.Printf(out, "\n%s must reach UDP port %d of %s.", node, cluster.Overlay.WireGuardPort(), strings.Join(relays, ", "))
	} else {
		display.Printf(out, "\nThe nodes must reach each other at port %d (TCP and UDP), and at that of the overlay.", cluster.Gossip.Port)
	}

	display.Printf(out, " The host joins with the next commit:\n\n")
	if firstStep != "" {
		display.Printf(out, "  %s\n", firstStep)
	}
	display.Printf(out, "  %s\n", text.Command("git add --all && git commit -m %s && git push", "Add "+node))
}

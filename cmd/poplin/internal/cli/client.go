package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clients"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/access"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

const endpointUsage = "where the client reaches its node (default: the address of the Node, and the port of the Cluster)"

const splitDNSUsage = "ask the node only for names of the cluster, on linux (with systemd-resolved), macos or windows"

type clientFlags struct {
	request clients.Request
	options clients.FileOptions
	qr      bool
	file    string
}

func newClientCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "client",
		Short: "Let a laptop or phone into the cluster",
		Long: `Let a laptop or phone into the cluster, as a Pod with a WireGuard key. To revoke
a client, delete its document. poplin status pods lists the clients of a node.`,
		Example: "  poplin client add ada --node vps --file ada.conf network",
		Args:    cobra.NoArgs,
	}
	c.AddCommand(newClientAddCommand(), newClientRekeyCommand(), newClientShowCommand())
	return c
}

func newClientAddCommand() *cobra.Command {
	var f clientFlags
	c := &cobra.Command{
		Use:   "add [NAMESPACE/]NAME --node NODE DIR",
		Short: "Write the Pod of a WireGuard client, and print its file",
		Long: `Write the Pod of a new WireGuard client into DIR/clients, and print the file
for wg-quick or a WireGuard app. Only that file has the private key. Commit the
Pod to let the client in, and delete it to revoke the client.

Prefer --file to a redirection: the shell empties an existing file, and with it
the only copy of a key, before the command starts.

The client reaches pods, Services and DNS through its node. NetworkPolicy
selects it by the label client=NAME, and by those of --label.

The node needs its key and a pinned Subnet in the documents, which poplin enroll
prints, and an open UDP port: 51820 by default.`,
		Example: `  poplin client add ada --node vps --label team=dev --file ada.conf network
  poplin client add ada-phone --node vps --qr network`,
		Args: nameAndDirectory,
		RunE: f.add,
	}

	flags := c.Flags()
	flags.StringVar(&f.request.Node, "node", "", "node to which the client connects")
	flags.StringToStringVarP(&f.request.Labels, "label", "l", nil, "a label of the Pod as `KEY=VALUE`; repeat it for several")
	f.addKeyFlags(c)
	return c
}

func newClientShowCommand() *cobra.Command {
	var f clientFlags
	c := &cobra.Command{
		Use:   "show [NAMESPACE/]NAME DIR",
		Short: "Print the file of a client again, without its private key",
		Long: `Print the file of a WireGuard client as the documents in DIR need it, for
example after its node got another key. Copy PrivateKey from the former file,
and repeat --endpoint and --split-dns if the client was added with them.`,
		Example: "  poplin client show ada network",
		Args:    nameAndDirectory,
		RunE:    f.show,
	}
	c.Flags().Var(&f.options.Endpoint, "endpoint", endpointUsage)
	c.Flags().Var(&f.options.SplitDNS, "split-dns", splitDNSUsage)
	return c
}

func nameAndDirectory(_ *cobra.Command, args []string) error {
	if len(args) != 2 {
		return errors.New("two arguments are required: the NAME of the client, and the DIR of the documents")
	}
	return nil
}

func (f *clientFlags) add(c *cobra.Command, args []string) (err error) {
	if f.request.Node == "" {
		return errors.New("--node is required: the node to which the client connects")
	}
	if f.request.Name, err = schema.ParseName(args[0]); err != nil {
		return err
	}

	dir := args[1]
	privateKey, err := f.chooseKey(c, dir)
	if err != nil {
		return err
	}

	document, config, err := f.newDocument(c, dir)
	if err != nil {
		return err
	}

	if clone := cloneBelow(dir, config.Cluster.Place.File); clone != "" {
		return fmt.Errorf("nothing was written, because the Pod would be outside of the git repository %s; use that as DIR", clone)
	}

	output, err := f.render(config, f.request.Name, privateKey)
	if err != nil {
		return err
	}

	if err := f.writeClient(c.Context(), c.OutOrStdout(), dir, document, output); err != nil {
		return exit.With(exit.Runtime, err)
	}
	f.writeNextSteps(c.ErrOrStderr(), config, filepath.Join(dir, document.Path))
	return nil
}

// newDocument returns the file with the Pod, and the documents of a directory as they are with it.
func (f *clientFlags) newDocument(c *cobra.Command, dir string) (schema.File, *schema.Config, error) {
	tree, err := cmdutil.ReadSource(c, dir)
	if err != nil {
		return schema.File{}, nil, err
	}
	config, err := cmdutil.ParseFiles(tree.Files)
	if err != nil {
		return schema.File{}, nil, err
	}

	document, err := f.request.Document(config)
	if err != nil {
		return schema.File{}, nil, err
	}

	config, diagnostics := parser.New().Parse(append(tree.Files, schema.File{Path: "(new client)", Content: document.Content}))
	if config == nil {
		diagnostics.WriteText(c.ErrOrStderr(), cmdutil.IsColourTerminal(c.ErrOrStderr()))
		return schema.File{}, nil, errors.New("nothing was written, because the arguments give an invalid Pod")
	}
	if clients.Find(config, f.request.Name) == nil {
		return schema.File{}, nil, errors.New("nothing was written, because nodes would ignore the Pod")
	}
	return document, config, nil
}

// cloneBelow returns the git clone below dir that has a file of the documents, or "". Submodules do not count.
func cloneBelow(dir, file string) string {
	for parent := filepath.Dir(file); parent != filepath.Dir(parent); parent = filepath.Dir(parent) {
		if info, err := os.Stat(filepath.Join(dir, parent, ".git")); err == nil && info.IsDir() {
			return filepath.Join(dir, parent)
		}
	}
	return ""
}

func (f *clientFlags) writeNextSteps(w io.Writer, config *schema.Config, path string) {
	node := f.request.Node
	pod := clients.Find(config, f.request.Name)

	display.Printf(w, "Created %s. Commit it, and open UDP port %d of %s.\n", path, config.Cluster.Overlay.WireGuardPort(), node)
	display.Printf(w, "Client %s: %s.\n", pod.Meta.Name, access.EgressLimits(config, pod))

	switch dns := config.Cluster.DNS; {
	case !dns.Enabled:
	case f.options.SplitDNS == "macos" || f.options.SplitDNS == "windows":
		display.Printf(w, "For the names of the cluster, run the command in the file's comment once on the laptop.\n")
	case f.qr && strings.HasSuffix(dns.Domain, ".local"):
		display.Printf(w, "Note: a phone may look for %s only by mDNS; a spec.dns.domain such as cluster.internal avoids that\n", dns.Domain)
	}

	f.warnOfPrivateEndpoint(w, config.Node(node))
	for _, s := range config.Services {
		if s.Namespace == pod.Namespace && len(s.Selector) > 0 && pod.HasLabels(s.Selector) {
			display.Printf(w, "Warning: Service %s selects these labels, and would send connections to the client\n", s.Meta.Name)
		}
	}
}

func (f *clientFlags) warnOfPrivateEndpoint(w io.Writer, n *schema.Node) {
	if a := n.Advertise.Addr(); a.IsPrivate() && n.AdvertiseName == "" && f.options.Endpoint == (clients.Endpoint{}) {
		display.Printf(w, "Warning: the client reaches %s only in its private network; --endpoint sets a public address\n", a)
	}
}

// readClient reads the directory that the arguments name, and finds their client.
func readClient(c *cobra.Command, args []string) ([]schema.File, *schema.Config, *schema.Pod, error) {
	name, err := schema.ParseName(args[0])
	if err != nil {
		return nil, nil, nil, err
	}

	tree, err := cmdutil.ReadSource(c, args[1])
	if err != nil {
		return nil, nil, nil, err
	}
	config, err := cmdutil.ParseFiles(tree.Files)
	if err != nil {
		return nil, nil, nil, err
	}

	pod := clients.Find(config, name)
	if pod == nil || !pod.IsClient() {
		return nil, nil, nil, fmt.Errorf("the documents have no client %s", name)
	}
	return tree.Files, config, pod, nil
}

// render returns the file of a client, or its QR code.
func (f *clientFlags) render(config *schema.Config, name schema.Name, privateKey string) (string, error) {
	output, err := clients.File(config, clients.Find(config, name), f.options, privateKey)
	if err != nil || !f.qr {
		return output, err
	}
	return clients.QRCode(output)
}

// writeOutput prints the file of a client, or saves it.
func (f *clientFlags) writeOutput(out io.Writer, output string) error {
	if f.file != "" {
		return cmdutil.CreateFile(f.file, []byte(output), 0o600)
	}
	_, err := io.WriteString(out, output)
	return err
}

func (f *clientFlags) show(c *cobra.Command, args []string) error {
	_, config, pod, err := readClient(c, args)
	if err != nil {
		return err
	}

	output, err := clients.File(config, pod, f.options, "")
	if err != nil {
		return err
	}
	_, err = io.WriteString(c.OutOrStdout(), output)
	return exit.With(exit.Runtime, err)
}

// writeClient creates the document, and prints or saves the output. If either fails, no document stays.
func (f *clientFlags) writeClient(ctx context.Context, out io.Writer, dir string, document schema.File, output string) error {
	path := filepath.Join(dir, document.Path)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := cmdutil.CreateFile(path, document.Content, 0o644); err != nil {
		return err
	}

	tree, err := clone.Read(ctx, dir)
	if err == nil && !slices.ContainsFunc(tree.Files, func(f schema.File) bool { return bytes.Equal(f.Content, document.Content) }) {
		err = fmt.Errorf("nothing was written, because nodes would not read %s; see .poplinignore", path)
	}
	if err == nil {
		err = f.writeOutput(out, output)
	}

	if err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

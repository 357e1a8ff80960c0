// Package setup implements the commands that set up a cluster and its hosts: init, enroll, key and sync.
package setup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/text"
)

// initFlags are the flags of init.
type initFlags struct {
	nodes, engines          []string
	cluster, pods, services string
	mesh, ingress           bool
	stateDir, acmeServer    string

	hostname string // the name that this host has as a node
}

func NewInitCommand() *cobra.Command {
	f := initFlags{hostname: cmdutil.DefaultNode()}
	c := &cobra.Command{
		Use:   "init --host [USER@]HOST | --node NODE... [DIR]",
		Short: "Write the first documents of a new cluster",
		Long: `Write the first documents of a new cluster. No file is overwritten.

With --host, run it in your clone. It asks that host for its name and networks,
writes the documents for web sites to DIR or here, and has git sign your
commits. A host with a public address gets --mesh.

With --node, it writes a Cluster, its Nodes, and the service hello to try the
network. With DIR, it writes only the documents, for poplin push or for git. It
asks a node that is given as USER@HOST for its name, address and networks,
through ssh. Without DIR, run it as root on one of the nodes. It then writes the
documents to /etc/poplin/config, creates a gossip key, and prints the next
steps.

The ranges have the families that all nodes have. Those for IPv6 are
fd00:244::/48 and fd00:96::/112. For both families, name each node twice. If
this host or one that init asks uses a part of a default range, another range is
chosen.

The firewall is enforced on the hosts that init asks, and on the one on which it
runs as root. The ports that they serve already get entries. Other nodes only
audit, and so does a host that routes, forwards ports, or runs VRRP or a VPN.
Nodes with public addresses get the backend wireguard.

With --mesh, hosts behind NAT can join. Run it as root on a host with a public
address, also with DIR, and name only that node. It gets its key, and becomes
the relay. Other hosts join with poplin enroll. Behind a router that forwards
a UDP port, ADDRESS may be a DNS name, and may end with that port.`,
		Example: `  poplin init --host root@alpha
  poplin init network --node root@alpha --node root@beta
  poplin init --node alpha=192.168.1.10 --node beta=192.168.1.11
  poplin init --node alpha=192.168.1.10 --runtime-pods docker
  poplin init --mesh --node vps=203.0.113.10
  poplin init --mesh --node nas=home.example.net:4500`,
		Args: cobra.MaximumNArgs(1),
		RunE: f.run,
	}
	f.register(c)
	cmdutil.AddRemoteFlags(c, "start the cluster on `[USER@]HOST`, which ssh reaches")
	return c
}

func (f *initFlags) register(c *cobra.Command) {
	c.Flags().StringSliceVar(&f.nodes, "node", nil,
		"a node as USER@HOST for ssh, or as NAME=ADDRESS with its hostname in lower case, without the domain; repeat it for each node")
	c.Flags().StringVar(&f.cluster, "cluster", "poplin", "name of the cluster, which cannot change later")
	c.Flags().StringVar(&f.pods, "pod-cidr", "10.244.0.0/16", "range of the addresses of pods")
	c.Flags().StringVar(&f.services, "service-cidr", "10.96.0.0/16", "range of cluster IPs")
	c.Flags().StringSliceVar(&f.engines, "runtime-pods", nil,
		"`engine` whose containers become pods: docker, podman or cni; repeat it for several. "+
			"Whoever starts a container can join any Service")
	c.Flags().BoolVar(&f.mesh, "mesh", false, "start a mesh across sites, with this host as its relay")
	c.Flags().BoolVar(&f.ingress, "ingress", false, "serve web sites from Docker's containers, instead of hello (default with --host)")
	c.Flags().StringVar(&f.acmeServer, "acme-server", scaffold.LetsEncrypt,
		"with --ingress, the `URL` of the authority that issues certificates")
	c.Flags().StringVar(&f.stateDir, "state-dir", cmdutil.DefaultStateDir,
		"directory for persistent state, in which --mesh creates the host's key")
	_ = c.RegisterFlagCompletionFunc("runtime-pods", cobra.FixedCompletions(initEngines(), cobra.ShellCompDirectiveNoFileComp)) // it exists
}

func initEngines() []string { return []string{"docker", "podman", "cni"} }

// runtimePodsLine returns the line of the Cluster that allows some engines, or "" for none.
func runtimePodsLine(engines []string) (string, error) {
	var distinct []string
	for _, engine := range engines {
		if !slices.Contains(initEngines(), engine) {
			return "", fmt.Errorf("--runtime-pods %q: must be docker, podman or cni", engine)
		}
		if !slices.Contains(distinct, engine) {
			distinct = append(distinct, engine)
		}
	}

	if len(distinct) == 0 {
		return "", nil
	}
	return "  runtimePods: [" + strings.Join(distinct, ", ") + "]\n", nil
}

func (f *initFlags) run(c *cobra.Command, args []string) error {
	switch h, isRemote := cmdutil.RemoteHost(c); {
	case slices.ContainsFunc(f.nodes, isLogin) && (len(args) == 0 || f.mesh || cmdutil.HasHostFlag(c)):
		return errors.New("--node USER@HOST needs DIR, and neither --host nor --mesh, as in `poplin init network --node root@alpha`")
	case cmdutil.HasHostFlag(c) || (isRemote && len(f.nodes) == 0):
		return f.runFor(c, h, cmdutil.DirOrCurrent(args))
	case f.ingress && len(args) == 0:
		return errors.New("--ingress needs DIR or --host, because hosts get their projects from git")
	case !cmdutil.IsLinux && f.mesh:
		return cmdutil.ErrNeedsLinux("init --mesh", cmdutil.UseHostFlag)
	case !cmdutil.IsLinux && len(args) == 0:
		return cmdutil.ErrNeedsLinux("init without DIR", "name a directory for the documents")
	}

	d, err := f.draft(c, args)
	if err != nil {
		return err
	}

	if len(args) == 0 {
		return exit.With(exit.Runtime, f.setUpHost(c, d))
	}

	err = writeFirstDocuments(c, args[0], d.files)
	if err == nil && len(d.hosts) > 0 && !f.ingress {
		writePushSteps(c, args[0], d)
	}
	return exit.With(exit.Runtime, err)
}

// warnOfMisfit prints what would go wrong with the documents on this host.
func warnOfMisfit(out io.Writer, config *schema.Config, node string, facts hostfit.Facts) {
	facts.UnderlayFromNode = true
	for _, finding := range hostfit.Check(config, node, facts) {
		display.Printf(out, "Warning: %s\n  Remedy: %s\n", finding.What, finding.Remedy)
	}
}

// findSelf returns the index of this host among the nodes, or -1 if it need not be one.
func (f *initFlags) findSelf(nodes initNodes, args []string) (int, error) {
	self := nodes.index(f.hostname)
	switch {
	case len(nodes) == 0 || len(args) == 1 && strings.Contains(args[0], "="):
		return 0, errors.New("each node needs its own --node NAME=ADDRESS; or name the first host with --host [USER@]HOST")
	case !cmdutil.IsLinux: // even if a node has its name
		return -1, nil
	case f.mesh && len(nodes) > 1:
		return 0, errors.New("--mesh takes only this node, because each host makes its own key; add the others with `poplin enroll`")
	case f.mesh && self < 0:
		return 0, fmt.Errorf("--mesh creates the key of this host, %q: run it on the public host, with its hostname as NAME", f.hostname)
	case self < 0 && len(args) == 0:
		return 0, fmt.Errorf("this host is not among the nodes: one of them must have the name %q", f.hostname)
	}
	return self, nil
}

// setUpHost writes the documents and a gossip key to their places on this host.
func (f *initFlags) setUpHost(c *cobra.Command, d initDraft) error {
	out := c.OutOrStdout()
	if err := writeFirstDocuments(c, cmdutil.DefaultConfig, d.files); err != nil {
		return err
	}
	if err := cmdutil.CreateFile(cmdutil.DefaultKeyFile, provision.NewGossipKey(), 0o600); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	addresses := d.firstAddresses()
	if f.mesh {
		writeMeshSteps(out, addresses[d.self], d.nodes[d.self].AdvertiseName)
	} else {
		WriteNextSteps(out, addresses, d.self, d.config.Cluster.Overlay.Backend)
	}
	return nil
}

// writeFirstDocuments writes files into a directory that has no documents yet. Compose files may be there.
func writeFirstDocuments(c *cobra.Command, dir string, files []schema.File) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	tree, err := source.Read(dir)
	if err != nil && !errors.Is(err, source.ErrEmpty) {
		return err
	}
	if slices.ContainsFunc(tree.Files, compose.IsDocument) {
		return fmt.Errorf("%s already has documents: edit them, or remove them to start again", dir)
	}

	change := scaffold.Change{Dir: dir}
	for _, file := range files {
		if err := change.Create(file); err != nil {
			return err
		}
	}

	if dir != cmdutil.DefaultConfig { // that of a host is in no repository
		if err := change.IgnoreDotEnv(); err != nil {
			return err
		}
	}

	if err := change.Write(c.Context(), c.OutOrStdout(), func() error { return nil }); err != nil {
		return err
	}

	if len(tree.Files) > 0 {
		display.Printf(c.OutOrStdout(), "Nodes would read %s as a document: pass it to `poplin site add`, or list it in .poplinignore.\n",
			tree.Files[0].Path)
	}
	if config, _ := parser.New().Parse(files); config != nil {
		writeFirewallHint(c.OutOrStdout(), config)
	}
	return nil
}

// WriteNextSteps prints the commands that start the cluster from the node with the
// index self.
func WriteNextSteps(out io.Writer, addresses []netip.Addr, self int, backend schema.Backend) {
	display.Printf(out, "The gossip key is in %s. Keep it secret, and out of git.\n", cmdutil.DefaultKeyFile)
	display.Printf(out,
		"\nInstall Poplin on all nodes, and open the ports 8286 (TCP and UDP) and %d (UDP)\nbetween them. Then run these commands here:\n\n",
		backend.DefaultPort())
	for i, a := range addresses {
		host := strings.TrimSuffix(netip.AddrPortFrom(a, 0).String(), ":0") // IPv6 in brackets
		if i != self {
			display.Printf(out, "  %s && %s\n", text.Command("scp -rp /etc/poplin/config /etc/poplin/gossip.key %s", "root@"+host+":/etc/poplin/"),
				text.Command("ssh -n %s systemctl enable --now poplin", "root@"+a.String()))
		}
	}
	display.Printf(out, "  systemctl enable --now poplin poplin-hello\n  %s\n", helloRequests(addresses))
}

// helloRequests returns the command that asks the service hello at each address.
func helloRequests(addresses []netip.Addr) string {
	command := "curl -sS --retry 5 --retry-all-errors"
	for _, a := range addresses {
		command += text.Command(" %s", "http://"+netip.AddrPortFrom(a, 30000).String())
	}
	return command
}

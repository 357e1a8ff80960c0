package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/page"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/project"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/push"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/secrets"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/nodekeys"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// NewRemoteCommand returns the host's side of --host. It can do nothing that its user could not do in a shell.
func NewRemoteCommand(program cmdutil.Options) *cobra.Command {
	c := &cobra.Command{
		Use:     remote.Command + " REQUEST",
		Short:   "Answer a poplin that calls through ssh",
		Example: "  poplin remote tunnel /run/poplin",
		Hidden:  true,
		Args:    cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case args[0] == remote.TunnelCommand && len(args) == 2:
				return serveTunnel(c, args[1], program)
			case args[0] == deploy.OrderCommand && len(args) == 3:
				return project.ServeOrder(c, args[1], args[2])
			case args[0] == remote.ConnectCommand && len(args) == 4:
				return project.ServeConnection(c, args[1], args[2], args[3])
			}

			// A connection that breaks must not end a setup halfway.
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE, syscall.SIGHUP)

			if len(args) == 2 {
				if err := os.Setenv(remote.ConnectionVariable, args[1]); err != nil {
					return err
				}
			}

			switch args[0] {
			case string(describeCall):
				return serve(c, describeCall, describeHost)
			case string(secrets.KeyCall):
				return serve(c, secrets.KeyCall, tellKey)
			case string(initCall):
				return serve(c, initCall, draftForHost)
			case string(surveyCall):
				return serve(c, surveyCall, surveyHost)
			case string(lockoutCall):
				return serve(c, lockoutCall, checkLockoutForCaller)
			case string(enrollCall):
				return serve(c, enrollCall, enrollHost)
			case string(setupCall):
				return serve(c, setupCall, setUpForCaller)
			}
			return fmt.Errorf("the host's release of Poplin, %s, does not know the request %q", cmdutil.ReadBuild(program.Release).Version, args[0])
		},
	}
	c.AddCommand(push.NewHostCommand(program, checkFirstPush))
	return c
}

func serveTunnel(c *cobra.Command, runDir string, program cmdutil.Options) error {
	if err := page.CheckSocketAccess(runDir); err != nil {
		return err
	}

	socket := filepath.Join(runDir, api.SocketName)
	return exit.With(exit.Runtime, remote.ServeTunnel(c.Context(), c.InOrStdin(), c.OutOrStdout(),
		cmdutil.ReadBuild(program.Release).Version, socket))
}

// serve answers on standard output. All that the handler prints reaches the user as standard error.
func serve[Request, Answer any](c *cobra.Command, p remote.Procedure[Request, Answer],
	handle func(*cobra.Command, Request) (Answer, error)) error {
	out := c.OutOrStdout()
	c.SetOut(c.ErrOrStderr())
	return p.Serve(c.InOrStdin(), out, func(r Request) (Answer, error) { return handle(c, r) })
}

// nodeName returns the name that the daemon of this host has, or will have.
func nodeName(ctx context.Context) string {
	status, _ := api.NewClient(cmdutil.DefaultRunDir).BriefStatus(ctx) // it need not run
	return cmp.Or(status.Node, provision.ConfiguredNode(), cmdutil.DefaultNode())
}

func describeHost(c *cobra.Command, _ struct{}) (provision.Host, error) {
	h, err := provision.ReadHost(c.Context(), nodeName(c.Context()), cmdutil.DefaultStateDir, cmdutil.DefaultKeyFile)
	return h, exit.With(exit.Runtime, err)
}

func tellKey(c *cobra.Command, _ struct{}) (secrets.HostKey, error) {
	h, err := describeHost(c, struct{}{})
	if err != nil {
		return secrets.HostKey{}, err
	}
	return secrets.ReadHostKey(c, h)
}

// draftForHost returns the first documents of a cluster that starts on this host.
func draftForHost(c *cobra.Command, r initRequest) ([]schema.File, error) {
	f := initFlags{hostname: nodeName(c.Context())}
	f.register(c)
	if err := c.Flags().Parse(r.Flags); err != nil {
		return nil, err
	}
	if !c.Flags().Changed("ingress") {
		f.ingress = true
	}

	if len(f.nodes) == 0 {
		addresses, err := defaultAddresses(c.Context(), f.stateDir)
		if err != nil {
			return nil, exit.With(exit.Runtime, fmt.Errorf("%w; add --node %s=ADDRESS", cmp.Or(errors.Unwrap(err), err), f.hostname))
		}

		for _, a := range stableAddresses(addresses) {
			f.nodes = append(f.nodes, f.hostname+"="+a.String())
		}

		// The next host is somewhere on the internet, too.
		if !c.Flags().Changed("mesh") {
			f.mesh = !schema.IsBehindNAT(addresses[0])
		}
	}

	d, err := f.draft(c, nil)
	return d.files, err
}

// surveyHost answers surveyCall. It refuses a host that has a cluster, because a push of new documents would replace that.
func surveyHost(c *cobra.Command, r surveyRequest) (s survey, err error) {
	host, err := describeHost(c, struct{}{})
	if err != nil {
		return s, err
	}
	if _, err := source.Read(cmdutil.DefaultConfig); err == nil {
		return s, exit.With(exit.Runtime, fmt.Errorf("%s has documents already, so it belongs to a cluster; copy them from %s",
			host.Node, cmdutil.DefaultConfig))
	}

	addresses, err := defaultAddresses(c.Context(), cmdutil.DefaultStateDir)
	if err != nil {
		return s, exit.With(exit.Runtime, fmt.Errorf("%w; name this host as --node %s=ADDRESS", cmp.Or(errors.Unwrap(err), err), host.Node))
	}

	s = survey{Node: host.Node, Addresses: stableAddresses(addresses), Facts: readHostFacts(c.ErrOrStderr(), true)}
	if len(r.Documents) == 0 {
		return s, nil
	}

	config, err := cmdutil.ParseFiles(r.Documents)
	if err == nil {
		s.Firewall = inspectFirewall(c.Context(), config, s.Node, s.Facts)
	}
	return s, err
}

// checkFirstPush implements push.FirstCheck. It fails for a firewall that would lock the user out.
func checkFirstPush(c *cobra.Command, node string, documents []schema.File) (harmful []api.Consequence, err error) {
	if _, err := checkLockoutForCaller(c, lockoutRequest{Documents: documents}); err != nil {
		return nil, err
	}

	taken, err := findTakenPorts(c, node, documents)
	for _, finding := range taken {
		harmful = append(harmful, api.Consequence{Severity: api.Harmful, What: finding.What})
	}
	return harmful, err
}

// findTakenPorts returns the ports that some documents would take from programs of this host.
func findTakenPorts(c *cobra.Command, node string, documents []schema.File) ([]hostfit.Finding, error) {
	config, err := cmdutil.ParseFiles(documents)
	if err != nil {
		return nil, err
	}

	findings := hostfit.Check(config, node, readHostFacts(c.ErrOrStderr(), true))
	return slices.DeleteFunc(findings, func(f hostfit.Finding) bool { return f.Code != "port-taken" }), nil
}

// stableAddresses leaves out the IPv6 address of a host behind NAT, whose provider may change it any night.
func stableAddresses(underlay []netip.Addr) []netip.Addr {
	if slices.ContainsFunc(underlay, schema.IsBehindNAT) {
		return underlay[:1]
	}
	return underlay
}

// enrollHost returns the documents with which this host joins those of the request.
func enrollHost(c *cobra.Command, r enrollRequest) (schema.File, error) {
	config, err := cmdutil.ParseFiles(r.Documents)
	if err != nil {
		return schema.File{}, err
	}

	f := enrollFlags{node: nodeName(c.Context()), stateDir: cmdutil.DefaultStateDir, underlay: r.Underlay, subnets: r.Subnets}
	host, err := f.hostOfFlags(c.Context())
	if err != nil {
		return schema.File{}, err
	}

	host.Config = config
	enrollment, err := nodekeys.Join(host)
	if err != nil {
		return schema.File{}, exit.With(exit.Runtime, err)
	}
	enrollment.Node.Addresses = stableAddresses(enrollment.Node.Addresses)
	enrollment.Node.Labels = r.Labels

	facts := readHostFacts(c.ErrOrStderr(), true)
	enrollment.Firewall = joinFirewall(c.Context(), c.ErrOrStderr(), config, f.node, facts)

	file := schema.File{Path: nodeFile(f.node), Content: []byte(enrollment.YAML(config))}
	if config, err = cmdutil.ParseFiles(append(r.Documents, schema.File{Path: "(new node)", Content: file.Content})); err != nil {
		return schema.File{}, err
	}

	for _, warning := range enrollment.Warnings {
		display.Printf(c.ErrOrStderr(), "Warning: %s\n", warning)
	}
	warnOfMisfit(c.ErrOrStderr(), config, f.node, facts)
	return file, nil
}

// checkPortsAreFree protects the programs of a host without documents. A daemon holds back only the revisions after its first.
func checkPortsAreFree(c *cobra.Command, documents []schema.File) error {
	if _, err := source.Read(cmdutil.DefaultConfig); err == nil || len(documents) == 0 {
		return nil
	}

	taken, err := findTakenPorts(c, nodeName(c.Context()), documents)
	if len(taken) == 0 {
		return err
	}
	return exit.With(exit.Runtime, fmt.Errorf("nothing was changed, because %s, which would lose its visitors\nRemedy: %s\n"+
		"To go on anyway, as before you adopt a running project, add --take-ports", taken[0].What, taken[0].Remedy))
}

// setUpForCaller is `sync setup` with the files of the request.
func setUpForCaller(c *cobra.Command, r setupRequest) (answer SetupAnswer, err error) {
	if err := checkPortsAreFree(c, r.Documents); err != nil {
		return answer, err
	}

	dir, err := os.MkdirTemp("/run", "poplin-setup-")
	if err != nil {
		return answer, exit.With(exit.Runtime, err)
	}
	defer os.RemoveAll(dir)

	f := syncSetupFlags{timeout: r.Timeout}
	if f.Settings, f.gossipKey, err = r.Unpack(dir); err != nil {
		return answer, exit.With(exit.Runtime, err)
	}

	f.Deploy = r.Deploy
	f.AcceptHostKey = r.AcceptHostKey
	f.AcceptRewrite = r.AcceptRewrite
	f.Confirm = func() bool {
		answer.NeedsAccess = true
		return false
	}

	switch err := f.runHere(c); {
	case answer.NeedsAccess:
		answer.Failure = err.Error()
		return answer, nil
	case err != nil:
		return answer, err
	}

	if r.Deploy && !provision.HasCompose(c.Context()) {
		display.Printf(c.ErrOrStderr(), "Warning: `docker compose` does not work on this host; install Docker and its plugin Compose\n")
	}
	if err := provision.StartNotifier(c.Context(), r.Notifications, c.ErrOrStderr()); err != nil {
		display.Printf(c.ErrOrStderr(), "Warning: this host sends no notifications (%v); repair the cause, and repeat the command\n", err)
	}
	return answer, nil
}

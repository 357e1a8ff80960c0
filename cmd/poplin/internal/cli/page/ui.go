// Package page implements `poplin ui`, which serves the web page.
package page

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/ui"
)

// DefaultAddress is where the page listens. The manual suggests the port before it for metrics.
const DefaultAddress = "127.0.0.1:8288"

// Announcement starts the line with the address of the page.
const Announcement = "The page is at"

// Options are the flags of ui and lab ui.
type Options struct {
	Listen  string
	hosts   []string
	noToken bool
}

// AddFlags adds them to a command.
func (o *Options) AddFlags(c *cobra.Command) {
	c.Flags().StringVar(&o.Listen, "listen", DefaultAddress, "address and port of the page; port 0 selects a free one")
	c.Flags().StringSliceVar(&o.hosts, "allow-host", nil, "host name by which browsers may ask for the page, besides localhost and addresses")
	c.Flags().BoolVar(&o.noToken, "no-token", false, "let everybody read the page who can connect to its port; for a page behind a login")
}

func NewCommand(program cmdutil.Options) *cobra.Command {
	var o Options
	var runDir string
	c := &cobra.Command{
		Use:   "ui",
		Short: "Serve a web page that shows the cluster",
		Long: `Serve a read-only web page of the whole cluster, as this node sees it: nodes,
revisions, problems, pods, services, history and denied connections.

The command needs no root, only the group poplin. It prints an address
with a random token. Whoever has that can read the page, until you press Ctrl-C.`,
		Example: "  poplin ui\n  poplin ui --host root@alpha   # from another machine",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if h, isRemote := cmdutil.RemoteHost(c); isRemote {
				tunnel, err := cmdutil.OpenTunnel(c, h, program)
				if err != nil {
					return err
				}
				defer tunnel.Close()
				return o.Serve(c, api.NewClientOver(tunnel.Dial))
			}

			if err := CheckSocketAccess(runDir); err != nil {
				return err
			}
			cmdutil.NoteIfNoNode(c)
			return o.Serve(c, api.NewClient(runDir))
		},
	}
	o.AddFlags(c)
	cmdutil.AddRemoteFlags(c, cmdutil.AskHostUsage)
	c.Flags().StringVar(&runDir, "run-dir", cmdutil.DefaultRunDir, cmdutil.RunDirUsage)
	return c
}

// CheckSocketAccess fails if this user may not ask the daemon. A daemon that is away is no error: the page waits for it.
func CheckSocketAccess(runDir string) error {
	conn, err := net.Dial("unix", filepath.Join(runDir, api.SocketName))
	if errors.Is(err, os.ErrPermission) {
		return exit.FromDaemon(fmt.Errorf("%w: %w", api.ErrUnreachable, err))
	}
	if err == nil {
		conn.Close()
	}
	return nil
}

// Serve prints the address of the page, and serves it until the context of the command ends.
func (o *Options) Serve(c *cobra.Command, daemon *api.Client) error {
	name, _, err := net.SplitHostPort(o.Listen)
	if err != nil {
		return exit.With(exit.Usage, fmt.Errorf("--listen %q is not ADDRESS:PORT, such as %s", o.Listen, DefaultAddress))
	}
	for _, host := range o.hosts {
		if host == "" || strings.ContainsAny(host, ":/*") {
			return exit.With(exit.Usage, fmt.Errorf("--allow-host %q is not a host name, such as poplin.example.com", host))
		}
	}

	l, err := net.Listen("tcp", o.Listen)
	if errors.Is(err, syscall.EADDRINUSE) {
		err = fmt.Errorf("%w; select another port with --listen", err)
	}
	if err != nil {
		return exit.With(exit.Runtime, err)
	}

	address := l.Addr().(*net.TCPAddr).AddrPort()
	switch {
	case address.Addr().IsLoopback():
	case o.noToken:
		display.Printf(c.ErrOrStderr(), "warning: the page has no login, and other hosts and pods can reach it at %s\n", o.Listen)
	default:
		display.Printf(c.ErrOrStderr(), "warning: other hosts reach the page at %s without encryption, which shows its token\n", o.Listen)
	}
	if address.Addr().IsUnspecified() {
		address = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), address.Port())
	}

	if name != "" {
		o.hosts = append(o.hosts, name)
	}
	handler, path := ui.Handler(daemon, o.hosts), "/"
	if !o.noToken {
		token := rand.Text()
		handler, path = ui.RequireToken(token, handler), "/"+token+"/"
	}

	// The command starts no browser, because all users could read the token in its arguments.
	display.Printf(c.OutOrStdout(), "%s http://%s%s\n", Announcement, address, path)
	return exit.With(exit.Runtime, ui.Serve(c.Context(), l, handler))
}

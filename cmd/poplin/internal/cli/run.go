//go:build linux

package cli

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/daemon"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/scraping"
	"github.com/poplin-net/poplin/schema/source"
)

func newRunCommand(program cmdutil.Options) *cobra.Command {
	host := cmdutil.HostFlags{Program: program}
	var own daemon.Options
	var join []string
	var mode string
	c := &cobra.Command{
		Use:   "run",
		Short: "Run the daemon of a node",
		Long: `Run the daemon of a node. It watches the directory of the documents, exchanges
state with the other nodes by gossip, and configures the kernel to match.

When the daemon stops, pods, routes and services stay, but DNS does not answer,
and with the backend udp nothing is sent to other nodes. 'poplin cleanup'
removes everything.`,
		Example: `  poplin run --config /etc/poplin/config --node node-1
  poplin run --once --config ./examples/pinned   # apply once, without gossip`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			o, err := host.Options(own)
			if err != nil {
				return err
			}
			if o.DNSRate < 0 || o.MetricsServices < 0 {
				return errors.New("--dns-rate and --metrics-services must not be negative")
			}
			if _, _, err := net.SplitHostPort(o.MetricsAddress); err != nil && o.MetricsAddress != "" && o.MetricsAddress != scraping.Off {
				return fmt.Errorf("--metrics-address: %w", err)
			}
			if o.Join, err = parseJoin(join); err != nil {
				return exit.With(exit.Usage, err)
			}
			if o.SourceMode, err = source.ParseMode(mode); err != nil {
				return exit.With(exit.Usage, err)
			}
			return runDaemon(c, o)
		},
	}
	host.Register(c.Flags())
	c.Flags().StringSliceVar(&join, "join", nil, "nodes to contact first, as ADDRESS or ADDRESS:PORT (default: those of the Node documents)")
	c.Flags().BoolVar(&own.Bootstrap, "bootstrap", false, "claim a subnet without waiting for another node; set it on one node only, to start a new cluster with that node alone")
	c.Flags().StringVar(&own.KeyFile, "key-file", cmdutil.DefaultKeyFile, "file of gossip keys, one per line")
	c.Flags().DurationVar(&own.SourceQuiet, "source-quiet", time.Second, "time without changes after which the directory is read")
	c.Flags().StringVar(&mode, "source", "auto", "method to watch the directory: auto, inotify or poll")
	c.Flags().BoolVar(&own.ExecProbes, "exec-probes", false, "run exec readiness probes, as the daemon's user; whoever writes the documents can then run commands on this node")
	c.Flags().BoolVar(&own.UnencryptedGossip, "unencrypted-gossip", false, "let the documents disable the encryption of gossip; whoever reaches the gossip port can then join the cluster")
	c.Flags().BoolVar(&own.Offloads, "overlay-offloads", true, "use segmentation offloads (GSO, GRO) in the udp backend; false works around bugs in kernels and network cards")
	c.Flags().IntVar(&own.DNSRate, "dns-rate", 0, "maximum number of DNS queries per second per client; 0 is unlimited")
	c.Flags().StringVar(&own.MetricsAddress, "metrics-address", "", "[ADDRESS]:PORT on which to serve /metrics to everybody, "+
		"without authentication, or off (default: as spec.metrics of the Cluster says)")
	c.Flags().IntVar(&own.MetricsServices, "metrics-services", 500, "maximum number of services that have metrics of their own")
	c.Flags().BoolVar(&own.Once, "once", false, "apply the documents once, without gossip, and exit; requires Subnet documents that name their node")
	return c
}

func runDaemon(c *cobra.Command, o daemon.Options) error {
	if o.Node == "" {
		return exit.With(exit.Usage, fmt.Errorf("--node is required, because this host has no hostname"))
	}
	d, err := daemon.New(o)
	if err != nil {
		return exit.With(exit.Runtime, err)
	}
	if o.Once {
		return exit.FromDaemon(d.Once(c.Context()))
	}
	return exit.With(exit.Runtime, d.Run(c.Context()))
}

func parseJoin(list []string) ([]netip.AddrPort, error) {
	out := make([]netip.AddrPort, len(list))
	for i, text := range list {
		if a, err := netip.ParseAddr(text); err == nil {
			out[i] = netip.AddrPortFrom(a, 0)
			continue
		}
		ap, err := netip.ParseAddrPort(text)
		if err != nil {
			return nil, fmt.Errorf("--join: %q is neither ADDRESS nor ADDRESS:PORT", text)
		}
		out[i] = ap
	}
	return out, nil
}

//go:build linux

package lab

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/page"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema/wake"
)

func newLabUICommand(name *string) *cobra.Command {
	var o page.Options
	cmd := &cobra.Command{
		Use:   "ui [NODE]",
		Short: "Serve the web page of a node of the lab",
		Long: `Serve the page of ` + "`poplin ui`" + ` on this machine, for a node of the lab: by default
the first one. The command ends with the lab. If another program has the default
port, it selects a free one.`,
		Example: "  poplin lab ui node-2",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := lab.Open(*name)
			if err != nil {
				return exit.With(exit.Runtime, err)
			}
			hosts, err := client.Hosts(cmd.Context())
			if err != nil {
				return exit.With(exit.Runtime, err)
			}

			i := slices.IndexFunc(hosts, func(h lab.HostInfo) bool { return len(h.Daemon) > 0 && (len(args) == 0 || h.Name == args[0]) })
			if i < 0 {
				return exit.With(exit.Usage, errors.New(strings.TrimSpace("the lab has no node "+strings.Join(args, ""))))
			}

			if o.Listen == page.DefaultAddress && isInUse(o.Listen) {
				o.Listen = "127.0.0.1:0"
			}

			ctx, cancel := context.WithCancel(cmd.Context())
			defer cancel()
			go cancelWithLab(ctx, client, cancel)

			cmd.SetContext(ctx)
			return o.Serve(cmd, client.Daemon(hosts[i]))
		},
	}
	o.AddFlags(cmd)
	return cmd
}

func isInUse(address string) bool {
	l, err := net.Listen("tcp", address)
	if err == nil {
		l.Close()
	}
	return err != nil
}

// cancelWithLab calls cancel when the lab has ended.
func cancelWithLab(ctx context.Context, client *lab.Client, cancel func()) {
	for client.Running() && wake.Wait(ctx, time.After(syncPoll)) {
	}
	cancel()
}

// startLabPage starts `poplin lab ui` as a process of its own, so that the page lasts as long as
// the lab, even a detached one. It copies the output up to the address of the page to out.
func startLabPage(name string, out io.Writer) error {
	output, input, err := os.Pipe()
	if err != nil {
		return err
	}
	defer output.Close()

	server := exec.Command("/proc/self/exe", "lab", "ui", "--name", name)
	server.Args[0] = "poplin"
	server.Stdout = input
	server.Stderr = input
	server.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = server.Start()
	input.Close()
	if err != nil {
		return err
	}

	for lines := bufio.NewScanner(output); lines.Scan(); {
		display.Printf(out, "%s\n", lines.Text())
		if strings.HasPrefix(lines.Text(), page.Announcement) {
			return server.Process.Release()
		}
	}
	return errors.Join(errors.New("the page has not started"), server.Wait())
}

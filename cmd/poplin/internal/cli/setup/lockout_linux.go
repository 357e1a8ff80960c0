package setup

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/host"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// checkLockoutForCaller answers lockoutCall. Its caller has come through ssh, so an unknown connection is an error.
func checkLockoutForCaller(c *cobra.Command, r lockoutRequest) (struct{}, error) {
	if err := checkLockoutHere(c.Context(), r.Documents, readConnection()); err != nil {
		return struct{}{}, exit.With(exit.Runtime, fmt.Errorf("nothing was changed, because %w", err))
	}
	return struct{}{}, nil
}

// checkFetched checks the documents that a setup has fetched into a directory. They may differ from those of the user's clone.
func checkFetched(ctx context.Context, dir string) error {
	connection := readConnection()
	if connection == "" { // a console, or a program such as cloud-init
		return nil
	}

	tree, err := source.Read(dir)
	if err != nil {
		return err
	}
	return checkLockoutHere(ctx, tree.Files, connection)
}

// checkLockoutHere protects a connection from the first revision of a daemon. The daemon holds back the later ones itself.
func checkLockoutHere(ctx context.Context, files []schema.File, connection string) error {
	if status, err := api.NewClient(cmdutil.DefaultRunDir).BriefStatus(ctx); err == nil && status.Revision != "" {
		return nil
	}

	node := nodeName(ctx)
	config, err := cmdutil.ParseFiles(files)
	if err != nil || access.ModeOf(config, node) != schema.FirewallEnforce {
		return err
	}

	const unchecked = "the firewall of %s may lock you out: %w\nRemedy: set spec.firewall.mode of its Node to audit until the host runs"
	packet, err := parseConnection(connection, host.LinkTo)
	if err != nil {
		return fmt.Errorf(unchecked, node, err)
	}

	h, err := host.Read(node)
	if err != nil {
		return fmt.Errorf(unchecked, node, err)
	}
	return checkLockout(node, access.Compile(config, nil, h), h.SSHPorts, packet)
}

// readConnection returns SSH_CONNECTION, or "". sudo and su remove the variable, but the shell that has started them has it.
func readConnection() string {
	if value, isSet := os.LookupEnv(remote.ConnectionVariable); isSet {
		return value
	}

	for pid := os.Getppid(); pid > 1; pid = parentOf(pid) {
		variables, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid)) // its parent may still be readable
		for variable := range strings.SplitSeq(string(variables), "\x00") {
			if value, ok := strings.CutPrefix(variable, remote.ConnectionVariable+"="); ok {
				return value
			}
		}
	}
	return ""
}

var parentLine = regexp.MustCompile(`(?m)^PPid:\s*(\d+)$`)

// parentOf returns 0 for a process that has ended.
func parentOf(pid int) (parent int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if match := parentLine.FindSubmatch(status); match != nil {
		parent, _ = strconv.Atoi(string(match[1])) // it has only digits
	}
	return parent
}

package cmdutil

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

// Default paths of a node's files.
const (
	DefaultConfig   = "/etc/poplin/config"
	DefaultKeyFile  = "/etc/poplin/gossip.key"
	DefaultStateDir = "/var/lib/poplin"
	DefaultRunDir   = "/run/poplin"
)

// RunDirUsage describes the flag --run-dir.
const RunDirUsage = "runtime directory, with the daemon's socket"

// HostFlags are the flags of all commands that read or change this host.
type HostFlags struct {
	ConfigDir, StateDir, RunDir string
	Node, Underlay, MountNS     string

	Program             Options
	logLevel, logFormat string
}

// Register adds the flags to those of a command.
func (f *HostFlags) Register(flags *pflag.FlagSet) {
	flags.StringVar(&f.ConfigDir, "config", DefaultConfig, "directory of the documents, or a symlink to it")
	flags.StringVar(&f.Node, "node", DefaultNode(), "name of this node")
	flags.StringVar(&f.Underlay, "underlay", "", "this node's address on the network between the nodes: ADDRESS, INTERFACE, "+
		"or can-reach:ADDRESS for the interface that leads there (default: that of the Node document, or of the default route)")
	flags.StringVar(&f.StateDir, "state-dir", DefaultStateDir, "directory for persistent state")
	flags.StringVar(&f.RunDir, "run-dir", DefaultRunDir, RunDirUsage)
	flags.StringVar(&f.MountNS, "mount-ns", "", "path of the mount namespace where poplin creates the files in /run/netns; "+
		"set it to /proc/1/ns/mnt if poplin has a mount namespace of its own")
	flags.StringVar(&f.logLevel, "log-level", "info", "log level: debug, info, warn or error")
	flags.StringVar(&f.logFormat, "log-format", "auto", "log format: text, json, or auto (text, with priorities for the systemd journal)")
}

// DefaultNode returns the hostname in lower case, up to the first dot.
func DefaultNode() string {
	name, err := os.Hostname()
	if err != nil {
		return ""
	}
	name, _, _ = strings.Cut(strings.ToLower(name), ".")
	return name
}

// The usual remedies of ErrNeedsLinux.
const (
	RunOnHost   = "run it on a Linux host"
	UseHostFlag = "name the host with --host [USER@]HOST"
)

// ErrNeedsLinux returns the error of a command that this system cannot run.
func ErrNeedsLinux(command, remedy string) error {
	return exit.With(exit.Runtime, fmt.Errorf("%s needs Linux; %s", command, remedy))
}

const (
	SyncDirUsage       = "directory of the clone, the documents and the link to them"
	AcceptRewriteUsage = "accept this `commit` although it does not descend from the installed one, or this older artifact"
)

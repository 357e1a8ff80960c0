package cmdutil

import (
	"os"
	"path/filepath"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/daemon"
)

// isLinux says whether this machine can be a node.
const IsLinux = true

// Options adds the flags to the options that only one command has.
func (f *HostFlags) Options(own daemon.Options) (o daemon.Options, err error) {
	o = own
	o.ConfigDir = f.ConfigDir
	o.StateDir = f.StateDir
	o.RunDir = f.RunDir
	o.Node = f.Node
	o.Underlay = f.Underlay
	o.MountNS = f.MountNS

	b := ReadBuild(f.Program.Release)
	o.Version, o.Built = b.Version, b.Time
	o.Now = f.Program.Now
	o.UserspaceWireGuard = f.Program.UserspaceWireGuard
	if o.Log, err = NewLogger(os.Stderr, f.logLevel, f.logFormat); err != nil {
		return o, exit.With(exit.Usage, err)
	}
	o.RunDir, err = filepath.Abs(o.RunDir)
	return o, exit.With(exit.Runtime, err)
}

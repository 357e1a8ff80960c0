// Command poplin gives plain Linux hosts the network that Kubernetes gives
// its nodes, from files in git. See README.md.
package main

import (
	"os"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
)

// release is set by the build of a package: -ldflags "-X main.release=1.2.3".
var release string

func main() {
	os.Exit(cli.Main(cmdutil.Options{Release: release}))
}

// Package plugin answers container engines that ask for the network of a container: those
// that call CNI plugins, and podman, which calls plugins of netavark. It passes their
// requests to the daemon.
package plugin

import (
	"cmp"
	"os"
	"strings"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/reconciler/linux"
)

// Run answers if an engine has started this program as a plugin, and reports whether that
// is so. Engines find plugins by the directory of the program.
func Run(version string) bool {
	client := api.NewClient(runDir())
	defer client.Close()

	d := daemon{client: client, detached: containers.DetachedIn(runDir()), enter: linux.EnterPath}
	switch {
	case os.Getenv(labelsOf) != "":
		runLabels(d, os.Getenv(labelsOf), os.Args[1:])
	case os.Getenv("CNI_COMMAND") != "" || strings.Contains(os.Args[0], "/cni/"):
		runCNI(version, d)
	case strings.Contains(os.Args[0], "/netavark/"):
		runNetavark(version, d)
	default:
		return false
	}
	return true
}

// runDir is the directory with the daemon's socket.
func runDir() string {
	return cmp.Or(os.Getenv("POPLIN_RUN_DIR"), "/run/poplin")
}

// link is the only name of a pod's interface.
const link = "eth0"

// resolver parses the text of a resolv.conf. A text that the daemon wrote is valid.
func resolver(n api.ContainerNetwork) *dns.ClientConfig {
	c, err := dns.ClientConfigFromReader(strings.NewReader(n.ResolvConf))
	if err != nil {
		return new(dns.ClientConfig)
	}
	return c
}

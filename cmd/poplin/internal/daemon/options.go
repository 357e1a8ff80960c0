// Package daemon implements `poplin run`. It connects the synced directory,
// gossip, the kernel and the API socket to the reconciler's loop.
//
// A Daemon has what exists without documents. With the first revision it opens a node,
// which has three parts:
//
//   - a gatherer (inputs.go), which reads the inputs of rounds and plans;
//   - the round (round.go), which computes the desired state for the reconciler;
//   - a list of components (component.go), which run beside the rounds and report problems. Most are
//     in the folders of their subjects and stages, below cmd/poplin/internal.
//
// explain.go, plan.go and status.go answer API requests with the help of package report.
package daemon

import (
	"log/slog"
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/schema/source"
)

// Options are the flags of run.
type Options struct {
	ConfigDir   string
	Node        string
	Join        []netip.AddrPort
	Bootstrap   bool
	KeyFile     string
	Underlay    string // "" or ADDRESS | INTERFACE | can-reach:ADDRESS
	StateDir    string
	RunDir      string
	MountNS     string // mount namespace in which pods' network namespaces are bound, "" for the daemon's own
	SourceQuiet time.Duration
	SourceMode  source.Mode
	// ExecProbes enables exec probes. They run as the daemon's user.
	ExecProbes bool
	// UnencryptedGossip lets the documents disable the encryption of gossip.
	UnencryptedGossip bool
	// Offloads lets the udp backend use kernel offloads.
	Offloads bool
	// DNSRate is the maximum number of DNS queries per second from one client; 0
	// is unlimited.
	DNSRate int
	// MetricsAddress is the TCP address for scrapes, "off" or "". MetricsServices is the
	// number of services that get series.
	MetricsAddress  string
	MetricsServices int
	// UserspaceWireGuard ignores the kernel's WireGuard. Tests set it.
	UserspaceWireGuard bool
	// Once applies the documents without gossip and exits.
	Once    bool
	Version string
	Built   time.Time        // build time of the binary; a system clock before it is wrong
	Now     func() time.Time // the clock by which subnets are claimed; nil is time.Now
	Log     *slog.Logger
}

// insecureFlags lists the flags that give more power to others.
func (o Options) insecureFlags() []string {
	var out []string
	if o.ExecProbes {
		out = append(out, "--exec-probes")
	}
	if o.UnencryptedGossip {
		out = append(out, "--unencrypted-gossip")
	}
	return out
}

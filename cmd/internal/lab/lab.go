//go:build linux

// Package lab runs a cluster of network namespaces on this machine. Each node
// is a set of namespaces (network, mount, PID, UTS) with its own /run and
// /var/lib. All nodes are on one underlay bridge, and each runs the real daemon
// on the same directory of documents.
//
// One keeper process owns each lab. It is process 1 of its own PID namespace,
// in its own network and mount namespace, and in a user namespace unless root
// started it. So the lab does not touch the machine's network, and killing the
// keeper removes all of it, also after a crash.
//
// The keeper starts process 1 of each host, which sets the host up. It also
// starts all other processes of the hosts: it takes commands over a socket, with
// their standard streams as descriptors, because a Go process has many threads
// and cannot enter an existing user namespace.
package lab

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/poplin-net/poplin/schema/text"
)

// DefaultName is the default name of a lab.
const DefaultName = "lab"

// ClientName is the name of the outside host on the underlay.
const ClientName = "client"

// ErrNotRunning reports that no lab of that name is running.
var ErrNotRunning = errors.New("not running")

// Lab describes a lab for its keeper, which gets it as JSON.
type Lab struct {
	Name  string
	Dir   string // the lab's own directory: socket, logs, state
	Hosts []Host // nodes in order, then the routers of sites, then the client
	// Env is the environment of the daemons.
	Env []string
	// Key is the content of the gossip key file of every node.
	Key string
	// Backend, if not empty, replaces the overlay backend of the documents. The
	// hosts then use copies of their trees.
	Backend string
	// KeyChanges has pairs of a public key in the documents and the one that replaces it. With
	// them, too, the hosts use copies of their trees.
	KeyChanges []string
	// Servers tells the keeper to answer on the ports that pods declare.
	Servers bool
	// Detached makes the keeper outlive the process that started it.
	Detached bool
}

// Host is one node, or the client.
type Host struct {
	Name      string
	Addresses []netip.Addr // underlay, at most one per family, the preferred one first
	// Gateways are the next hops of the default routes, at most one per family.
	Gateways []netip.Addr
	// Forwards makes the host a router between underlay networks.
	Forwards bool
	// Site is the private network that the host is in, or "" for the underlay.
	Site string
	// Routes is the site whose NAT router the host is, or "". SiteAddresses are its addresses there.
	Routes        string
	SiteAddresses []netip.Addr
	// RandomPorts and NoFirewall make a router differ from most of those at home.
	RandomPorts, NoFirewall bool
	// ForwardedPorts are the UDP ports that a router forwards into its site.
	ForwardedPorts map[uint16]netip.AddrPort `json:",omitempty"`
	// HostsLines are added to /etc/hosts, for the names that nodes advertise.
	HostsLines string `json:",omitempty"`
	// Tree is the directory of documents, an absolute path.
	Tree string
	// Daemon has the daemon's arguments, without --config, which is Tree. If it is
	// empty, the host runs no daemon.
	Daemon []string
	// PrivateKey is the node key in base64 that the host starts with, or "".
	PrivateKey string
}

var validName = text.Pattern(`^[a-z0-9]([-a-z0-9]{0,30}[a-z0-9])?$`)

// CheckName rejects names that are unsafe or too long in the path of a socket.
func CheckName(name string) error {
	if !validName().MatchString(name) {
		return fmt.Errorf("lab name %q: want lower-case letters, digits and dashes, at most 32", name)
	}
	return nil
}

//go:build linux

package lab

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

// Options describe the lab to plan.
type Options struct {
	Name  string
	Tree  string            // directory of documents; empty only without daemons
	Trees map[string]string // directories of single nodes, by node name
	Count int               // number of nodes if the tree names none
	// NoDaemon creates only the hosts and the underlay.
	NoDaemon  bool
	NoServers bool   // does not answer on the ports that pods declare
	Backend   string // replaces the backend of the tree if not empty
	Detached  bool
}

// Plan describes a lab with the nodes of the tree's Node documents, or else
// Count default nodes. It reads the tree, and also returns its documents. It
// changes nothing.
func Plan(o Options) (*Lab, *schema.Config, error) {
	if err := CheckName(o.Name); err != nil {
		return nil, nil, err
	}
	tree, err := absolute(o.Tree)
	if err != nil {
		return nil, nil, err
	}
	config, err := readTree(tree)
	if err != nil {
		return nil, nil, err
	}
	if config.Cluster != nil && config.Cluster.Overlay.Mesh && o.Backend != "" && o.Backend != string(schema.BackendWireGuard) {
		return nil, nil, fmt.Errorf("--backend %s: spec.overlay.mesh of the Cluster requires wireguard", o.Backend)
	}
	nodes := config.Nodes
	if len(nodes) == 0 {
		if nodes, err = DefaultNodes(o.Count); err != nil {
			return nil, nil, err
		}
	}
	lab := &Lab{Name: o.Name, Servers: !o.NoServers, Backend: o.Backend, Detached: o.Detached, Env: os.Environ(), Key: newKey()}
	topology := Topology
	if config.Cluster != nil && config.Cluster.Overlay.Mesh {
		topology = siteTopology
	}
	if lab.Hosts, err = topology(nodes); err != nil {
		return nil, nil, err
	}
	addEndpoints(config, lab.Hosts)

	for i, n := range nodes {
		lab.Hosts[i].Tree = tree
		if !o.NoDaemon && !n.External {
			lab.Hosts[i].Daemon = daemonArguments(lab.Hosts, i, len(config.Nodes) == 0)
			if config.Cluster != nil && !config.Cluster.Gossip.Encrypted {
				lab.Hosts[i].Daemon = append(lab.Hosts[i].Daemon, "--unencrypted-gossip")
			}
		}
	}
	for name, dir := range o.Trees {
		i := slices.IndexFunc(lab.Hosts, func(h Host) bool { return h.Name == name })
		if i < 0 {
			return nil, nil, fmt.Errorf("--tree: no host %q in lab %s", name, o.Name)
		}
		if lab.Hosts[i].Tree, err = absolute(dir); err != nil {
			return nil, nil, err
		}
	}
	if !o.NoDaemon && config.Cluster != nil && (config.Cluster.NodeKeys || slices.ContainsFunc(config.Pods, (*schema.Pod).IsClient)) {
		err = lab.giveKeys(nodes)
	}
	if !o.NoDaemon {
		err = errors.Join(err, checkTun(config, o.Backend), checkProxy(config))
	}
	return lab, config, err
}

// daemonArguments returns the arguments of one node's daemon. With join,
// because no Node documents name the peers, all nodes get --join and the first
// one gets --bootstrap.
func daemonArguments(hosts []Host, index int, join bool) []string {
	host := hosts[index]
	args := []string{"run", "--exec-probes", "--node", host.Name, "--key-file", keyPath}
	if !join {
		return args
	}
	var peers []string
	for i, h := range hosts {
		if i != index && h.Name != ClientName && len(h.Addresses) > 0 {
			peers = append(peers, h.Addresses[0].String())
		}
	}
	if len(peers) > 0 {
		args = append(args, "--join", strings.Join(peers, ","))
	}
	if index == 0 {
		args = append(args, "--bootstrap")
	}
	return args
}

// tunDevice is the device that creates tunnels in user space.
const tunDevice = "/dev/net/tun"

// checkTun returns an error if the backend needs the TUN device and this user
// cannot open it, which is rare. A user namespace does not help.
func checkTun(config *schema.Config, backend string) error {
	if backend == "" && config.Cluster != nil {
		backend = string(config.Cluster.Overlay.Backend)
	}
	if backend != string(schema.BackendUDP) && backend != string(schema.BackendWireGuard) {
		return nil
	}
	if err := unix.Access(tunDevice, unix.R_OK|unix.W_OK); err != nil {
		other := "; or take --backend " + string(schema.BackendHostGW)
		if config.Cluster != nil && config.Cluster.Overlay.Mesh {
			other = ""
		}
		return fmt.Errorf("%s: %w: backend %s needs it: run with sudo, or: sudo modprobe tun; sudo chmod 0666 %s%s",
			tunDevice, err, backend, tunDevice, other)
	}
	return nil
}

// newKey returns the content of a gossip key file: 32 random bytes in base64.
func newKey() string {
	key := make([]byte, 32)
	rand.Read(key)
	return base64.StdEncoding.EncodeToString(key) + "\n"
}

// absolute returns the absolute path of a directory, or "" for "". It keeps
// symlinks, because they may later be switched to another tree.
func absolute(dir string) (string, error) {
	if dir == "" {
		return "", nil
	}
	path, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if !info.IsDir() {
		return "", fmt.Errorf("%s: not a directory", dir)
	}
	return path, nil
}

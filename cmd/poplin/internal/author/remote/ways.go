package remote

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema/lists"
)

// ConnectCommand is the subcommand of Command that calls ServeConnection.
const ConnectCommand = "connect"

// dialTimeout is how long one address of a node may take to accept a connection.
const dialTimeout = 5 * time.Second

// Node is another host of the cluster.
type Node struct {
	// Address may be "", or one that only its own site reaches.
	Name, Address string
	// RunDir has the socket of the daemon that knows the node.
	RunDir string
}

// WaysTo returns the logins to try for another node, the best one first. h is a node that the user reaches, or this machine
// if it has no Destination.
//
// The user's settings of ssh decide if they say where the node is. Otherwise the connection passes through h, which reaches
// all nodes, also those behind NAT. h only carries it: the user's key and the node's host key protect it from end to end.
func (h Host) WaysTo(ctx context.Context, n Node) []Host {
	defaults := readSettings(ctx, "unconfigured.invalid")
	entry := defaults
	if h.Destination != "" {
		entry = readSettings(ctx, h.Destination)
	}

	var known, unknown []Host
	for _, name := range lists.Without([]string{n.Name, n.Address}, []string{""}) {
		own := readSettings(ctx, name)
		way := Host{Destination: name, Sudo: h.Sudo, Log: h.Log, Options: own.inherit(defaults, entry)}

		switch {
		case own.hostName != name || own.proxy != defaults.proxy:
			return []Host{way}
		case own.knows(ctx, own.port):
			known = append(known, way)
		case own.port == defaults.port && own.knows(ctx, entry.port):
			way.Options = append(way.Options, "-p", entry.port)
			known = append(known, way)
		default:
			unknown = append(unknown, way)
		}
	}

	through := slices.Concat(known, unknown)[0]
	through.Options = append([]string{"-o", "ProxyCommand=" + h.proxyCommand(ctx, n)}, through.Options...)
	return append([]Host{through}, known[:min(len(known), 1)]...)
}

// DirectWays returns the logins to try for a node without passing through another one, the best one first.
// They are those of root, unless the user's settings of ssh name a user, or sudo is to be used.
func DirectWays(ctx context.Context, n Node, sudo bool) []Host {
	defaults := readSettings(ctx, "unconfigured.invalid")
	local, _ := user.Current()

	var known, unknown []Host
	for _, name := range lists.Without([]string{n.Name, n.Address}, []string{""}) {
		own := readSettings(ctx, name)
		way := Host{Destination: name, Sudo: sudo}
		if !sudo && (own.user == "" || local != nil && own.user == local.Username) {
			way.Destination = "root@" + name
		}

		switch {
		case own.hostName != name || own.proxy != defaults.proxy:
			return []Host{way}
		case own.knows(ctx, own.port):
			known = append(known, way)
		default:
			unknown = append(unknown, way)
		}
	}

	if len(known) > 0 {
		return known
	}
	slices.Reverse(unknown) // a bare name may lead to a stranger, whose key the user would be asked to accept
	return unknown
}

// proxyCommand returns the command with which ssh reaches a node through h. Unlike ProxyJump, it needs no port forwarding.
func (h Host) proxyCommand(ctx context.Context, n Node) string {
	const port = "PORT_OF_SSH"

	program, _ := os.Executable()
	words := []string{cmp.Or(program, "poplin"), Command, ConnectCommand, n.RunDir, n.Name, port}
	if s, err := h.newSession(ctx, nil, words[1:]); err == nil { // else h is this machine
		words = s.Args
	}

	return strings.NewReplacer("%", "%%", port, "%p").Replace(strings.Join(lists.Map(words, quote), " "))
}

// Advice says what to put into the settings of ssh for a node that cannot be reached. h reaches it at an address, which may be "".
func (h Host) Advice(node, address string) string {
	lines := []string{"Host " + node, "  HostName " + cmp.Or(address, "ADDRESS"), "  User USER", "  Port 22"}
	if h.Destination != "" {
		lines = append(lines, "  ProxyJump "+h.Destination+"  # not for an address that you reach yourself")
	}

	return fmt.Sprintf("If %s is up, adapt these lines for ~/.ssh/config, until `ssh %[1]s true` works:\n  %s",
		node, strings.Join(lines, "\n  "))
}

// settings are those that ssh would use for a destination.
type settings struct {
	hostName, user, port, proxy string
	keys, knownHosts            []string
}

func readSettings(ctx context.Context, destination string) settings {
	s := settings{hostName: destination}
	output, _ := exec.CommandContext(ctx, "ssh", "-G", "-T", "--", destination).Output() // the login reports the error

	for line := range strings.Lines(string(output)) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), " "); key {
		case "hostname":
			s.hostName = value
		case "user":
			s.user = value
		case "port":
			s.port = value
		case "proxyjump", "proxycommand":
			s.proxy = value
		case "identityfile":
			s.keys = append(s.keys, value)
		case "userknownhostsfile", "globalknownhostsfile":
			s.knownHosts = append(s.knownHosts, strings.Fields(value)...)
		}
	}
	return s
}

// inherit returns the options for the user and the keys of entry, unless a host has its own.
func (s settings) inherit(defaults, entry settings) (options []string) {
	if s.user == defaults.user && entry.user != defaults.user {
		options = []string{"-l", entry.user}
	}

	if slices.Equal(s.keys, defaults.keys) {
		for _, key := range lists.Without(entry.keys, defaults.keys) {
			options = append(options, "-o", `IdentityFile="`+key+`"`)
		}
	}
	return options
}

// knows reports whether ssh has a key of the host at a port.
func (s settings) knows(ctx context.Context, port string) bool {
	name := s.hostName
	if port != "22" {
		name = "[" + name + "]:" + port
	}

	return slices.ContainsFunc(s.knownHosts, func(file string) bool {
		return exec.CommandContext(ctx, "ssh-keygen", "-q", "-F", name, "-f", file).Run() == nil
	})
}

// ServeConnection is the host's side of a connection that passes through it. It takes the first address that answers.
func ServeConnection(ctx context.Context, in io.Reader, out io.Writer, addresses []string) (err error) {
	var conn net.Conn
	for _, address := range addresses {
		if conn, err = (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", address); err == nil {
			break
		}
	}
	if err != nil {
		return err
	}
	defer conn.Close()

	go func() {
		_, _ = io.Copy(conn, in) // ssh reports a broken connection
		conn.Close()
	}()

	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_, _ = io.Copy(out, conn)
	return nil
}

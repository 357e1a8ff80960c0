package host

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	// loginMemory is how long a login counts after it has begun. rsync logs out before the daemon reads what it has pushed.
	loginMemory    = 10 * time.Minute
	journalTimeout = 5 * time.Second
)

// Logins returns the SSH clients that are logged in, or have just logged in. A connection alone does not count, because
// scanners have those, too.
func Logins(ctx context.Context, h hostfit.Access) ([]hostfit.Client, error) {
	listed, err := sockets.Connections()
	listed = lists.Filter(listed, func(s sockets.Socket) bool { return slices.Contains(h.SSHPorts, s.Local.Port()) })
	sessions := findOwners(listed, Process.isSSHSession)

	var out []hostfit.Client
	for _, s := range listed {
		if sessions[s.Inode].Name != "" {
			from := s.Remote.Addr()
			out = lists.AppendNew(out, hostfit.Client{Address: from, Link: LinkTo(from), Protocol: schema.TCP, Port: s.Local.Port()})
		}
	}

	if !h.HasSSH { // the sessions outlast their server; the journal may be that of another network namespace
		return out, err
	}

	log, logErr := readJournal(ctx)
	for _, from := range acceptedClients(log) {
		out = lists.AppendNew(out, endedLogin(from))
	}
	return out, errors.Join(err, logErr)
}

// readJournal returns the recent messages of OpenSSH. There are none on a host without systemd.
func readJournal(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, journalTimeout)
	defer cancel()

	log, err := journalCommand(ctx, fmt.Sprintf("--since=-%dmin", int(loginMemory.Minutes()))).Output()
	if err != nil && !errors.Is(err, exec.ErrNotFound) {
		return string(log), fmt.Errorf("recent logins: journalctl: %w", err)
	}
	return string(log), nil
}

// journalCommand returns the command that prints the messages of OpenSSH.
func journalCommand(ctx context.Context, option string) *exec.Cmd {
	return exec.CommandContext(ctx, "journalctl", "--quiet", "--no-pager", "--output=cat", option,
		"_UID=0", "SYSLOG_IDENTIFIER=sshd", "SYSLOG_IDENTIFIER=sshd-session")
}

// LastLogin returns the newest login from another machine that the journal has, or the zero value.
// It stops at that login, because scanners fill the journal of a public host.
func LastLogin(ctx context.Context) (hostfit.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, journalTimeout)
	defer cancel()

	journal := journalCommand(ctx, "--reverse")
	log, err := journal.StdoutPipe()
	if err == nil {
		err = journal.Start()
	}
	if errors.Is(err, exec.ErrNotFound) {
		return hostfit.Client{}, nil
	}
	if err != nil {
		return hostfit.Client{}, fmt.Errorf("last login: journalctl: %w", err)
	}

	for lines := bufio.NewScanner(log); lines.Scan(); {
		if from := acceptedClients(lines.Text()); len(from) > 0 && !from[0].IsLoopback() {
			cancel()
			_ = journal.Wait() // it was killed
			return endedLogin(from[0]), nil
		}
	}

	if err := journal.Wait(); err != nil {
		return hostfit.Client{}, fmt.Errorf("last login: journalctl: %w", cmp.Or(ctx.Err(), err))
	}
	return hostfit.Client{}, nil
}

func endedLogin(from netip.Addr) hostfit.Client {
	return hostfit.Client{Address: from.WithZone(""), Link: LinkTo(from), Protocol: schema.TCP}
}

// acceptedLine matches from the start of a line, because other messages repeat the user names that strangers send.
var acceptedLine = regexp.MustCompile(`(?m)^Accepted \S+ for \S+ from (\S+) port [0-9]+ `)

func acceptedClients(log string) []netip.Addr {
	var out []netip.Addr
	for _, match := range acceptedLine.FindAllStringSubmatch(log, -1) {
		if a, err := netip.ParseAddr(match[1]); err == nil {
			out = lists.AppendNew(out, a.Unmap())
		}
	}
	return out
}

// Incoming returns the connections that others have made to the addresses of this host, including those to published ports.
// It adds those that the host forwards to a destination which isChecked selects.
//
// It also reads the sockets, because conntrack lacks a connection that began while no rule needed it, or has it the wrong way round.
func Incoming(ctx context.Context, h hostfit.Access, isChecked func(nft.Connection) bool) ([]nft.Connection, error) {
	isLocal := func(a netip.Addr) bool {
		_, found := slices.BinarySearchFunc(h.Addresses, a, netip.Addr.Compare)
		return found || a.IsLoopback()
	}

	listeners, listenersErr := sockets.Listeners(schema.TCP)
	listed, socketsErr := sockets.Connections()

	isListening := map[uint16]bool{}
	for _, l := range listeners {
		isListening[l.Local.Port()] = true
	}

	type ends struct {
		protocol schema.Protocol
		from, to netip.AddrPort
	}
	found := map[ends]nft.Connection{}
	for _, s := range listed {
		if isListening[s.Local.Port()] && !isLocal(s.Remote.Addr()) {
			c := nft.Connection{Protocol: schema.TCP, From: s.Remote, To: s.Local, IsOpen: s.Inode != 0}
			found[ends{schema.TCP, s.Remote, s.Local}] = c
		}
	}

	err := nft.VisitConnections(ctx, func(c nft.Connection) {
		reversed := ends{c.Protocol, c.To, c.From}

		if socket, isReversed := found[reversed]; isReversed {
			socket.Started = c.Started
			found[reversed] = socket
			return
		}

		delete(found, ends{c.Protocol, c.From, c.Endpoint}) // behind a translation, the socket has a port that nobody has dialled
		if !isLocal(c.From.Addr()) && (isLocal(c.To.Addr()) || isChecked(c)) {
			found[ends{c.Protocol, c.From, c.To}] = c
		}
	})

	return slices.Collect(maps.Values(found)), errors.Join(listenersErr, socketsErr, err)
}

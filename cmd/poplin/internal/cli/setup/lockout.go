package setup

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
)

// lockoutCall fails if the firewall of some documents would drop the SSH connection of the call. It changes nothing.
const lockoutCall remote.Procedure[lockoutRequest, struct{}] = "check-ssh"

type lockoutRequest struct {
	Documents []schema.File `json:"documents"`
}

// checkLockoutOn asks a host only if it would enforce, because no other mode can lock anybody out.
func checkLockoutOn(ctx context.Context, h remote.Host, node string, files []schema.File) error {
	config, err := cmdutil.ParseFiles(files)
	if err != nil || access.ModeOf(config, node) != schema.FirewallEnforce {
		return err
	}

	_, err = lockoutCall.Call(ctx, h, lockoutRequest{Documents: files})
	return cmdutil.RemoteError(h, err)
}

// parseConnection returns the first packet of an SSH connection. value is CLIENT PORT SERVER PORT, as in SSH_CONNECTION.
// linkTo returns the link of the route to an address.
func parseConnection(value string, linkTo func(netip.Addr) string) (access.Packet, error) {
	invalid := fmt.Errorf("%s is %q, and not the two ends of a connection", remote.ConnectionVariable, value)

	var ends []netip.AddrPort
	for pair := range slices.Chunk(strings.Fields(value), 2) {
		end, err := parseEnd(pair)
		if err != nil {
			return access.Packet{}, invalid
		}
		ends = append(ends, end)
	}
	if len(ends) != 2 {
		return access.Packet{}, invalid
	}

	// No prefix contains an address with a zone.
	plain := func(end netip.AddrPort) netip.AddrPort {
		return netip.AddrPortFrom(end.Addr().WithZone("").Unmap(), end.Port())
	}
	p := access.Packet{Link: ends[0].Addr().Zone(), Protocol: schema.TCP, Source: plain(ends[0]), Destination: plain(ends[1])}

	if p.Link == "" {
		p.Link = linkTo(p.Source.Addr())
	}
	return p, nil
}

func parseEnd(words []string) (netip.AddrPort, error) {
	if strings.Contains(words[0], ":") {
		return netip.ParseAddrPort("[" + strings.Join(words, "]:"))
	}
	return netip.ParseAddrPort(strings.Join(words, ":"))
}

// checkLockout returns an error if the firewall of a host would drop new connections like that of the user.
func checkLockout(node string, rules access.Ruleset, sshPorts []uint16, p access.Packet) error {
	if !rules.Drops(p) {
		return nil
	}

	client := p.Source.Addr()
	port := p.Destination.Port()

	cause := "spec.firewall.restrict has that port, and no entry of allow admits this client"
	if !slices.Contains(sshPorts, port) {
		cause = "Poplin does not recognise an SSH server at that port, so it does not open it"
	}

	return fmt.Errorf("the firewall of %s would lock you out: it drops SSH from %s to port %d, because %s\n"+
		"Remedy: add {ports: [%[3]d], from: [%[2]q]} to spec.firewall.allow, commit and push that, and repeat the command",
		node, client, port, cause)
}

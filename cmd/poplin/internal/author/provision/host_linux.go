package provision

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"regexp"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/wireguard"
)

// Files of the package's units.
const (
	daemonVariables = "/etc/poplin/poplin.env"
	notifySettings  = "/etc/poplin/notify/settings.json"
)

var nodeVariable = regexp.MustCompile(`(?m)^\s*POPLIN_NODE=["']?([\w.-]+)`)

// ConfiguredNode returns the name that the settings of the daemon's unit give this host, or "".
func ConfiguredNode() (name string) {
	content, _ := os.ReadFile(daemonVariables) // the unit does not need the file
	for _, match := range nodeVariable.FindAllSubmatch(content, -1) {
		name = string(match[1])
	}
	return name
}

// ReadHost describes this host, and changes nothing.
func ReadHost(ctx context.Context, node, stateDir, gossipKey string) (Host, error) {
	h := Host{Node: node}
	if os.Geteuid() != 0 {
		return h, errors.New("only root can set up a host")
	}

	addresses, addressErr := net.InterfaceAddrs()
	keys, err := wireguard.OpenKeys(stateDir)
	if err := cmp.Or(addressErr, err); err != nil {
		return h, err
	}

	h.PublicKey = keys.Public()
	for _, a := range addresses {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			h.Addresses = append(h.Addresses, prefix.Addr())
		}
	}

	var settings gitsync.Settings
	if durable.Exists(gitsync.DefaultSettings) {
		if settings, err = gitsync.LoadSettings(gitsync.DefaultSettings); err != nil {
			return h, err
		}
	}
	if !durable.Exists(gossipKey) {
		gossipKey = ""
	}
	if h.Setup, err = Pack(settings, gossipKey); err != nil {
		return h, err
	}

	h.Setup.Deploy = isEnabled(ctx, deploy.Program) && !settings.NoSignatures
	if isEnabled(ctx, notify.Program) && durable.Exists(notifySettings) {
		h.Setup.Notifications, err = os.ReadFile(notifySettings)
	}
	return h, err
}

func isEnabled(ctx context.Context, unit string) bool {
	return output(ctx, "systemctl", "is-enabled", unit) == "enabled"
}

// StartNotifier has poplin-notify test the settings of another host, and save them. A host that has settings keeps them.
func StartNotifier(ctx context.Context, settings []byte, out io.Writer) error {
	if settings == nil || durable.Exists(notifySettings) {
		return nil
	}

	c := exec.CommandContext(ctx, notify.Program, notify.ImportCommand)
	c.Stdin = bytes.NewReader(settings)
	c.Stdout = out
	c.Stderr = out
	return c.Run()
}

// HasCompose reports whether this host can run Projects.
func HasCompose(ctx context.Context) bool { return output(ctx, "docker", "compose", "version") != "" }

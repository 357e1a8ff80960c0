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

var assignment = regexp.MustCompile(`(?m)^\s*(\w+)=["']?([^\s"']+)`)

// Configured returns the value that the settings of the daemon's unit give a variable, or "".
func Configured(variable string) (value string) {
	content, _ := os.ReadFile(daemonVariables) // the unit does not need the file
	for _, match := range assignment.FindAllStringSubmatch(string(content), -1) {
		if match[1] == variable {
			value = match[2]
		}
	}
	return value
}

// ConfiguredNode returns the name that those settings give this host, or "".
func ConfiguredNode() string { return Configured("POPLIN_NODE") }

// LocalAddresses returns the addresses of all links.
func LocalAddresses() (addresses []netip.Addr, err error) {
	found, err := net.InterfaceAddrs()
	for _, a := range found {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			addresses = append(addresses, prefix.Addr())
		}
	}
	return addresses, err
}

// PublicKey returns the WireGuard key of this host, or "" if it has none yet.
func PublicKey(stateDir string) (string, error) {
	keys, err := wireguard.OpenKeys(stateDir)
	if err != nil {
		return "", err
	}
	return keys.Public(), nil
}

// ReadHost describes this host, and changes nothing.
func ReadHost(ctx context.Context, node, stateDir, gossipKey string) (Host, error) {
	h := Host{Node: node}
	if os.Geteuid() != 0 {
		return h, errors.New("only root can set up a host")
	}

	addresses, addressErr := LocalAddresses()
	publicKey, err := PublicKey(stateDir)
	if err := cmp.Or(addressErr, err); err != nil {
		return h, err
	}

	h.PublicKey = publicKey
	h.Addresses = addresses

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

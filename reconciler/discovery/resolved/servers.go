package resolved

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/godbus/dbus/v5"
)

// Servers returns the DNS servers of systemd-resolved, including those that serve only the domains
// of a link and are therefore in no resolv.conf. It returns none if systemd-resolved does not run.
func Servers(ctx context.Context) ([]netip.Addr, error) {
	conn, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("system bus: %w", err)
	}
	defer conn.Close()

	var list []struct { // a(iiay)
		Link, Family int32
		Address      []byte
	}
	call := conn.Object(resolvedName, resolvedPath).
		CallWithContext(ctx, "org.freedesktop.DBus.Properties.Get", dbus.FlagNoAutoStart, resolvedName+".Manager", "DNS")
	if err := callError(call.Store(&list)); err != nil && !errors.Is(err, errNotRunning) {
		return nil, fmt.Errorf("servers of systemd-resolved: %w", err)
	}

	var out []netip.Addr
	for _, s := range list {
		if a, ok := netip.AddrFromSlice(s.Address); ok {
			out = append(out, a)
		}
	}
	return out, nil
}

package resolved

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/godbus/dbus/v5"
)

// managerServer is an element of the manager's property DNS, a(iiay).
type managerServer struct {
	Link, Family int32
	Address      []byte
}

// Servers returns the DNS servers of systemd-resolved, including those that serve only the domains
// of a link and are therefore in no resolv.conf. It returns none if systemd-resolved does not run.
func Servers(ctx context.Context) ([]netip.Addr, error) {
	conn, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("system bus: %w", err)
	}
	defer conn.Close()

	var list []managerServer
	err = getProperty(ctx, conn.Object(resolvedName, resolvedPath), "Manager", "DNS", &list)
	if err != nil && !errors.Is(err, errNotRunning) {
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

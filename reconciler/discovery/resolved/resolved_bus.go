package resolved

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"
)

// The names of systemd-resolved on the system bus (org.freedesktop.resolve1(5)).
const (
	resolvedName    = "org.freedesktop.resolve1"
	resolvedPath    = "/org/freedesktop/resolve1"
	resolvedManager = resolvedName + ".Manager."
)

// resolvedBus implements bus on the system bus.
type resolvedBus struct {
	conn    *dbus.Conn
	manager dbus.BusObject
	starts  chan *dbus.Signal
}

// systemBus connects to the system bus. It does not start systemd-resolved.
func systemBus() (bus, error) {
	conn, err := dbus.ConnectSystemBus()
	if err != nil {
		return nil, fmt.Errorf("system bus: %w", err)
	}
	b := &resolvedBus{conn: conn, manager: conn.Object(resolvedName, resolvedPath), starts: make(chan *dbus.Signal, 16)}
	conn.Signal(b.starts) // closed by the connection when it ends
	err = conn.AddMatchSignal(dbus.WithMatchInterface("org.freedesktop.DBus"), dbus.WithMatchMember("NameOwnerChanged"), dbus.WithMatchArg(0, resolvedName))
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("system bus: %w", err)
	}
	return b, nil
}

func (b *resolvedBus) Starts() <-chan *dbus.Signal { return b.starts }

func (b *resolvedBus) Close() error { return b.conn.Close() }

func (b *resolvedBus) call(ctx context.Context, method string, args ...any) error {
	return callError(b.manager.CallWithContext(ctx, resolvedManager+method, dbus.FlagNoAutoStart, args...).Err)
}

// getProperty stores a property of the interface Manager or Link in value.
func getProperty(ctx context.Context, object dbus.BusObject, iface, name string, value any) error {
	call := object.CallWithContext(ctx, "org.freedesktop.DBus.Properties.Get", dbus.FlagNoAutoStart, resolvedName+"."+iface, name)
	return callError(call.Store(value))
}

// callError returns errNotRunning if that is the cause of a call's error.
func callError(err error) error {
	if isBusError(err, "NameHasNoOwner") || isBusError(err, "ServiceUnknown") {
		return errNotRunning
	}

	return err
}

func isBusError(err error, name string) bool {
	e, ok := errors.AsType[dbus.Error](err)
	return ok && e.Name == "org.freedesktop.DBus.Error."+name
}

// busServer and busDomain are the array elements of the arguments of SetLinkDNS,
// a(iay), and of SetLinkDomains, a(sb).
type busServer struct {
	Family  int32
	Address []byte
}

type busDomain struct {
	Name    string
	Routing bool
}

func (b *resolvedBus) SetLinkDNS(ctx context.Context, index int, servers []netip.Addr, domain string) error {
	list := make([]busServer, len(servers))
	for i, a := range servers {
		list[i] = busServer{unix.AF_INET6, a.AsSlice()}
		if a.Is4() {
			list[i].Family = unix.AF_INET
		}
	}

	// A link inherits the global modes, but the node's server has neither TLS nor signatures.
	// The servers come last, so that they never get queries for other domains.
	for _, setting := range []struct {
		method string
		value  any
	}{
		{"SetLinkDNSOverTLS", "no"},
		{"SetLinkDNSSEC", "no"},
		{"SetLinkLLMNR", "no"},
		{"SetLinkMulticastDNS", "no"},
		{"SetLinkDomains", []busDomain{{domain, true}}},
		{"SetLinkDefaultRoute", false},
		{"SetLinkDNS", list},
	} {
		// Old versions lack some of the methods, together with their features.
		if err := b.call(ctx, setting.method, int32(index), setting.value); err != nil && !isBusError(err, "UnknownMethod") {
			return fmt.Errorf("%s: %w", setting.method, err)
		}
	}

	return nil
}

func (b *resolvedBus) CheckLink(ctx context.Context, index int, servers []netip.Addr, domain string) error {
	var path dbus.ObjectPath
	if err := b.manager.CallWithContext(ctx, resolvedManager+"GetLink", dbus.FlagNoAutoStart, int32(index)).Store(&path); err != nil {
		return callError(err)
	}

	var scopes uint64
	var domains []busDomain
	var list []busServer
	link := b.conn.Object(resolvedName, path)
	for name, value := range map[string]any{"ScopesMask": &scopes, "Domains": &domains, "DNS": &list} {
		if err := getProperty(ctx, link, "Link", name, value); err != nil {
			return fmt.Errorf("property %s: %w", name, err)
		}
	}

	const unicastDNS = 1 // SD_RESOLVED_DNS
	sameServer := func(s busServer, a netip.Addr) bool { return bytes.Equal(s.Address, a.AsSlice()) }
	switch {
	case !slices.Contains(domains, busDomain{domain, true}) || !slices.EqualFunc(list, servers, sameServer):
		return errors.New("the settings were replaced")
	case scopes&unicastDNS == 0:
		return errors.New("the settings were accepted, but the link is not used for DNS")
	}

	return nil
}

func (b *resolvedBus) RevertLink(ctx context.Context, index int) error {
	return b.call(ctx, "RevertLink", int32(index))
}

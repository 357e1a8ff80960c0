package resolved

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/godbus/dbus/v5"
)

const (
	// tlsLifetime is how long RequiresTLS repeats an answer. Each query of a pod may cause a call.
	tlsLifetime = 2 * time.Second
	// tlsTimeout limits the calls for one answer.
	tlsTimeout = time.Second
)

// tlsMode is the last answer of Client.RequiresTLS.
type tlsMode struct {
	mu         sync.Mutex
	expires    time.Time
	isRequired bool
	err        error
}

// RequiresTLS reports whether systemd-resolved has DNSOverTLS=yes, globally or on a link with servers.
// With an error, it returns the last setting that it has read, or false.
func (c *Client) RequiresTLS() (bool, error) {
	m := &c.tls
	m.mu.Lock()
	defer m.mu.Unlock()

	if time.Now().After(m.expires) {
		var isRequired bool
		if isRequired, m.err = readTLSMode(); m.err == nil {
			m.isRequired = isRequired
		}
		m.expires = time.Now().Add(tlsLifetime)
	}
	return m.isRequired, m.err
}

func readTLSMode() (isRequired bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), tlsTimeout)
	defer cancel()

	conn, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err != nil {
		return false, fmt.Errorf("system bus: %w", err)
	}
	defer conn.Close()

	manager := conn.Object(resolvedName, resolvedPath)
	var servers []managerServer
	if err := getProperty(ctx, manager, "Manager", "DNS", &servers); err != nil {
		return false, err
	}

	interfaces := map[dbus.ObjectPath]string{resolvedPath: "Manager"}
	for _, s := range servers {
		// The index of a global server is that of no link, or of loopback.
		if s.Link <= 1 {
			continue
		}

		var path dbus.ObjectPath
		if err := manager.CallWithContext(ctx, resolvedManager+"GetLink", dbus.FlagNoAutoStart, s.Link).Store(&path); err != nil {
			return false, err
		}
		interfaces[path] = "Link"
	}

	for path, name := range interfaces {
		var mode string
		if err := getProperty(ctx, conn.Object(resolvedName, path), name, "DNSOverTLS", &mode); err != nil || mode == "yes" {
			return err == nil, err
		}
	}
	return false, nil
}

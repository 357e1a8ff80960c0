package resolved

import (
	"bufio"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/godbus/dbus/v5"
	"github.com/godbus/dbus/v5/prop"
)

// privateBus replaces the system bus, and returns a connection to it.
func privateBus(t *testing.T) *dbus.Conn {
	t.Helper()
	daemon := exec.CommandContext(t.Context(), "dbus-daemon", "--session", "--print-address", "--address=unix:dir="+t.TempDir())
	out, _ := daemon.StdoutPipe()
	if err := daemon.Start(); err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = daemon.Wait() })

	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Skip("dbus-daemon has no session bus:", err)
	}
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", strings.TrimSpace(address))

	conn, err := dbus.ConnectSystemBus(dbus.WithContext(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestRequiresTLS(t *testing.T) {
	const linkPath = dbus.ObjectPath(resolvedPath + "/link/_32")
	conn := privateBus(t)
	servers := []managerServer{{0, 2, []byte{192, 0, 2, 1}}, {2, 2, []byte{192, 0, 2, 2}}}

	// A failure of these calls shows as an error of RequiresTLS.
	manager, _ := prop.Export(conn, resolvedPath, prop.Map{resolvedName + ".Manager": {"DNS": {Value: servers}, "DNSOverTLS": {Value: ""}}})
	link, _ := prop.Export(conn, linkPath, prop.Map{resolvedName + ".Link": {"DNSOverTLS": {Value: ""}}})
	getLink := func(int32) (dbus.ObjectPath, *dbus.Error) { return linkPath, nil }
	_ = conn.ExportMethodTable(map[string]any{"GetLink": getLink}, resolvedPath, resolvedName+".Manager")
	_, _ = conn.RequestName(resolvedName, 0)

	c := new(Client)
	for _, test := range []struct {
		global, link string
		want         bool
	}{{"no", "no", false}, {"yes", "no", true}, {"opportunistic", "opportunistic", false}, {"no", "yes", true}} {
		manager.SetMust(resolvedName+".Manager", "DNSOverTLS", test.global)
		link.SetMust(resolvedName+".Link", "DNSOverTLS", test.link)

		c.tls.expires = time.Time{}
		if got, err := c.RequiresTLS(); got != test.want || err != nil {
			t.Errorf("%+v: got %t, %v", test, got, err)
		}
	}

	_, _ = conn.ReleaseName(resolvedName)
	c.tls.expires = time.Time{}
	if got, err := c.RequiresTLS(); !got || err == nil {
		t.Errorf("after it has stopped: %t, %v", got, err)
	}
}

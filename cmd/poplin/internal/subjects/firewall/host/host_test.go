//go:build linux

package host

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/sockets"
)

func TestOnlyLoginsAreSessions(t *testing.T) {
	for title, want := range map[string]bool{
		"sshd: root@pts/0,pts/1": true, "sshd: root@notty   ": true, "sshd-session: alice": true, "sshd: root@internal-sftp": true,
		"sshd: [accepted]": false, "sshd: root [priv]": false, "sshd: unknown [net]": false, "sshd-auth: root [net]": false,
		"sshd: /usr/sbin/sshd -D [listener] 0 of 10-100 startups": false, "sshd: /usr/sbin/sshd": false, "/usr/sbin/sshd -D -R": false,
	} {
		if got := (Process{"sshd", []string{title}}).isSSHSession(); got != want {
			t.Errorf("%q: got %t", title, got)
		}
	}

	const log = `Accepted publickey for root from 198.51.100.7 port 50000 ssh2: ED25519 SHA256:x
Failed password for root from 198.51.100.8 port 50001 ssh2
Invalid user Accepted password for root from 198.51.100.9 port 1 ssh2 from 198.51.100.8 port 50002
Accepted keyboard-interactive/pam for alice from fe80::1%eth0 port 50003 ssh2
`
	if got := fmt.Sprint(acceptedClients(log)); got != "[198.51.100.7 fe80::1%eth0]" {
		t.Errorf("got %s", got)
	}
}

func TestLastLoginHasNoAgeLimit(t *testing.T) {
	// The journal never ends, so the reader must stop it.
	const journalctl = `#!/bin/sh
case "$*" in *--since*) exit ;; *--reverse*) ;; *) exit 1 ;; esac
echo 'Failed password for root from 198.51.100.8 port 50001 ssh2'
echo 'Accepted publickey for backup from 127.0.0.1 port 50002 ssh2'
echo 'Accepted publickey for root from 198.51.100.7 port 50000 ssh2'
while echo 'Accepted publickey for root from 198.51.100.9 port 50000 ssh2'; do :; done
`
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	if got, err := LastLogin(t.Context()); got.Address.IsValid() || err != nil {
		t.Errorf("without systemd: got %v, %v", got, err)
	}

	if err := os.WriteFile(filepath.Join(dir, "journalctl"), []byte(journalctl), 0o755); err != nil {
		t.Fatal(err)
	}
	if got, err := LastLogin(t.Context()); got.Address.String() != "198.51.100.7" || err != nil {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestSSHPorts(t *testing.T) {
	listener := func(port uint16, uid uint32, name, title string) Listener {
		at := netip.AddrPortFrom(netip.IPv6Unspecified(), port)
		return Listener{sockets.Socket{Local: at, UID: uid}, Process{name, strings.Fields(title)}}
	}

	got, addresses := findSSH([]Listener{
		listener(22, 0, "docker-proxy", "docker-proxy"),
		listener(2222, 0, "systemd", "/sbin/init"),
		listener(2200, 0, "sshd", "sshd: /usr/sbin/sshd -p 2200 [listener] 0 of 10-100 startups"),
		listener(6010, 0, "sshd", "sshd: root@pts/0"),
		listener(2223, 1000, "nc", "nc -l 2223"),
		listener(8080, 1000, "sshd", "sshd: [listener]"),
	}, []uint16{22, 2222, 2223})

	if want := []uint16{2200, 2222}; !slices.Equal(got, want) || addresses != nil {
		t.Errorf("got %v on %v, want %v on all addresses", got, addresses, want)
	}

	// The server leaves port 22 of the public address to a container.
	at := func(address, name string) Listener {
		return Listener{sockets.Socket{Local: netip.MustParseAddrPort(address)}, Process{Name: name}}
	}
	shared := []Listener{at("127.0.0.1:22", "sshd"), at("100.64.0.1:22", "sshd"), at("203.0.113.1:22", "docker-proxy")}

	if got := fmt.Sprint(findSSH(shared, []uint16{22})); got != "[22] [100.64.0.1]" {
		t.Errorf("got %s", got)
	}
}

package hostfacts

import (
	"net"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/poplin-net/poplin/schema/lists"
)

// ReadSSHPorts returns port 22, and those in the configuration of OpenSSH and of its socket unit.
func ReadSSHPorts() []uint16 { return readSSHPorts("/") }

func readSSHPorts(root string) []uint16 {
	config := glob(root, "etc/ssh/sshd_config", "etc/ssh/sshd_config.d/*.conf")

	var units []string
	for _, dir := range []string{"etc/systemd/system/", "run/systemd/system/", "run/systemd/generator/"} {
		units = append(units, glob(root, dir+"ssh.socket", dir+"sshd.socket", dir+"ssh.socket.d/*.conf", dir+"sshd.socket.d/*.conf")...)
	}

	ports := []uint16{22}
	values := slices.Concat(readOption("Port", config...), readOption("ListenAddress", config...), readOption("ListenStream", units...))
	for _, value := range values {
		if _, port, err := net.SplitHostPort(value); err == nil {
			value = port
		}
		if port, err := strconv.ParseUint(value, 10, 16); err == nil {
			ports = lists.AppendNew(ports, uint16(port))
		}
	}
	return ports
}

func glob(root string, patterns ...string) []string {
	var out []string
	for _, pattern := range patterns {
		files, _ := filepath.Glob(filepath.Join(root, pattern)) // fails for bad patterns only
		out = append(out, files...)
	}
	return out
}

package linux

import (
	"io/fs"
	"path/filepath"
	"regexp"
)

// forwardingLine matches a line of sysctl.d(5) that enables IPv4 forwarding.
var forwardingLine = regexp.MustCompile(`(?m)^\s*-?net[./]ipv4[./](ip_forward|conf[./]all[./]forwarding)\s*=\s*1`)

// forwardsOnlyForPoplin reports whether systemd enables IPv4 forwarding at boot because
// of Poplin's file in sysctl.d and no other. Such a host is not meant to be a router.
func forwardsOnlyForPoplin(root fs.FS) bool {
	enabledBy := forwardingFiles(root)
	_, err := fs.Stat(root, "run/systemd/system") // sd_booted(3)
	return err == nil && len(enabledBy) == 1 && enabledBy["50-poplin.conf"]
}

// IsMeantToRoute reports whether another file of sysctl than Poplin's enables IPv4 forwarding.
func IsMeantToRoute(root fs.FS) bool {
	enabledBy := forwardingFiles(root)
	delete(enabledBy, "50-poplin.conf")
	return len(enabledBy) > 0
}

// forwardingFiles returns the names of the files that enable IPv4 forwarding at boot.
func forwardingFiles(root fs.FS) map[string]bool {
	enabledBy := map[string]bool{}
	for _, pattern := range []string{
		"etc/sysctl.conf", "etc/ufw/sysctl.conf", "etc/sysctl.d/*.conf", "run/sysctl.d/*.conf", "usr/lib/sysctl.d/*.conf",
		"usr/local/lib/sysctl.d/*.conf", "usr/share/poplin/50-poplin.conf",
	} {
		names, _ := fs.Glob(root, pattern) // fails for bad patterns only
		for _, name := range names {
			if text, _ := fs.ReadFile(root, name); forwardingLine.Match(text) {
				enabledBy[filepath.Base(name)] = true
			}
		}
	}
	return enabledBy
}

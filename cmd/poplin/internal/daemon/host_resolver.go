package daemon

import (
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
)

// The host's resolv.conf(5), and the one in which systemd-resolved lists its
// upstream nameservers.
const (
	hostResolvConf     = "/etc/resolv.conf"
	resolvedResolvConf = "/run/systemd/resolve/resolv.conf"
)

// hostDNSConfig returns the host's DNS configuration, for pods that inherit it.
func hostDNSConfig() schema.DNSConfig { return readDNSConfig(hostResolvConf, resolvedResolvConf) }

// hostUsesResolved reports whether systemd-resolved has run since the host booted.
func hostUsesResolved() bool {
	return durable.Exists(resolvedResolvConf)
}

// readDNSConfig reads the resolv.conf at path. If that names a nameserver on loopback, which
// pods cannot reach, the nameservers at fallback follow, and its options apply.
func readDNSConfig(path, fallback string) schema.DNSConfig {
	out := parseResolvConf(path)
	if !slices.ContainsFunc(out.Nameservers, netip.Addr.IsLoopback) {
		return out
	}

	other := parseResolvConf(fallback)
	out.Searches = append(out.Searches, other.Searches...)
	if len(other.Nameservers) > 0 {
		out.Nameservers = append(out.Nameservers, other.Nameservers...)
		out.Searches = slices.DeleteFunc(out.Searches, func(domain string) bool { return domain == "." })
		out.Options = other.Options
	}

	return out
}

func parseResolvConf(path string) schema.DNSConfig {
	var out schema.DNSConfig
	text, _ := os.ReadFile(path) // as for the C library, a missing file is an empty one
	for line := range strings.Lines(string(text)) {
		if comment := strings.IndexAny(line, "#;"); comment >= 0 {
			line = line[:comment]
		}

		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		switch words[0] {
		case "nameserver":
			if a, err := netip.ParseAddr(words[1]); err == nil {
				out.Nameservers = append(out.Nameservers, a)
			}
		case "search", "domain": // the last one takes precedence
			out.Searches = words[1:]
		case "options":
			for _, o := range words[1:] {
				name, value, _ := strings.Cut(o, ":")
				out.Options = append(out.Options, schema.DNSOption{Name: name, Value: value})
			}
		}
	}
	return out
}

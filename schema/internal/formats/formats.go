// Package formats checks and parses the strings that have a format in the JSON Schema.
package formats

import (
	"encoding/base64"
	"encoding/hex"
	"math"
	"net/netip"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/net/idna"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// Format is a value of the keyword format in the JSON Schema.
type Format struct {
	What string // continues "must be "
	OK   func(string) bool
}

var (
	KindName     = text.Pattern(`^(\*|[A-Z][A-Za-z0-9]*(\.[a-z0-9]([-.a-z0-9]*[a-z0-9])?)?)$`)
	sysctlName   = text.Pattern(`^[a-z]+([./][a-zA-Z0-9_-]+)+$`)
	linkName     = text.Pattern(`^[^\s/:%]{1,15}$`)
	macAddress   = text.Pattern(`^[0-9a-fA-F]{2}(:[0-9a-fA-F]{2}){5}$`)
	WholeNumber  = text.Pattern(`^[0-9]{1,9}$`)
	headerName   = text.Pattern(`^[-A-Za-z0-9]+$`)
	urlPath      = text.Pattern(`^([^\x00-\x20\x7f%]|%[0-9A-Fa-f]{2})*$`)
	percentRange = text.Pattern(`^(100|[0-9]{1,2})%$`)
)

func isLinkName(s string) bool { return linkName().MatchString(s) && s != "." && s != ".." }

// All lists the formats of the schema by name.
func All() map[string]Format {
	ok := func(what string, check func(string) bool) Format { return Format{what, check} }
	optional := func(f Format) Format {
		return Format{f.What, func(s string) bool { return s == "" || f.OK(s) }}
	}
	label := ok("a DNS label (a-z, 0-9 and hyphens that are not at an end, at most 63 characters)", schema.IsDNSLabel)
	name := ok("a DNS name (labels of a-z, 0-9 and hyphens that are not at an end, separated by dots, at most 253 characters)", schema.IsDNSName)
	port := ok("a port name (a-z, 0-9, single hyphens that are not at an end, at least one letter, at most 15 characters) or a number without quotes", schema.IsPortName)
	return map[string]Format{
		"dns-label":          label,
		"optional-dns-label": optional(label),
		"dns-name":           name,
		"optional-dns-name":  optional(name),
		"port-name":          port,
		"optional-port-name": optional(port),
		"label-key":          ok("a label key (an optional DNS name and /, then at most 63 characters of A-Z, a-z, 0-9 and - _ . inside)", schema.IsLabelKey),
		"label-value":        ok("a label value (at most 63 characters of A-Z, a-z, 0-9 and - _ . inside)", schema.IsLabelValue),
		"cidr":               ok("a range such as 10.244.0.0/16, without host bits", isCIDR),
		"block":              ok("a range such as 192.0.2.0/24 or 2001:db8::/32", IsBlock),
		"source-range":       ok("a range such as 192.0.2.0/24 or 2001:db8::/32", isSourceRange),
		"external-name":      optional(ok(name.What, func(s string) bool { return schema.IsDNSName(strings.TrimSuffix(s, ".")) })),
		"ip":                 ok("an IP address", IsIP),
		"optional-ip":        ok("an IP address", func(s string) bool { return s == "" || IsIP(s) }),
		"ip-list":            ok("one or two IP addresses separated by a comma, one of each family", func(s string) bool { _, ok := ParseIPList(s); return ok }),
		"ip-port":            ok("an IP address, with or without a port (192.0.2.1:8286, [2001:db8::1]:8286)", func(s string) bool { _, ok := ParseIPPort(s); return ok }),
		"host-port":          ok("a name or address with a port (git.example.com:22, [2001:db8::1]:22)", isHostPort),
		"endpoint":           ok("an IP address or a DNS name, with or without a port (192.0.2.1, home.example.net:4500)", isEndpoint),
		"ip-range":           ok("an IP address, a range of them (10.0.0.5-10.0.0.9) or a CIDR", func(s string) bool { _, ok := ParseAddrRange(s); return ok }),
		"search-domain":      ok("a domain such as example.com, or a single dot", isSearchDomain),
		"resolver-option":    ok("a word without : and space", func(s string) bool { return !strings.ContainsAny(s, ": \t\n\r\x00") }),
		"cluster-ip":         ok("an IP address, None or empty", func(s string) bool { return s == "" || s == "None" || IsIP(s) }),
		"duration-positive":  ok("a duration such as 72h or 90m, above zero", func(s string) bool { d, err := time.ParseDuration(s); return err == nil && d > 0 }),
		"port-range":         ok("a port range such as 30000-32767, the lower port first", func(s string) bool { _, ok := ParsePortRange(s); return ok }),
		"node-port-address":  ok("primary, all or a CIDR without host bits", func(s string) bool { return s == "primary" || s == "all" || isCIDR(s) }),
		"interface-name":     ok("a network interface's name (1 to 15 characters, without space, / : or %)", isLinkName),
		"ports":              ok("a port or a range with an optional protocol, such as 22, 53/udp or 60000-61000/udp", isPorts),
		"ip-protocol":        ok("the name or number of an IP protocol, such as vrrp, gre, esp or 112", isProtocol),
		"sender":             ok("an IP address, a range such as 192.0.2.0/24 without host bits, or nodes", isSender),
		"link-pattern":       ok("a network interface's name such as eth1, or its beginning and a *, such as wg*", isLinkPattern),
		"mac":                ok("a unicast MAC address such as 02:42:ac:11:00:02", isMAC),
		"duration-seconds":   ok("a duration in whole seconds such as 25s, at most 65535s", isSeconds),
		"public-key":         ok("32 bytes in base64, as wg pubkey prints", isPublicKey),
		"kind":               ok("*, a kind or Kind.group", KindName().MatchString),
		"count":              ok("a whole number in quotes", WholeNumber().MatchString),
		"count-or-percent":   ok("a whole number or a percentage such as 50%", percentRange().MatchString),
		"sysctl":             ok("the name of a sysctl, such as net.core.somaxconn", sysctlName().MatchString),
		"probe-host":         ok("an IP address; set a host name with the header Host in httpHeaders", isProbeHost),
		"url-path":           ok("a path such as /healthz?full=1, without spaces", isURLPath),
		"header-name":        ok("the name of an HTTP header (A-Z, a-z, 0-9 and -)", headerName().MatchString),
		"one-line":           ok("one line", func(s string) bool { return !strings.ContainsAny(s, "\n\r\x00") }),
		"class-name":         ok("a DNS name of at most 63 characters", func(s string) bool { return schema.IsDNSName(s) && schema.IsLabelValue(s) }),
		"http-host":          ok("a DNS name in lower case, or a wildcard such as *.example.com, without a port", IsHTTPHost),
		"https-url":          ok("a URL that starts with https://, without a user or password", isHTTPSURL),
		"email-address":      ok("an email address such as admin@example.com", isEmailAddress),
		"weight":             ok("a whole number from 1 to 100 in quotes", func(s string) bool { return isUpTo(s, 100) }),
	}
}

func isHostPort(s string) bool {
	if a, err := netip.ParseAddrPort(s); err == nil {
		return a.Port() != 0 && IsIP(a.Addr().String()) && !a.Addr().IsUnspecified()
	}

	host, port, _ := strings.Cut(s, ":")
	isNumeric := strings.Trim(host, "0123456789.") == "" // a mistyped address
	return schema.IsDNSName(strings.ToLower(strings.TrimSuffix(host, "."))) && !isNumeric &&
		isUpTo(port, math.MaxUint16)
}

// isEndpoint is like isHostPort, but the port is optional.
func isEndpoint(s string) bool {
	if _, ok := ParseIPPort(s); ok {
		return true
	}

	_, port := SplitNamePort(s)
	return (isHostPort(s) && port != 0) || (!strings.Contains(s, ":") && isHostPort(s+":1"))
}

// SplitNamePort reads NAME or NAME:PORT. The port is 0 if there is none.
func SplitNamePort(s string) (string, uint16) {
	name, digits, _ := strings.Cut(s, ":")
	port, _ := strconv.ParseUint(digits, 10, 16)
	return strings.ToLower(name), uint16(port)
}

// isSearchDomain accepts a trailing or single dot and underscores, like
// Kubernetes.
func isSearchDomain(s string) bool {
	return s == "." || schema.IsDNSName(strings.ReplaceAll(strings.TrimSuffix(s, "."), "_", "x"))
}

// IsIP accepts addresses of either family without zone, and no IPv4-mapped IPv6
// addresses.
func IsIP(s string) bool {
	a, err := netip.ParseAddr(s)
	return err == nil && a.Zone() == "" && !a.Is4In6()
}

func isCIDR(s string) bool {
	p, err := netip.ParsePrefix(s)
	return err == nil && p == p.Masked() && !p.Addr().Is4In6()
}

// IsBlock accepts the range of an ipBlock, which may have host bits.
func IsBlock(s string) bool {
	p, err := netip.ParsePrefix(s)
	return err == nil && !p.Addr().Is4In6()
}

// isSourceRange accepts spaces around a range, like Kubernetes.
func isSourceRange(s string) bool { return IsBlock(strings.TrimSpace(s)) }

// ParseIPList reads the annotation poplin/ip.
func ParseIPList(s string) ([]netip.Addr, bool) {
	var list []netip.Addr
	for part := range strings.SplitSeq(s, ",") {
		part = strings.TrimSpace(part)
		if !IsIP(part) {
			return nil, false
		}
		list = append(list, netip.MustParseAddr(part))
	}
	return list, len(list) == 1 || len(list) == 2 && schema.FamilyOf(list[0]) != schema.FamilyOf(list[1])
}

// ParseIPPort reads an address with an optional port, 0 if there is none.
func ParseIPPort(s string) (netip.AddrPort, bool) {
	if IsIP(s) {
		return netip.AddrPortFrom(netip.MustParseAddr(s), 0), true
	}
	ap, err := netip.ParseAddrPort(s)
	return ap, err == nil && ap.Port() != 0 && IsIP(ap.Addr().String())
}

// ParseAddrRange reads an address, a range or a CIDR.
func ParseAddrRange(s string) (schema.AddrRange, bool) {
	if IsIP(s) {
		a := netip.MustParseAddr(s)
		return schema.AddrRange{First: a, Last: a}, true
	}
	if isCIDR(s) {
		return schema.RangeOf(netip.MustParsePrefix(s)), true
	}
	first, last, found := strings.Cut(s, "-")
	if !found || !IsIP(first) || !IsIP(last) {
		return schema.AddrRange{}, false
	}
	r := schema.AddrRange{First: netip.MustParseAddr(first), Last: netip.MustParseAddr(last)}
	return r, r.First.Is4() == r.Last.Is4() && !r.Last.Less(r.First)
}

func ParsePortRange(s string) (schema.PortRange, bool) {
	first, last, _ := strings.Cut(s, "-")
	a, err1 := strconv.ParseUint(first, 10, 16)
	b, err2 := strconv.ParseUint(last, 10, 16)
	return schema.PortRange{First: uint16(a), Last: uint16(b)}, err1 == nil && err2 == nil && a > 0 && a <= b
}

// ParseMAC reads a link-layer address that isMAC accepts.
func ParseMAC(s string) (out [6]byte) {
	digits, err := hex.DecodeString(strings.ReplaceAll(s, ":", ""))
	if err == nil {
		copy(out[:], digits)
	}
	return out
}

// isMAC accepts unicast addresses other than zero (IEEE 802).
func isMAC(s string) bool {
	mac := ParseMAC(s)
	return macAddress().MatchString(s) && mac != [6]byte{} && mac[0]&1 == 0
}

// isSeconds accepts the values of a WireGuard keepalive interval.
func isSeconds(s string) bool {
	d, err := time.ParseDuration(s)
	return err == nil && d >= 0 && d%time.Second == 0 && d <= 65535*time.Second
}

func isPublicKey(s string) bool {
	key, err := base64.StdEncoding.Strict().DecodeString(s)
	return err == nil && len(key) == 32
}

func isProbeHost(s string) bool { return s == "" || s == ProbeLocalhost || IsIP(s) }

// isURLPath accepts what can follow the host and port of a URL.
func isURLPath(s string) bool {
	path, _, _ := strings.Cut(s, "?")
	return urlPath().MatchString(s) && !strings.Contains(path, "://")
}

var (
	httpsURL     = text.Pattern(`^https://([^/?#@]+)(/[!-~]*)?$`)
	emailAddress = text.Pattern(`^[-A-Za-z0-9!#$%&'*+/=?^_{|}~.]{1,64}@(.+)$`)
)

func isHTTPSURL(s string) bool {
	match := httpsURL().FindStringSubmatch(s)
	return match != nil && (isHostPort(match[1]) || isHostPort(match[1]+":443"))
}

func isEmailAddress(s string) bool {
	match := emailAddress().FindStringSubmatch(s)
	return match != nil && schema.IsDNSName(strings.ToLower(match[1]))
}

// Hint returns the end of a message about a text that lacks a format, or "".
func Hint(format, text string) string {
	name := strings.TrimPrefix(text, "*.")
	if format != "http-host" || len(name) > 1000 || utf8.RuneCountInString(name) == len(name) {
		return ""
	}

	ascii, err := idna.Lookup.ToASCII(name)
	if err != nil || !schema.IsDNSName(ascii) {
		return ""
	}
	return "; write it in punycode: " + strings.TrimSuffix(text, name) + ascii
}

// IsHTTPHost accepts a name, or a wildcard for its first label. Like Kubernetes, it accepts no IP address.
func IsHTTPHost(s string) bool {
	return len(s) <= 253 && schema.IsDNSName(strings.TrimPrefix(s, "*.")) && !IsIP(s)
}

// ProbeLocalhost is the only name that the host of a probe can be.
const ProbeLocalhost = "localhost"

// isUpTo accepts a whole number from 1 to limit.
func isUpTo(s string, limit int) bool {
	n, _ := strconv.Atoi(s)
	return WholeNumber().MatchString(s) && n >= 1 && n <= limit
}

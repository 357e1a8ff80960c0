package schema

import (
	"regexp"
	"strings"
)

var (
	dnsLabel  = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`)
	labelPart = regexp.MustCompile(`^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$`)
	portName  = regexp.MustCompile(`^[a-z0-9]([a-z0-9]*(-[a-z0-9]+)*)$`)
)

// IsDNSLabel reports whether s is one label of a DNS name, in lower case.
func IsDNSLabel(s string) bool { return len(s) <= 63 && dnsLabel.MatchString(s) }

// IsDNSName reports whether s is a DNS name in lower case, without a trailing dot.
func IsDNSName(s string) bool {
	if len(s) > 253 {
		return false
	}
	for label := range strings.SplitSeq(s, ".") {
		if !IsDNSLabel(label) {
			return false
		}
	}
	return true
}

// IsPortName follows RFC 6335 section 5.1, as Kubernetes does.
func IsPortName(s string) bool {
	return len(s) <= 15 && portName.MatchString(s) && strings.ContainsAny(s, "abcdefghijklmnopqrstuvwxyz")
}

// IsLabelKey reports whether s is the key of a label, with or without a prefix.
func IsLabelKey(s string) bool {
	prefix, name, found := strings.Cut(s, "/")
	if !found {
		prefix, name = "", s
	}
	return (!found || IsDNSName(prefix)) && len(name) <= 63 && labelPart.MatchString(name)
}

// IsLabelValue reports whether s is the value of a label, which may be empty.
func IsLabelValue(s string) bool { return s == "" || len(s) <= 63 && labelPart.MatchString(s) }

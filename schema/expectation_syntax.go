package schema

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

var (
	// objectName is wider than the name of a document, because containers may have upper case and underscores.
	objectName = regexp.MustCompile(`^\w[\w.-]*$`)
	// addressLike matches the beginning of a text that is meant as an address, although it may be mistyped.
	addressLike = regexp.MustCompile(`^(\d*\.[\d.]*([:/-]|$)|\[|[0-9A-Fa-f]*:[0-9A-Fa-f]*:)`)
)

// ParseDestination parses the field `to` of an Expectation. It checks only the syntax, and leaves Place unset.
//
//	db   shop/db:5432   service/shop/dns:53/udp   pod/shop/db-0:postgres
//	app=db   shop/app=db,tier=back:5432   shop/{app=db}:5432   shop/*:80
//	192.0.2.1:443   [2001:db8::1]:53/udp   https://shop.example.com/admin
func ParseDestination(text string) (Destination, error) {
	d := Destination{Text: text}

	var err error
	if strings.Contains(text, "://") {
		d.URL, err = parseURL(text)
	} else {
		err = d.parseSocket(text)
	}

	if err != nil {
		return Destination{}, fmt.Errorf("%q is not a destination: %w", text, err)
	}
	return d, nil
}

// parseSocket parses a destination that is not a URL.
func (d *Destination) parseSocket(text string) error {
	for suffix, protocol := range map[string]Protocol{"/tcp": TCP, "/udp": UDP, "/sctp": SCTP} {
		if strings.HasSuffix(d.Text, suffix) {
			text, d.Protocol = strings.TrimSuffix(d.Text, suffix), protocol
		}
	}

	if addressLike.MatchString(text) {
		socket, err := netip.ParseAddrPort(text)
		if err != nil || socket.Port() == 0 || socket.Addr().Zone() != "" {
			return errors.New("write an address with a port from 1 to 65535, such as 192.0.2.1:443 or [2001:db8::1]:53/udp")
		}
		d.Address, d.Port.Number = socket.Addr().Unmap(), socket.Port()
		return nil
	}

	text, port, hasPort := strings.Cut(text, ":")
	var err error
	if hasPort {
		if d.Port, err = parsePort(port); err != nil {
			return err
		}
	}

	if isSelector(text) {
		d.Namespace, d.Labels, err = parseSelector(text)
		return err
	}

	if strings.Count(text, "/") == 2 {
		if d.Kind, text, _ = strings.Cut(text, "/"); d.Kind != "service" && d.Kind != "pod" {
			return errors.New("a name with three parts must begin with service/ or pod/")
		}
	}
	d.Namespace, d.Name, err = parseObjectName(text)
	return err
}

func parsePort(text string) (PortRef, error) {
	if n, err := strconv.ParseUint(text, 10, 16); err == nil && n > 0 {
		return PortRef{Number: uint16(n)}, nil
	}

	switch _, protocol, hasProtocol := strings.Cut(text, "/"); {
	case hasProtocol:
		return PortRef{}, fmt.Errorf("the protocol must be tcp, udp or sctp, not %q", protocol)
	case !IsDNSLabel(text) || strings.Trim(text, "0123456789-") == "": // the ports of a Service have DNS labels as names
		return PortRef{}, errors.New("the port must be a number from 1 to 65535, or the name of a port")
	}
	return PortRef{Name: text}, nil
}

// parseURL does without net/url, which a pure package must not import.
func parseURL(text string) (*URL, error) {
	scheme, rest, _ := strings.Cut(text, "://")
	host, path, _ := strings.Cut(rest, "/")
	host = strings.TrimSuffix(strings.ToLower(host), ".")

	switch {
	case scheme != "http" && scheme != "https":
		return nil, errors.New("a URL must begin with http:// or https://")
	case strings.ContainsAny(rest, "?#"):
		return nil, errors.New("a URL cannot have a query or a fragment, because routes match only the host and the path")
	case strings.Contains(host, "@"):
		return nil, errors.New("a URL cannot have a user, because Expectations are about requests without a login")
	case addressLike.MatchString(host):
		return nil, errors.New("the host of a URL must be a name; write an address as ADDRESS:PORT")
	case strings.Contains(host, ":"):
		return nil, errors.New("a URL cannot have a port; the scheme chooses the port of the proxy")
	case !IsDNSName(host):
		return nil, errors.New("the host of a URL must be a DNS name, without a wildcard")
	case strings.Contains(path, "%") || strings.ContainsFunc(path, unicode.IsControl):
		return nil, errors.New("write the path as in an Ingress, without percent-encoding or control characters")
	}

	return &URL{TLS: scheme == "https", Host: host, Path: "/" + path}, nil
}

// ParseClients parses an entry of `allow` or `deny`. It checks only the syntax, and leaves Place unset.
//
//	internet   nodes   pods   everybody   192.0.2.7   2001:db8::/32
//	alpha   shop/api-1   app=api   shop/app=api,tier=web   shop/{app=api}   shop/*
func ParseClients(text string) (Clients, error) {
	c := Clients{Text: text}

	var err error
	switch {
	case slices.Contains([]ClientGroup{Internet, AllNodes, AllPods, Everybody}, ClientGroup(text)):
		c.Group = ClientGroup(text)
	case addressLike.MatchString(text):
		c.Range, err = parseClientRange(text)
	case strings.Contains(text, ":"):
		err = errors.New("clients have no port; the port belongs to the destination")
	case isSelector(text):
		c.Namespace, c.Labels, err = parseSelector(text)
	default:
		c.Namespace, c.Name, err = parseObjectName(text)
	}

	if err != nil {
		return Clients{}, fmt.Errorf("%q does not name clients: %w", text, err)
	}
	return c, nil
}

// parseClientRange refuses host bits, because either the address or the length is a typo then.
func parseClientRange(text string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(text); err == nil && a.Zone() == "" {
		return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()), nil
	}

	switch p, err := netip.ParsePrefix(text); {
	case err != nil || p.Addr().Is4In6():
		return netip.Prefix{}, errors.New("write an address without a port, or a range such as 192.0.2.0/24")
	case p != p.Masked():
		return netip.Prefix{}, fmt.Errorf("the range has host bits; write %s or %s", p.Masked(), p.Addr())
	default:
		return p, nil
	}
}

// parseObjectName parses NAME or NAMESPACE/NAME.
func parseObjectName(text string) (namespace, name string, err error) {
	namespace, name, hasNamespace := strings.Cut(text, "/")
	if !hasNamespace {
		namespace, name = "", text
	}

	if !objectName.MatchString(name) || len(name) > 253 || hasNamespace && !IsDNSLabel(namespace) {
		return "", "", errors.New("write a name as NAME or NAMESPACE/NAME, and labels as KEY=VALUE")
	}
	return namespace, name, nil
}

// isSelector reports whether a text is meant to select pods by labels.
func isSelector(text string) bool { return strings.ContainsAny(text, "={}*") }

// parseSelector parses labels with an optional namespace. The map is empty for all pods of the namespace.
func parseSelector(text string) (namespace string, labels map[string]string, err error) {
	if first, rest, found := strings.Cut(text, "/"); found && isNamespaceOf(first, rest) {
		if !IsDNSLabel(first) {
			return "", nil, fmt.Errorf("%q is not the name of a namespace", first)
		}
		namespace, text = first, rest
	}

	labels = map[string]string{}
	if text == "*" || text == "{}" {
		return namespace, labels, nil
	}
	if strings.HasPrefix(text, "{") && strings.HasSuffix(text, "}") {
		text = text[1 : len(text)-1]
	}

	for pair := range strings.SplitSeq(text, ",") {
		key, value, found := strings.Cut(strings.TrimSpace(pair), "=")
		if !found || !IsLabelKey(key) || !IsLabelValue(value) {
			return "", nil, fmt.Errorf("%q is not a label of the form KEY=VALUE", pair)
		}
		if _, exists := labels[key]; exists {
			return "", nil, fmt.Errorf("duplicate label %q; a pod must have all labels of the list", key)
		}
		labels[key] = value
	}
	return namespace, labels, nil
}

// isNamespaceOf reports whether the text before the first slash of a selector is a namespace, and not a part of its labels.
func isNamespaceOf(first, rest string) bool {
	if isSelector(first) {
		return false
	}

	key, _, _ := strings.Cut(rest, "=")
	cannotBePrefix := rest == "*" || strings.HasPrefix(rest, "{") || strings.Contains(key, "/")
	return cannotBePrefix || first != Group && !strings.Contains(first, ".")
}

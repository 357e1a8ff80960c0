package ingress

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"unicode"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// templateVariables maps the variables of nginx to those of a template in schema.RouteOptions.
var templateVariables = map[string]string{
	"scheme": "scheme", "pass_access_scheme": "scheme",
	"host": "host", "server_name": "host", "http_host": "http_host", "best_http_host": "http_host",
	"request_uri": "request_uri", "escaped_request_uri": "escaped_request_uri", "uri": "uri",
	"args": "args", "query_string": "args", "is_args": "is_args",
	"request_method": "request_method", "remote_addr": "remote_addr",
}

var (
	nginxVariable = text.Pattern(`\$(\{\w*\}|\d|\w*)`)
	groupVariable = text.Pattern(`\$\{[1-9]\}`)
	hostVariable  = text.Pattern(`\$\{(http_)?host\}`)
)

// readTemplate converts a text with variables of nginx. Its errors, like those below, continue the name of an annotation.
func readTemplate(text string) (template string, err error) {
	if len(text) > maxPath || strings.ContainsFunc(text, unicode.IsControl) {
		return "", fmt.Errorf("must have one line of at most %d bytes", maxPath)
	}

	template = nginxVariable().ReplaceAllStringFunc(text, func(variable string) string {
		name := strings.Trim(variable, "${}")
		if known, found := templateVariables[name]; found {
			name = known
		} else if !groupVariable().MatchString("${" + name + "}") {
			err = fmt.Errorf("has the variable %.40s, which Poplin lacks; write $scheme, $host, $http_host, $request_uri, "+
				"$escaped_request_uri, $request_method or $remote_addr", variable)
		}
		return "${" + name + "}"
	})
	return template, err
}

// urlTemplate is the template of a URL. Only a variable for the host is in front of the target, so no path can extend the host.
type urlTemplate struct {
	scheme, host string // "" in a relative URL
	port         string // with its colon, or ""
	target       string // the rest
}

var (
	absoluteURL = text.Pattern(`^((?i:https?)|\$\{scheme\})://(\[[^]]*\]|(?:[\w.-]|\$\{(?:http_)?host\})+)(:\d{1,5})?(.*)$`)
	startOfPath = text.Pattern(`^(/|\$\{(request_)?uri\})`)
)

// readURL reads a URL of HTTP, or a path.
func readURL(text string) (urlTemplate, error) {
	template, err := readTemplate(text)
	if err != nil {
		return urlTemplate{}, err
	}

	u := urlTemplate{target: template}
	if parts := absoluteURL().FindStringSubmatch(template); parts != nil {
		u = urlTemplate{scheme: strings.ToLower(parts[1]), host: strings.ToLower(parts[2]), port: parts[3], target: parts[4]}
	}
	if at := groupVariable().FindStringIndex(u.target); at != nil && at[0] == 0 {
		u.target = "/" + u.target
	}

	_, isEscaped := unescapePath(u.target)
	lacksPath := u.host != "" && (u.target == "" || u.target[0] == '?' || u.target[0] == '#')

	switch {
	case (!lacksPath && !startOfPath().MatchString(u.target)) || strings.HasPrefix(template, "//"):
		return u, errors.New("is no URL; write it like https://example.com/path, or a path that starts with one slash")
	case u.host != "" && !isHostName(hostVariable().ReplaceAllString(u.host, "a")):
		return u, errors.New("has an invalid host")
	case !isEscaped || strings.ContainsAny(u.target, ` "\`):
		return u, errors.New("has a space, a quote, a backslash or an invalid escape; write a space as %20")
	}

	u.target = escapeNonASCII(u.target)
	return u, nil
}

// isHostName reports whether a text in lower case is a name or an address, as in a Host header without a port.
func isHostName(host string) bool {
	if inner, found := strings.CutPrefix(host, "["); found {
		address, err := netip.ParseAddr(strings.TrimSuffix(inner, "]"))
		return err == nil && address.Is6() && address.Zone() == ""
	}
	return schema.IsDNSName(strings.ReplaceAll(strings.TrimSuffix(host, "."), "_", "a"))
}

func escapeNonASCII(text string) string {
	var out []byte
	for _, c := range []byte(text) {
		if c > unicode.MaxASCII {
			out = fmt.Appendf(out, "%%%02X", c)
		} else {
			out = append(out, c)
		}
	}
	return string(out)
}

func (u urlTemplate) String() string {
	if u.host == "" {
		return u.target
	}
	return u.scheme + "://" + u.host + u.port + u.target
}

// isOwnHost reports whether the URL names the host of the request.
func (u urlTemplate) isOwnHost() bool { return u.host == "${host}" || u.host == "${http_host}" }

// path returns the decoded path, with the variables in it.
func (u urlTemplate) path() string {
	path, _, _ := strings.Cut(strings.ReplaceAll(u.target, "#", "?"), "?")
	decoded, _ := unescapePath(path)
	return "/" + strings.TrimPrefix(decoded, "/")
}

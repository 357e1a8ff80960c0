package gitsync

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"os"
	"strings"

	"github.com/poplin-net/poplin/schema/lists"
)

var defaultPorts = map[string]string{"git": "9418", "http": "80", "https": "443"}

// endpoints asks git and ssh, because their configuration may rewrite the URL, or name a proxy.
func (g *gitSource) endpoints(ctx context.Context) ([]string, error) {
	rewritten, err := g.git("ls-remote", "--get-url", "--", g.remote.url).output(ctx)
	if err != nil {
		return nil, err
	}
	r, err := parseRemote(strings.TrimSpace(rewritten))
	if err != nil {
		return nil, err
	}

	switch r.scheme {
	case "file":
		return nil, nil
	case "ssh":
		return sshEndpoints(ctx, sshCommand(g.settings), r)
	}

	direct := net.JoinHostPort(r.host, cmp.Or(r.port, defaultPorts[r.scheme]))
	if r.scheme == "git" {
		return []string{direct}, nil
	}

	// An empty http.proxy disables the variables.
	proxy, err := g.git("config", "--get-urlmatch", "http.proxy", r.url).output(ctx)
	if exitCode(err) == 1 {
		proxy = firstVariable("http_proxy", "all_proxy", "ALL_PROXY")
		if r.scheme == "https" {
			proxy = firstVariable("https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY")
		}
	} else if err != nil {
		return nil, err
	}
	return httpEndpoints(direct, strings.TrimSpace(proxy), "1080") // the default of libcurl
}

// endpoints returns the registry. It cannot know the servers to which the registry redirects.
func (f *fluxSource) endpoints(context.Context) ([]string, error) {
	f.reportedScheme = f.registry.scheme()
	proxy := firstVariable("HTTPS_PROXY", "https_proxy")
	if f.reportedScheme == "http" {
		proxy = firstVariable("HTTP_PROXY", "http_proxy")
	}
	return httpEndpoints(f.registryAddress(), proxy, defaultPorts["http"])
}

func (f *fluxSource) hasMoved() bool { return f.registry.scheme() != f.reportedScheme }

// hasMoved is false, because the configuration alone decides where git connects to.
func (g *gitSource) hasMoved() bool { return false }

// httpEndpoints returns the proxy, or direct if there is none or no_proxy exempts it.
func httpEndpoints(direct, proxy, defaultPort string) ([]string, error) {
	if proxy == "" || bypassesProxy(direct, firstVariable("no_proxy", "NO_PROXY")) {
		return []string{direct}, nil
	}
	if !strings.Contains(proxy, "://") {
		proxy = "http://" + proxy
	}

	u, err := url.Parse(proxy)
	switch {
	case err != nil:
		return nil, errors.New("the URL of the proxy is malformed") // err has its password
	case u.Scheme == "https":
		defaultPort = defaultPorts["https"]
	case strings.HasPrefix(u.Scheme, "socks"):
		defaultPort = "1080"
	}
	return []string{net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPort))}, nil
}

// bypassesProxy reports whether a list of domains, addresses and ranges covers the host of an endpoint.
func bypassesProxy(endpoint, noProxy string) bool {
	host, _, _ := net.SplitHostPort(strings.ToLower(endpoint))
	address, _ := netip.ParseAddr(host)

	for entry := range strings.FieldsSeq(strings.ReplaceAll(strings.ToLower(noProxy), ",", " ")) {
		prefix, _ := netip.ParsePrefix(entry)
		if entry == "*" || prefix.Contains(address) || strings.HasSuffix("."+host, "."+strings.TrimPrefix(entry, ".")) {
			return true
		}
	}
	return false
}

func firstVariable(names ...string) string {
	return cmp.Or(lists.Map(names, os.Getenv)...)
}

// sshEndpoints returns the server, or its first jump host. It returns nothing for a ProxyCommand, which may connect anywhere.
func sshEndpoints(ctx context.Context, ssh string, r remote) ([]string, error) {
	for range 8 {
		text, err := sshCall(ssh, r, "-G").output(ctx)
		if err != nil {
			return nil, err
		}

		config := make(map[string]string)
		for line := range strings.Lines(text) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			config[key] = value
		}

		jump, _, _ := strings.Cut(config["proxyjump"], ",")
		switch {
		case config["proxycommand"] != "":
			return nil, nil
		case jump == "":
			return []string{net.JoinHostPort(config["hostname"], config["port"])}, nil
		}

		if r, err = parseURL("ssh://" + strings.TrimPrefix(jump, "ssh://")); err != nil {
			return nil, err
		}
	}
	return nil, errors.New("ssh: the jump hosts form a loop")
}

// sshCommand returns the shell command with which git calls ssh. It never prompts, and never trusts an unknown host key.
// Options that the caller gives take precedence.
func sshCommand(s Settings, options ...string) string {
	options = append(options, "BatchMode=yes", "StrictHostKeyChecking=yes", "UpdateHostKeys=no", "ConnectTimeout=10")
	if s.SSHKey != "" {
		options = append(options, `IdentityFile="`+s.SSHKey+`"`, "IdentitiesOnly=yes")
	}
	if s.KnownHosts != "" {
		options = append(options, `UserKnownHostsFile="`+s.KnownHosts+`" ~/.ssh/known_hosts`)
	}

	line := cmp.Or(os.Getenv("GIT_SSH_COMMAND"), "ssh")
	for _, option := range options {
		line += " -o '" + strings.ReplaceAll(option, "'", `'\''`) + "'"
	}
	return line
}

// sshCall returns a call of the shell command ssh for the server of a remote.
func sshCall(ssh string, r remote, flags ...string) command {
	args := append([]string{"sh", "-c", ssh + ` "$@"`, "ssh"}, flags...)
	if r.port != "" {
		args = append(args, "-p", r.port)
	}
	if r.user != "" {
		args = append(args, "-l", r.user)
	}
	return command{args: append(args, "--", r.host)}
}

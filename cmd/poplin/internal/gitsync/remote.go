package gitsync

import (
	"cmp"
	"encoding/base64"
	"errors"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/poplin-net/poplin/schema/text"
)

// remote is the URL of a source, with its credentials split off.
type remote struct {
	url         string // without credentials: safe to print, and to pass as an argument
	scheme      string // file, git, http, https, oci or ssh
	user        string // of ssh
	host, port  string // port is "" if the URL has none
	credentials *url.Userinfo
}

// errURL does not quote the URL, because the credentials of a malformed URL cannot be found.
var errURL = errors.New("the URL must have one of the forms USER@HOST:PATH, ssh://, https://, http://, git://, file://, oci://, /PATH; " +
	"special characters in credentials must be percent-encoded")

// scpLike matches [USER@]HOST:PATH. A path with an @ is more likely the rest of USER:PASSWORD@HOST.
var scpLike = text.Pattern(`^(?:(\w[^@:/]*)@)?(?:\[([0-9a-fA-F:.]+)\]|(\w[\w.-]*)):[^:@][^@]*$`)

func parseRemote(text string) (remote, error) {
	if strings.ContainsFunc(text, unicode.IsControl) {
		return remote{}, errURL
	}
	if filepath.IsAbs(text) {
		return remote{url: text, scheme: "file"}, nil
	}
	if strings.Contains(text, "://") {
		return parseURL(text)
	}

	match := scpLike().FindStringSubmatch(text)
	if match == nil {
		return remote{}, errURL
	}
	return remote{url: text, scheme: "ssh", user: match[1], host: cmp.Or(match[2], match[3])}, nil
}

// SSHServer is the server of a URL. User and Port are "" if the URL has none.
type SSHServer struct{ User, Host, Port string }

// SSHServerOf returns the server of a URL, if git reaches it with ssh.
func SSHServerOf(url string) (SSHServer, bool) {
	r, _ := parseRemote(url) // an invalid one has no scheme
	return SSHServer{User: r.user, Host: r.host, Port: r.port}, r.scheme == "ssh"
}

func parseURL(text string) (remote, error) {
	u, err := url.Parse(text)
	if err != nil || strings.ContainsAny(text, "?#") {
		return remote{}, errURL
	}

	r := remote{url: text, scheme: u.Scheme, host: u.Hostname(), port: u.Port()}
	if r.scheme == "file" && u.User == nil {
		return r, nil
	}

	// An @ in the path is the end of credentials that contain a slash.
	if r.host == "" || r.host[0] == '-' || strings.Contains(strings.Replace(u.Path, "@sha256:", "", 1), "@") {
		return remote{}, errURL
	}

	password, hasPassword := u.User.Password()
	switch {
	case strings.ContainsFunc(u.User.Username()+password, unicode.IsControl):
		return remote{}, errURL
	case r.scheme == "http" || r.scheme == "https" || r.scheme == "oci":
		r.credentials = u.User
		u.User = nil
		r.url = u.String()
	case r.scheme == "ssh" && hasPassword:
		return remote{}, errors.New("an SSH URL cannot have a password; use a deploy key")
	case r.scheme == "ssh":
		r.user = u.User.Username()
	case r.scheme != "git" || u.User != nil:
		return remote{}, errURL
	}
	return r, nil
}

// basicAuth returns the credentials as HTTP sends them (RFC 7617).
func (r remote) basicAuth() string {
	password, _ := r.credentials.Password()
	return base64.StdEncoding.EncodeToString([]byte(r.credentials.Username() + ":" + password))
}

// minToken is the length from which a user name is treated as a token although it has a password.
const minToken = 16

// urlPassword matches the credentials in any URL, such as that of a proxy.
var urlPassword = text.Pattern(`://[^/\s:@]*:[^/\s]*@`)

// redact removes credentials from the output of a program, which may quote what a server sent.
func (r remote) redact(text string) string {
	text = urlPassword().ReplaceAllString(text, "://")
	if r.credentials == nil {
		return text
	}

	password, _ := r.credentials.Password()
	secrets := []string{r.basicAuth(), r.credentials.String(), password, url.QueryEscape(password)}
	if user := r.credentials.Username(); password == "" || len(user) >= minToken {
		secrets = append(secrets, user, url.QueryEscape(user))
	}

	// One secret may contain another.
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	for _, secret := range secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	return text
}

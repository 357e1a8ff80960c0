package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
)

// Clone is the user's own clone of the documents.
type Clone struct {
	// Top is the root of the work tree, and Prefix the directory that was opened, relative to it.
	Top, Prefix string
}

// OpenClone returns the clone that has a directory, or nil.
func OpenClone(ctx context.Context, dir string) *Clone {
	top, prefix, _ := strings.Cut(output(ctx, "git", "-C", dir, "rev-parse", "--show-toplevel", "--show-prefix"), "\n")
	if top == "" {
		return nil
	}
	return &Clone{Top: top, Prefix: strings.TrimSuffix(prefix, "/")}
}

// output returns the output of a program, or "" if that fails. The programs of this package fail when they have no answer.
func output(ctx context.Context, program string, args ...string) string {
	out, err := exec.CommandContext(ctx, program, args...).Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

func (c *Clone) git(ctx context.Context, args ...string) string {
	return output(ctx, "git", append([]string{"-C", c.Top}, args...)...)
}

// Complete fills the gaps of a Setup so that a host fetches what the user pushes, and trusts the key with which the user signs.
func (c *Clone) Complete(ctx context.Context, s *Setup) (err error) {
	if s.URL == "" {
		if s.URL, err = c.origin(ctx); err != nil {
			return err
		}
	}

	// The clone of an empty repository knows no default branch.
	usual := strings.TrimPrefix(c.git(ctx, "symbolic-ref", "-q", "refs/remotes/origin/HEAD"), "refs/remotes/origin/")
	if c.git(ctx, "rev-parse", "-q", "--verify", "refs/remotes/origin/main") != "" {
		usual = cmp.Or(usual, "main")
	}
	if !strings.HasPrefix(s.URL, "oci://") {
		s.Branch = cmp.Or(s.Branch, usual, c.git(ctx, "branch", "--show-current"))
		s.Path = cmp.Or(s.Path, c.Prefix)
	}

	if !s.isChosen() {
		s.Trust, err = c.signer(ctx)
	}
	return err
}

// Difference says how the opened directory differs from a commit of a host, or returns "".
func (c *Clone) Difference(ctx context.Context, commit string) string {
	id := c.git(ctx, "rev-parse", "-q", "--verify", "--end-of-options", commit+"^{commit}")
	dir := ":(literal)" + cmp.Or(c.Prefix, ".")

	switch {
	case id == "":
		return "this clone lacks that commit; run `git pull`, or check that the host belongs to this cluster"
	case c.git(ctx, "rev-list", "-1", id+"..HEAD", "--", dir) != "":
		return "your newest commit is not deployed; push it to the branch that hosts follow"
	case c.git(ctx, "status", "--porcelain", "--", dir) != "":
		return "your changed files are not deployed; commit and push them"
	}
	return ""
}

// HasUnpushedChanges reports whether a commit of the opened directory has reached neither a remote nor a host.
// It is false if the clone lacks the host's commit.
func (c *Clone) HasUnpushedChanges(ctx context.Context, hostCommit string) bool {
	id := c.git(ctx, "rev-parse", "-q", "--verify", "--end-of-options", hostCommit+"^{commit}")
	return id != "" && c.git(ctx, "rev-list", "-1", "HEAD", "--not", id, "--remotes", "--", ":(literal)"+cmp.Or(c.Prefix, ".")) != ""
}

// IsPushed reports whether a remote has all commits of the clone's branch.
func (c *Clone) IsPushed(ctx context.Context) bool {
	return c.git(ctx, "rev-list", "--count", "HEAD", "--not", "--remotes") == "0"
}

// origin returns the URL of the clone's origin in a form that needs none of the user's settings.
func (c *Clone) origin(ctx context.Context) (string, error) {
	const remedy = "name the URL from which hosts fetch as an argument"

	url := c.git(ctx, "remote", "get-url", "origin")
	switch {
	case url == "":
		return "", errors.New("the clone has no remote called origin; add it, or " + remedy)
	case gitsync.Settings{URL: url}.HasCredentials():
		return "", errors.New("the URL of origin has your own credentials, which hosts should not get; " + remedy)
	}

	server, isSSH := gitsync.SSHServerOf(url)
	if !isSSH {
		return url, nil
	}

	settings := sshSettings(ctx, server)
	user := cmp.Or(server.User, settings["user"])
	host := cmp.Or(settings["hostname"], server.Host)
	port := cmp.Or(server.Port, settings["port"], "22")
	if user == server.User && strings.EqualFold(host, server.Host) && port == cmp.Or(server.Port, "22") {
		return url, nil
	}

	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	_, repository, _ := strings.Cut(url[strings.Index(url, "]")+1:], ":")
	if rest, ok := strings.CutPrefix(url, "ssh://"); ok {
		repository = rest[max(strings.Index(rest, "/"), 0):]
		return fmt.Sprintf("ssh://%s@%s:%s%s", user, host, port, repository), nil
	}
	if port == "22" {
		return fmt.Sprintf("%s@%s:%s", user, host, repository), nil
	}

	return "", fmt.Errorf("hosts lack your settings of ssh for %s; %s, such as ssh://%s@%s:%s%s\n"+
		"If the server is no forge, a relative path starts with /~/",
		server.Host, remedy, user, host, port, path.Join("/", repository))
}

// sshSettings returns the user's settings of ssh for a server, by their names in lower case.
func sshSettings(ctx context.Context, server gitsync.SSHServer) map[string]string {
	settings := map[string]string{}
	for line := range strings.Lines(output(ctx, "ssh", "-G", "--", server.Host)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		settings[name] = value
	}
	return settings
}

// KnownHosts returns the lines with which the user's ssh recognizes the server of a URL, or nil.
func KnownHosts(ctx context.Context, url string) (lines []byte) {
	server, isSSH := gitsync.SSHServerOf(url)
	if !isSSH {
		return nil
	}

	name := strings.ToLower(server.Host)
	if server.Port != "" && server.Port != "22" {
		name = "[" + name + "]:" + server.Port
	}

	settings := sshSettings(ctx, server)
	for file := range strings.FieldsSeq(settings["userknownhostsfile"] + " " + settings["globalknownhostsfile"]) {
		for line := range strings.Lines(output(ctx, "ssh-keygen", "-F", name, "-f", expandHome(file))) {
			if !strings.HasPrefix(line, "#") {
				lines = fmt.Appendln(lines, strings.TrimSpace(line))
			}
		}
	}
	return lines
}

package provision

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/text"
)

// SignCommits makes git sign the commits of the clone, by default with the user's SSH key. It changes no setting that has a value.
func (c *Clone) SignCommits(ctx context.Context, out io.Writer) error {
	var settings [][2]string

	switch c.git(ctx, "config", "--bool", "commit.gpgSign") {
	case "true":
		return nil
	case "false":
		return errors.New("commit.gpgSign is off in your settings of git; sign with `git commit -S`, or remove that and repeat this command")
	}

	format := c.git(ctx, "config", "gpg.format")
	if c.git(ctx, "config", "user.signingKey") == "" && (format == "" || format == "ssh") {
		key := defaultSSHKey(ctx)
		if key == "" {
			return errors.New("you have no SSH key to sign with; run `ssh-keygen -t ed25519`, and repeat this command")
		}
		settings = [][2]string{{"gpg.format", "ssh"}, {"user.signingKey", key}}
	}

	for _, s := range append(settings, [2]string{"commit.gpgSign", "true"}) {
		if message, err := exec.CommandContext(ctx, "git", "-C", c.Top, "config", "--local", s[0], s[1]).CombinedOutput(); err != nil {
			return fmt.Errorf("git config: %w: %s", err, bytes.TrimSpace(message))
		}
		fmt.Fprintln(out, "Ran in this clone:", text.Command("git config %s %s", s[0], s[1]))
	}
	return nil
}

// publicKey matches the type and the data of a public SSH key.
var publicKey = regexp.MustCompile(`\b(ssh|ecdsa|sk)-\S+ AAAA\S+`)

// defaultSSHKey returns a value for user.signingKey, or "".
func defaultSSHKey(ctx context.Context) string {
	for _, kind := range []string{"ed25519", "ecdsa", "rsa", "ed25519_sk", "ecdsa_sk"} {
		if file := expandHome("~/.ssh/id_" + kind); durable.Exists(file) {
			return file
		}
	}

	if key := publicKey.FindString(output(ctx, "ssh-add", "-L")); key != "" {
		return "key::" + key
	}
	return ""
}

func expandHome(file string) string {
	home, _ := os.UserHomeDir() // without one, no file is found
	if rest, ok := strings.CutPrefix(file, "~/"); ok {
		return home + "/" + rest
	}
	return file
}

var (
	fingerprint = regexp.MustCompile(`(?m)^fpr:+(\w+):`)
	principal   = regexp.MustCompile(`[\w.+-]+@[\w.-]+`)
)

// signer returns the key with which the user signs. It asks the settings, because anybody may have signed the commits.
func (c *Clone) signer(ctx context.Context) (Trust, error) {
	key := c.git(ctx, "config", "user.signingKey")
	email := c.git(ctx, "config", "user.email")

	switch format := c.git(ctx, "config", "gpg.format"); {
	case format == "ssh" && key != "":
		if public := c.publicHalf(ctx, key); public != "" {
			return Trust{SSHSigners: fmt.Appendln(nil, cmp.Or(principal.FindString(email), "author"), public)}, nil
		}
	case cmp.Or(format, "openpgp") == "openpgp" && cmp.Or(key, email) != "":
		gpg := cmp.Or(c.git(ctx, "config", "gpg.program"), "gpg")
		if match := fingerprint.FindStringSubmatch(output(ctx, gpg, "--with-colons", "-K", "--", cmp.Or(key, email))); match != nil {
			return Trust{GPGKeys: fmt.Appendln(nil, output(ctx, gpg, "--armor", "--export", match[1]))}, nil
		}
	}

	return Trust{}, errors.New("git names no key with which you sign; set gpg.format and user.signingKey, " +
		"or choose whose commits to trust with --ssh-signers, --gpg-keys or --no-signatures")
}

// publicHalf returns the public key for a value of user.signingKey: the key itself, or the file of either half.
func (c *Clone) publicHalf(ctx context.Context, value string) string {
	if key := publicKey.FindString(value); key != "" {
		return key
	}

	file := expandHome(value)
	if !filepath.IsAbs(file) {
		file = filepath.Join(c.Top, file)
	}

	for _, name := range []string{file, file + ".pub"} {
		if content, _ := os.ReadFile(name); publicKey.Match(content) {
			return string(publicKey.Find(content))
		}
	}
	return publicKey.FindString(output(ctx, "ssh-keygen", "-y", "-f", file))
}

// Describe returns a line for each signer, so that the user sees who gets power over a host.
func (t Trust) Describe(ctx context.Context) (lines []string) {
	if t.NoSignatures {
		return []string{"whoever can push"}
	}
	if t.CosignKeys != nil {
		return []string{"whoever can sign with these keys of cosign:\n" + strings.TrimSpace(string(text.Decode(t.CosignKeys)))}
	}

	signers := text.Decode(t.SSHSigners)
	for line := range strings.Lines(string(signers)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	if t.GPGKeys == nil {
		return lines
	}

	show := exec.CommandContext(ctx, "gpg", "--with-colons", "--show-keys")
	show.Stdin = bytes.NewReader(t.GPGKeys)
	listed, _ := show.Output() // this machine may lack gpg

	line := "GPG keys"
	for _, match := range fingerprint.FindAllSubmatch(listed, -1) {
		line += " " + string(match[1])
	}
	return append(lines, line)
}

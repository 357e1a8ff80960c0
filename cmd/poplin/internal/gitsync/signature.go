package gitsync

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema/text"
)

// The status lines of gpg (doc/DETAILS of GnuPG) for a correct signature by a key that no longer counts.
var (
	revokedKey = text.Pattern(`(?m)^\[GNUPG:\] (REVKEYSIG|KEYREVOKED)`)
	expiredKey = text.Pattern(`(?m)^\[GNUPG:\] EXPKEYSIG (\w+)`)
)

// checkSignature refuses a commit that none of the signers has signed. A key that expires does not
// count for new commits, whatever their date, but still vouches for the commit that is installed.
func (g *gitSource) checkSignature(ctx context.Context, commit string, keys signers, installed bool) error {
	if g.settings.NoSignatures {
		return nil
	}

	home, err := os.MkdirTemp(filepath.Dir(g.dir), scratchPattern)
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)
	v := verifier{source: g, home: home, commit: commit}

	if g.settings.GPGKeys != "" {
		if err := importGPGKeys(ctx, home, g.settings.GPGKeys, keys.gpg); err != nil {
			return err
		}
	}

	// git accepts an expired key of gpg since 2.54, so its exit code is not enough.
	current, extended := retireSigners(keys.ssh, time.Now())
	status, err := v.run(ctx, current, "--raw")
	switch expired := expiredKey().FindStringSubmatch(status); {
	case err != nil && exitCode(err) <= 0:
		return err
	case revokedKey().MatchString(status):
		return refuse(commit, "it is signed by a key that is revoked in "+g.settings.GPGKeys, signAgain)
	case expired != nil && installed:
		return nil
	case expired != nil:
		return refuse(commit, "it is signed by the key "+expired[1]+", which has expired in "+g.settings.GPGKeys,
			"renew the key, and replace that file on each host with a new `gpg --export`; or push a commit that another key has signed")
	case err == nil:
		return nil
	}

	if extended != current {
		if _, err := v.run(ctx, extended); err == nil && installed {
			return nil
		} else if err == nil {
			return refuse(commit, "it is signed by a key whose valid-before in "+g.settings.SSHSigners+" has passed",
				"review the commit, and push one that another key has signed on top of it; or change the date on each host")
		}
	}
	return v.explain(ctx, current)
}

const signAgain = "review the commit, and push a signed one on top of it"

// verifier checks the signature of a commit with copies of the keys.
type verifier struct {
	source *gitSource
	home   string // a temporary directory with the keyring of gpg
	commit string
}

// run runs git verify-commit with a list of SSH signers, and returns its messages.
func (v verifier) run(ctx context.Context, sshSigners string, flags ...string) (string, error) {
	file := filepath.Join(v.home, sshSignersFile)
	if err := os.WriteFile(file, []byte(sshSigners), 0o600); err != nil {
		return "", err
	}

	// The program false rejects the formats for which there are no keys, whatever keyring the user has.
	sshProgram := "false"
	gpgProgram := "false"
	if v.source.settings.SSHSigners != "" {
		sshProgram = "ssh-keygen"
	}
	if v.source.settings.GPGKeys != "" {
		gpgProgram = "gpg"
	}

	c := v.source.git("-c", "gpg.ssh.program="+sshProgram, "-c", "gpg.openpgp.program="+gpgProgram, "-c", "gpg.x509.program=false",
		"-c", "gpg.ssh.allowedSignersFile="+file, "verify-commit", v.commit)
	c.args = append(c.args, flags...)
	c.env = append(c.env, "GNUPGHOME="+v.home, "TMPDIR="+v.home)
	return c.run(ctx)
}

var (
	// rewording replaces the words of ssh-keygen for an unknown key, which read as if it were trusted.
	rewording = strings.NewReplacer(`Good "git" signature with `, "it is signed by the ", "No principal matched.", "")
	// malformedSigner matches the message of ssh-keygen about a line of allowed signers that it cannot parse.
	malformedSigner = text.Pattern(`:(\d+): (bad options|invalid (key|line|options)|missing key)`)
)

// explain returns the refusal of a commit that has failed the check. It adds what gpg or ssh-keygen has
// said, which names the key, or a fault of this host.
func (v verifier) explain(ctx context.Context, sshSigners string) error {
	s := v.source.settings
	reason := "it is not signed by a key in " + s.SSHSigners + s.GPGKeys
	if s.SSHSigners != "" && s.GPGKeys != "" {
		reason = "it is not signed by a key in " + s.SSHSigners + " or " + s.GPGKeys
	}

	object, err := v.source.git("cat-file", "commit", v.commit).output(ctx)
	if err != nil {
		return err
	}
	if header, _, _ := strings.Cut(object, "\n\n"); !strings.Contains(header, "\ngpgsig") {
		return refuse(v.commit, reason, signAgain+`. GitHub's "Rebase and merge" removes signatures; merge in another way`)
	}

	_, err = v.run(ctx, sshSigners)
	var output string
	if failure, ok := errors.AsType[*commandError](err); ok {
		output = strings.ReplaceAll(failure.output, filepath.Join(v.home, sshSignersFile), s.SSHSigners)
	}
	if details := summarize(rewording.Replace(output)); details != "" {
		reason += " (" + details + ")"
	}

	if line := malformedSigner().FindStringSubmatch(output); line != nil {
		return refuse(v.commit, reason, "correct line "+line[1]+" of "+s.SSHSigners+
			` on each host; the format is: ada@example.com [valid-before="YYYYMMDD"] ssh-ed25519 AAAA…`)
	}
	return refuse(v.commit, reason, signAgain+"; or, if you trust its key, add that on each host")
}

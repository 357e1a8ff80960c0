package gitsync

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// checkSignature refuses a commit that none of the trusted keys has signed. It reads the keys each
// time, so that a key that is added takes effect without a restart.
func (g *gitSource) checkSignature(ctx context.Context, commit string) error {
	s := g.settings
	if s.NoSignatures {
		return nil
	}

	// The program false rejects the formats for which there are no keys, whatever keyring the user has.
	sshProgram := "false"
	gpgProgram := "false"
	signers := os.DevNull
	var files []string

	// The programs get decoded copies of the files.
	home, err := os.MkdirTemp(filepath.Dir(g.dir), scratchPattern)
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)
	env := []string{"TMPDIR=" + home}

	if s.SSHSigners != "" {
		signers = filepath.Join(home, sshSignersFile)
		if err := copySSHSigners(s.SSHSigners, signers); err != nil {
			return err
		}
		sshProgram = "ssh-keygen"
		files = append(files, s.SSHSigners)
	}

	if s.GPGKeys != "" {
		if err := importGPGKeys(ctx, home, s.GPGKeys); err != nil {
			return err
		}
		gpgProgram = "gpg"
		env = append(env, "GNUPGHOME="+home)
		files = append(files, s.GPGKeys)
	}

	c := g.git("-c", "gpg.ssh.program="+sshProgram, "-c", "gpg.openpgp.program="+gpgProgram, "-c", "gpg.x509.program=false",
		"-c", "gpg.ssh.allowedSignersFile="+signers, "verify-commit", commit)
	c.env = append(c.env, env...)
	if _, err := c.run(ctx); exitCode(err) <= 0 {
		return err
	}
	return refuse(commit, "it is not signed by a key in "+strings.Join(files, " or "),
		"review the commit, and push a signed one on top of it")
}

// copySSHSigners writes a decoded copy. It finds the faults of this host that git would
// report like a bad signature.
func copySSHSigners(file, target string) error {
	if _, err := exec.LookPath("ssh-keygen"); err != nil {
		return errNotInstalled("ssh-keygen")
	}

	content, err := readText(file)
	if err != nil {
		return err
	}

	// ssh-keygen would take the type of a bare public key for its principal.
	for line := range strings.Lines(string(content)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0][0] != '#' && strings.HasPrefix(fields[1], "AAAA") {
			return fmt.Errorf("%s: each line must start with a name, as in: ada@example.com %s AAAA…", file, fields[0])
		}
	}
	return os.WriteFile(target, content, 0o600)
}

// importGPGKeys creates a keyring in a new directory. gpg starts no agent and fetches no keys with it.
func importGPGKeys(ctx context.Context, home, file string) error {
	if err := os.WriteFile(filepath.Join(home, "gpg.conf"), []byte("no-autostart\ntrust-model always\n"), 0o600); err != nil {
		return err
	}

	content, err := readText(file)
	if err != nil {
		return err
	}
	decoded := filepath.Join(home, gpgKeysFile)
	if err := os.WriteFile(decoded, content, 0o600); err != nil {
		return err
	}

	c := command{args: []string{"gpg", "--homedir", home, "--batch", "--quiet", "--import", "--", decoded}}
	if _, err := c.run(ctx); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

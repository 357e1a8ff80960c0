package gitsync

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync/cosign"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/text"
)

// signerLine matches a line of a file of allowed signers.
var signerLine = text.Pattern(`(?m)^[ \t]*[^#\s].*[ \t](ssh|ecdsa|sk)-\S+[ \t]+AAAA`)

func (s *Setup) settingsDir() string { return filepath.Dir(s.SettingsFile) }
func (s *Setup) stagedDir() string   { return s.settingsDir() + ".new" }

// stage writes the settings, and copies of the files that they name, into a new directory. The agent can read
// it, but not change whom it trusts.
func (s *Setup) stage(ctx context.Context) error {
	for _, dir := range []string{s.settingsDir(), s.stagedDir()} {
		if err := os.MkdirAll(dir, 0o750); err != nil {
			return err
		}
		if err := s.share(dir, 0o750); err != nil {
			return err
		}
	}

	if s.remote.scheme == "ssh" {
		if err := s.chooseSSHFiles(ctx); err != nil {
			return err
		}
	} else if s.AcceptHostKey {
		return errors.New("--accept-host-key needs an SSH URL")
	}

	staged := s.Settings
	for name, field := range staged.files() {
		if *field == "" {
			continue
		}

		content, err := readText(*field)
		if err != nil {
			return err
		}
		if err := checkKeys(name, *field, content); err != nil {
			return err
		}
		if err := s.stageFile(name, content); err != nil {
			return err
		}
		*field = name
	}

	if s.AcceptHostKey {
		if err := s.stageHostKey(ctx); err != nil {
			return err
		}
		staged.KnownHosts = knownHostsFile
	}

	content, err := json.MarshalIndent(staged, "", "  ")
	if err != nil {
		return err
	}
	return errors.Join(s.stageFile(filepath.Base(s.SettingsFile), append(content, '\n')), durable.Flush(s.stagedDir(), "."))
}

// checkKeys returns an error if a file that should have trusted keys has none. name is that of its copy.
func checkKeys(name, file string, content []byte) error {
	switch name {
	case sshSignersFile:
		if !signerLine().Match(content) {
			return fmt.Errorf("--ssh-signers: %s has no line such as \"ada@example.com ssh-ed25519 AAAA…\"", file)
		}
	case cosignKeysFile:
		if _, err := cosign.ParseKeys(content); err != nil {
			return fmt.Errorf("--cosign-keys: %s: %w", file, err)
		}
	}
	return nil
}

// isStagedInstalled reports whether the host has all staged files already.
func (s *Setup) isStagedInstalled() bool {
	return !slices.ContainsFunc(entryNames(s.stagedDir()), func(name string) bool {
		return !sameContent(filepath.Join(s.stagedDir(), name), filepath.Join(s.settingsDir(), name))
	})
}

// salvageStaged removes the staged directory when it has the former settings. Their keys, and files that Setup has
// not written, move to the current settings. A file whose name is taken there by other content gets a suffix.
func (s *Setup) salvageStaged() error {
	for _, name := range entryNames(s.stagedDir()) {
		from := filepath.Join(s.stagedDir(), name)
		to := filepath.Join(s.settingsDir(), name)
		if name == filepath.Base(s.SettingsFile) || name == sshKeyFile+".pub" {
			continue
		}

		for n := 1; durable.HasEntry(to) && !sameContent(from, to); n++ {
			to = filepath.Join(s.settingsDir(), fmt.Sprintf("%s.replaced.%d", name, n))
		}
		if durable.HasEntry(to) {
			continue
		}

		if err := errors.Join(os.MkdirAll(s.settingsDir(), 0o750), os.Rename(from, to)); err != nil {
			return err
		}
		if filepath.Base(to) != name {
			s.say("Kept the former %s as %s, which is not used", name, to)
		}
	}
	return os.RemoveAll(s.stagedDir())
}

func sameContent(a, b string) bool {
	first, firstErr := os.ReadFile(a)
	second, secondErr := os.ReadFile(b)
	return firstErr == nil && secondErr == nil && bytes.Equal(first, second)
}

func (s *Setup) stageFile(name string, content []byte) error {
	file := filepath.Join(s.stagedDir(), name)
	if err := durable.Replace(file, content); err != nil {
		return err
	}

	// ssh rejects a key that its group can read, unless the key belongs to another user.
	if s.UID == os.Geteuid() {
		return nil
	}
	return s.share(file, 0o640)
}

// share gives a file the group of the agent.
func (s *Setup) share(file string, mode os.FileMode) error {
	return errors.Join(os.Chown(file, -1, s.GID), os.Chmod(file, mode))
}

// chooseSSHFiles keeps the deploy key and the host keys of an earlier Setup, unless others are given. It creates
// a deploy key if there is none, also none of a script in the agent's home.
func (s *Setup) chooseSSHFiles(ctx context.Context) error {
	if former := filepath.Join(s.settingsDir(), knownHostsFile); s.KnownHosts == "" && durable.HasEntry(former) {
		s.KnownHosts = former
	}
	if s.SSHKey != "" {
		return nil
	}

	key := filepath.Join(s.settingsDir(), sshKeyFile)
	if durable.HasEntry(key) {
		s.SSHKey = key
		return nil
	}
	if own, _ := filepath.Glob(filepath.Join(s.Dir, ".ssh", "id_*")); len(own) > 0 {
		return nil
	}

	// The key is not staged: it must outlast a Setup that fails because the server does not know it yet.
	hostname, _ := os.Hostname()
	c := command{args: []string{"ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", agentUser + "@" + hostname, "-f", key}}
	if _, err := c.run(ctx); err != nil {
		return err
	}
	s.SSHKey = key
	s.Changed = true
	s.say("Created the deploy key %s", key)
	return nil
}

// askForAccess prints the public deploy key, and reports whether the operator wants another attempt.
func (s *Setup) askForAccess(ctx context.Context) bool {
	if s.SSHKey == "" {
		return false
	}

	c := command{args: []string{"ssh-keygen", "-y", "-P", "", "-f", filepath.Join(s.settingsDir(), sshKeyFile)}, user: s.credential()}
	public, err := c.output(ctx)
	if err != nil {
		s.say("The deploy key must be a private key without a passphrase: %v", err)
		return false
	}

	s.say("The server denies access. Give this deploy key read-only access to the repository:\n\n%s", public)
	return s.Confirm()
}

// credential returns the agent's user for a command, or nil if this process has it already.
func (s *Setup) credential() *syscall.Credential {
	if s.UID == os.Geteuid() {
		return nil
	}
	return &syscall.Credential{Uid: uint32(s.UID), Gid: uint32(s.GID)}
}

// stageHostKey stages the key that the server presents now, and prints its fingerprint. It connects as
// the agent's user, whose configuration of ssh may name another address.
func (s *Setup) stageHostKey(ctx context.Context) error {
	learned, err := os.CreateTemp("", "poplin-known-hosts-")
	if err != nil {
		return err
	}
	defer os.Remove(learned.Name())
	defer learned.Close()
	if err := learned.Chown(s.UID, s.GID); err != nil {
		return err
	}

	// Without a method of authentication, ssh fails after it has saved the key.
	ssh := sshCommand(Settings{}, "StrictHostKeyChecking=accept-new", "PreferredAuthentications=none", "HashKnownHosts=no",
		"GlobalKnownHostsFile=/dev/null", `UserKnownHostsFile="`+learned.Name()+`"`)
	c := sshCall(ssh, s.remote, "-T")
	c.user = s.credential()
	c.patience = defaultPatience
	_, sshErr := c.run(ctx)

	content, err := io.ReadAll(learned)
	if err != nil || len(content) == 0 {
		return errors.Join(errors.New("cannot get the host key of the server"), err, sshErr)
	}

	fingerprint, err := command{args: []string{"ssh-keygen", "-l", "-f", "-"}, stdin: bytes.NewReader(content)}.output(ctx)
	if err != nil {
		return err
	}
	s.say("Trusting this host key without proof; compare it with that of the server: %s", strings.TrimSpace(fingerprint))
	return s.stageFile(knownHostsFile, content)
}

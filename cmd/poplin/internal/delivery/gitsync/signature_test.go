package gitsync

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestSSHSigners(t *testing.T) {
	hosttest.Need(t, "ssh-keygen")
	keys := shortDir(t)
	shell(t, keys, `for name in ada bob; do ssh-keygen -q -t ed25519 -N '' -f $name; done; echo "ada $(cat ada.pub)" >signers`)

	o := newOrigin(t)
	shell(t, o.dir, "git config gpg.format ssh")
	signed := Settings{URL: o.dir, SSHSigners: filepath.Join(keys, "signers")}

	// New settings apply to the installed commit, too.
	a := start(t, Options{Settings: o.settings()})
	a.stop()
	a = start(t, Options{Settings: signed, Dir: a.dir})
	a.refuses(o.head(), "it is not signed by a key in "+signed.SSHSigners)

	a.accepts(o.commit(":", "-S"+keys+"/ada"))
	a.refuses(o.commit(":"), "it is not signed")
	a.refuses(o.commit(":", "-S"+keys+"/bob"), "it is not signed")

	shell(t, keys, "cp bob.pub signers")
	if got := a.now(Request{}).Error; !strings.Contains(got, "each line must start with a name") {
		t.Errorf("with a bare public key: %q", got)
	}

	shell(t, keys, `echo "bob $(cat bob.pub)" >signers`)
	a.accepts(o.head())

	signers := shell(t, keys, `echo "ada $(cat ada.pub)"`)
	write(t, signed.SSHSigners, asUTF16(signers+"\r\n"))
	a.accepts(o.commit(":", "-S"+keys+"/ada"))
}

// asUTF16 returns ASCII text as PowerShell saves it.
func asUTF16(s string) string {
	return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00"
}

func TestFilesFromWindows(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	write(t, file, asUTF16(`{"url": "/srv/git"}`+"\r\n"))
	if s, err := LoadSettings(file); err != nil || s.URL != "/srv/git" {
		t.Errorf("settings %+v, %v", s, err)
	}

	const binaryKey = "\x98\x33\x04\r\n"
	write(t, file, binaryKey)
	if got, err := readText(file); err != nil || string(got) != binaryKey {
		t.Errorf("a binary key became %q, %v", got, err)
	}

	if err := (Settings{URL: "/srv/git", Branch: "gr\xfcn", NoSignatures: true}).Check(); err == nil {
		t.Error("a branch in Latin-1 is accepted, but cannot be saved")
	}
}

func TestGPGKeys(t *testing.T) {
	hosttest.Need(t, "gpg", "gpg-agent", "gpgconf", "ssh-keygen")
	keys := shortDir(t)
	t.Setenv("GNUPGHOME", keys)
	t.Cleanup(func() { check(t, exec.Command("gpgconf", "--homedir", keys, "--kill", "gpg-agent").Run()) })
	shell(t, keys, `for name in forge stranger; do gpg --batch --passphrase '' --quick-generate-key $name@example.com ed25519; done
		gpg --armor --export forge@example.com >keys.asc
		ssh-keygen -q -t ed25519 -N '' -f ada; echo "ada $(cat ada.pub)" >signers`)

	o := newOrigin(t)
	byForge := func() string { return o.commit("git config gpg.format openpgp", "-Sforge@example.com") }
	byAda := func() string { return o.commit("git config gpg.format ssh", "-S"+keys+"/ada") }

	// The keyring of the user has both keys, and must not count.
	a := start(t, Options{Settings: Settings{URL: o.dir, GPGKeys: keys + "/keys.asc"}})
	a.refuses(o.head(), "it is not signed")
	a.refuses(o.commit(":", "-Sstranger@example.com"), "it is not signed")
	a.refuses(byAda(), "it is not signed")
	a.accepts(byForge())

	a = start(t, Options{Settings: Settings{URL: o.dir, SSHSigners: keys + "/signers"}})
	a.refuses(o.head(), "it is not signed")

	a = start(t, Options{Settings: Settings{URL: o.dir, GPGKeys: keys + "/keys.asc", SSHSigners: keys + "/signers"}})
	a.accepts(byAda())
	a.accepts(byForge())
}

package gitsync

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestSSHSigners(t *testing.T) {
	t.Parallel()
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

func TestUnsignedCommit(t *testing.T) {
	t.Parallel()
	o, keys := newSignedOrigin(t)
	a := start(t, Options{Settings: Settings{URL: o.dir, SSHSigners: keys + "/signers"}})
	a.refuses(o.commit(":"), "it is not signed")
	if got := a.status().Refused.Remedy; !strings.Contains(got, "Rebase and merge") {
		t.Errorf("remedy: %s", got)
	}
}

// newSignedOrigin returns a repository whose tip ada has signed, and a directory with the keys ada and bob. Its file signers has both.
func newSignedOrigin(t *testing.T) (*origin, string) {
	hosttest.Need(t, "ssh-keygen")
	keys := shortDir(t)
	shell(t, keys, `for name in ada bob; do ssh-keygen -q -t ed25519 -N '' -f $name; echo "$name $(cat $name.pub)" >>signers; done`)

	o := newOrigin(t)
	o.commit("git config gpg.format ssh", "-S"+keys+"/ada")
	return o, keys
}

func TestWithdrawnSigner(t *testing.T) {
	t.Parallel()
	o, keys := newSignedOrigin(t)
	a := start(t, Options{Settings: Settings{URL: o.dir, SSHSigners: keys + "/signers"}})
	a.accepts(o.head())

	// The outcome is the same as after a restart, and names the key.
	shell(t, keys, "sed -i /^ada/d signers")
	a.refuses(o.head(), shell(t, keys, "ssh-keygen -lf ada | cut -d' ' -f2"))
	a.accepts(o.commit(":", "-S"+keys+"/bob"))

	shell(t, keys, `echo "bob valid-before=never $(cat bob.pub)" >signers`)
	a.refuses(o.commit(":", "-S"+keys+"/bob"), keys+"/signers:1")
}

func TestValidBefore(t *testing.T) {
	t.Parallel()
	o, keys := newSignedOrigin(t)
	backdated := func(name string) string {
		return o.commit("export GIT_COMMITTER_DATE=2020-01-01T00:00:00Z", "-S"+keys+"/"+name)
	}
	limit := func(options string) {
		shell(t, keys, `echo "bob $(cat bob.pub)" >signers; echo 'ada `+options+`' "$(cat ada.pub)" >>signers`)
	}

	options := Options{Settings: Settings{URL: o.dir, SSHSigners: keys + "/signers"}, Dir: shortDir(t)}
	limit(`valid-before="` + time.Now().AddDate(0, 0, 2).Format("20060102") + `"`)
	a := start(t, options)
	installed := backdated("ada")
	a.accepts(installed)

	limit(`valid-before="20210101"`)
	a.stop()
	a = start(t, options)
	a.accepts(installed)

	late := backdated("ada")
	for _, retired := range []string{
		`valid-before="20210101"`, `namespaces="git",Valid-Before="202101011200"`, `valid-before="20210231120000"`,
	} {
		limit(retired)
		a.refuses(late, "valid-before")
	}
	a.accepts(backdated("bob"))

	shell(t, keys, `echo "ada $(cat ada.pub) was valid-before=\"20210101\"" >>signers`)
	a.accepts(backdated("ada"))
}

// lenientGit accepts the signature of an expired key, as git does since 2.54.
const lenientGit = `#!/bin/sh
case " $* " in *" verify-commit "*) ;; *) exec %[1]s "$@" ;; esac
%[1]s "$@" || { %[1]s "$@" --raw 2>&1 | grep -q EXPKEYSIG; }
`

func TestExpiredGPGKey(t *testing.T) {
	hosttest.Need(t, "gpg", "gpg-agent", "gpgconf")
	keys := shortDir(t)
	t.Setenv("GNUPGHOME", keys)
	t.Cleanup(func() { check(t, exec.Command("gpgconf", "--homedir", keys, "--kill", "gpg-agent").Run()) })

	git, err := exec.LookPath("git")
	check(t, err)
	check(t, os.WriteFile(keys+"/git", fmt.Appendf(nil, lenientGit, git), 0o755))

	// The key has expired in 2021, and was renewed.
	shell(t, keys, `gpg --faked-system-time 20200101T000000 --batch --passphrase '' --quick-generate-key ada@example.com ed25519 sign 1y
		gpg --export >expired
		gpg --batch --quick-set-expire "$(basename openpgp-revocs.d/*.rev .rev)" 1y
		gpg --export >renewed`)

	for _, path := range []string{os.Getenv("PATH"), keys + ":" + os.Getenv("PATH")} {
		t.Setenv("PATH", path)
		o := newOrigin(t)
		installed := o.commit(":", "-Sada@example.com")
		shell(t, keys, "cp renewed keys")
		options := Options{Settings: Settings{URL: o.dir, GPGKeys: keys + "/keys"}, Dir: shortDir(t)}
		start(t, options).stop()

		shell(t, keys, "cp expired keys")
		a := start(t, options)
		a.accepts(installed)
		a.refuses(o.commit(":", "-Sada@example.com"), "has expired")
		if got := a.status().Refused.Remedy; !strings.Contains(got, "gpg --export") {
			t.Errorf("remedy: %s", got)
		}

		shell(t, keys, "cat renewed >>keys")
		a.accepts(o.head())
		shell(t, keys, "sed 's/^:-/-/' openpgp-revocs.d/*.rev | gpg --dearmor >revocation; rm -rf copy; mkdir -m700 copy\n"+
			"gpg --homedir copy --no-autostart --import keys revocation; gpg --homedir copy --export >keys")
		a.refuses(o.head(), "revoked")
	}
}

func TestBrokenVerifier(t *testing.T) {
	o, keys := newSignedOrigin(t)
	check(t, os.WriteFile(keys+"/ssh-keygen", []byte("#!/bin/sh\necho 'cannot load libcrypto' >&2; exit 127\n"), 0o755))
	t.Setenv("PATH", keys+":"+os.Getenv("PATH"))

	start(t, Options{Settings: Settings{URL: o.dir, SSHSigners: keys + "/signers"}}).refuses(o.head(), "cannot load libcrypto")
}

// TestDeliveredTellsOfSignatures has the file on which examples/files/poplin-compose relies.
func TestDeliveredTellsOfSignatures(t *testing.T) {
	t.Parallel()
	o, keys := newSignedOrigin(t)
	signed := Settings{URL: o.dir, SSHSigners: keys + "/signers"}
	offline := Settings{URL: o.dir + "/missing", SSHSigners: signed.SSHSigners}

	a := start(t, Options{Settings: o.settings()})
	delivers := func(want string) {
		t.Helper()
		a.settle()
		if got := shell(t, a.dir, "cat "+deliveredFile); got != want {
			t.Fatalf("delivered %q, want %q", got, want)
		}
	}
	restart := func(s Settings) {
		a.stop()
		a = start(t, Options{Settings: s, Dir: a.dir})
	}

	unsigned := o.commit(":")
	a.accepts(unsigned)
	restart(signed)
	delivers(unsigned)

	commit := o.commit(":", "-S"+keys+"/ada")
	a.accepts(commit)
	delivers(commit + " signed")
	restart(offline)
	delivers(commit + " signed")
	restart(o.settings())
	delivers(commit)

	// The installed commit passes the check only after the agent has delivered it.
	shell(t, keys, "mv signers all; grep ^bob all >signers")
	restart(signed)
	delivers(commit)
	shell(t, keys, "mv all signers")
	a.accepts(commit)
	delivers(commit + " signed")
}

func TestMistakesInSigners(t *testing.T) {
	t.Parallel()
	o, keys := newSignedOrigin(t)
	a := start(t, Options{Settings: Settings{URL: o.dir, SSHSigners: keys + "/signers"}})
	commit := o.commit(":", "-S"+keys+"/ada")
	ada := shell(t, keys, "cat ada.pub")
	bob := shell(t, keys, "cat bob.pub")

	correct := "correct line 2 of " + keys + "/signers"
	for line, remedy := range map[string]string{
		`valid-before="2030-01-01" ` + ada: correct,
		"valid-before=20300101 " + ada:     correct,
		ada[:50]:                           correct,
		bob:                                signAgain,
	} {
		write(t, keys+"/signers", "bob "+bob+"\nada "+line+"\n")
		a.refuses(commit, "it is not signed by a key in")
		if got := a.status().Refused; !strings.HasPrefix(got.Remedy, remedy) || strings.Contains(got.Reason, "Good") {
			t.Errorf("%.30s: %s\nRemedy: %s", line, got.Reason, got.Remedy)
		}
	}
}

package gitsync

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// Messages as git and ssh print them.
const (
	keyRefusal = "git@server: Permission denied (publickey).\r\n"
	gitTrailer = "fatal: Could not read from remote repository.\n\n" +
		"Please make sure you have the correct access rights\nand the repository exists.\n"
	weakExchange = "** WARNING: connection is not using a post-quantum key exchange algorithm.\r\n" +
		"** This session may be vulnerable to \"store now, decrypt later\" attacks.\r\n" +
		"** The server may need to be upgraded. See https://openssh.com/pq.html\r\n"
	divider       = "remote: \nremote: ========================================\nremote: \n"
	hiddenProject = divider + "remote: The project you were looking for could not be found.\n" + divider
)

// banner has words that also appear in errors.
var banner = "#########\n# Welcome\n#########\nCompare the host key with the wiki.\nIf you are not authorized, leave.\n" +
	"Each failed login is an error that we record.\n" + strings.Repeat("All use is monitored. ", 30) + "\n"

// failures are the messages of programs, each with a part that the summary must have.
var failures = []struct {
	output, want string
	cause        cause
}{
	{keyRefusal + gitTrailer, "Permission denied (publickey)", loginFailed},
	{"Received disconnect from 192.0.2.1 port 22:2: Too many authentication failures\nDisconnected from 192.0.2.1 port 22\n" + gitTrailer,
		"Too many authentication failures", loginFailed},
	{"Load key \"key\": error in libcrypto\n" + keyRefusal + gitTrailer, "error in libcrypto", loginFailed},
	{"No ED25519 host key is known for server and you have requested strict checking.\nHost key verification failed.\n" + gitTrailer,
		"No ED25519 host key is known", unknownHostKey},
	{hiddenProject + gitTrailer, "could not be found", accessDenied},
	{"ERROR: Repository not found.\nSee\nour\nlong\nhelp\npage\n" + gitTrailer, "Repository not found", accessDenied},
	{"Your account is blocked.\nSee\nour\nlong\nhelp\npage\n" + gitTrailer, "account is blocked", accessDenied},
	{"System is booting up.\nConnection closed by 192.0.2.1 port 22\n" + gitTrailer, "booting", unreachable},
	{"Gitea: Unauthorized\n" + gitTrailer, "Gitea: Unauthorized", accessDenied},
	{"remote: Token expired\nfatal: Authentication failed for 'https://server/n/'\n", "Token expired", accessDenied},
	{"fatal: could not read Username for 'https://server': terminal prompts disabled\n", "could not read Username", accessDenied},
	{strings.Repeat("remote: Ask us.\n", 40) + "fatal: unable to access 'https://server/n/': The requested URL returned error: 403\n",
		"403", accessDenied},
	{"error: RPC failed; HTTP 429 curl 22 The requested URL returned error: 429\nfatal: expected flush\n", "429", rateLimited},
	{"fatal: couldn't find remote ref refs/heads/main\n", "couldn't find remote ref", missingBranch},
	{"ssh: connect to host server port 22: Permission denied\n" + gitTrailer, "connect to host", unreachable},
	{"Connection closed by 192.0.2.1 port 22\n" + gitTrailer, "Connection closed", unreachable},
	{"Connection timed out during banner exchange\n" + gitTrailer, "timed out", stalled},
	{"Receiving objects:  40% (4/10)\rerror: RPC failed; curl 18 transfer closed\nerror: 7 bytes of body are still expected\n" +
		"fetch-pack: unexpected disconnect while reading sideband packet\nfatal: early EOF\nfatal: index-pack failed\n",
		"curl 18", unreachable},
	{"fatal: Unable to create temporary file 'x': Permission denied\nfatal: index-pack failed\n", "temporary file", ""},
	{"fatal: '/srv/n' does not appear to be a git repository\n" + gitTrailer, "does not appear", ""},
	{"gpg: keybox 'k' created\ngpg: a\ngpg: b\ngpg: no valid OpenPGP data found.\n", "no valid OpenPGP data", ""},
}

func TestCauseSurvivesNoise(t *testing.T) {
	for _, test := range failures {
		for _, before := range []string{"", weakExchange, banner, weakExchange + banner} {
			c := command{args: []string{"sh", "-c", "cat >&2; exit 1"}, stdin: strings.NewReader(before + test.output)}
			_, err := c.run(t.Context())

			got := new(reporter).clean(err.Error())
			if !strings.Contains(got, test.want) || strings.Contains(got, "====") || strings.Contains(got, "upgraded") {
				t.Errorf("after %d bytes of noise: %q, want %q", len(before), got, test.want)
			}
			if got := causeOf(err); got != test.cause {
				t.Errorf("after %d bytes of noise, %q has the cause %q, want %q", len(before), test.want, got, test.cause)
			}
		}
	}
}

func TestCauseSurvivesLongOutput(t *testing.T) {
	_, err := command{args: []string{"sh", "-c", "yes Welcome | head -n 300000 >&2; echo 'fatal: the cause' >&2; exit 1"}}.run(t.Context())
	if !strings.Contains(err.Error(), "the cause") {
		t.Error(err)
	}
}

// noisySSH prints the file messages beside it, and counts its logins. It lets git in if the file access is there.
const noisySSH = `#!/bin/sh
cd "$(dirname "$0")"
for last; do :; done
case " $* " in *" -G "*) printf 'proxycommand true\n'; exit ;; esac
echo >>logins
cat messages >&2
[ -e access ] || exit 255
unset GIT_PROTOCOL
exec sh -c "git ${last#git-}"
`

// useNoisySSH returns the directory of the program.
func useNoisySSH(t *testing.T, messages string) string {
	bin := shortDir(t)
	check(t, os.WriteFile(bin+"/ssh", []byte(noisySSH), 0o755))
	write(t, bin+"/messages", messages)
	t.Setenv("GIT_SSH_COMMAND", bin+"/ssh")
	return bin
}

func TestSetupFindsTheRemedyInNoise(t *testing.T) {
	hosttest.Need(t, "ssh-keygen")
	o := newOrigin(t)
	s := Setup{Settings: Settings{URL: "git@server:" + o.dir, Branch: "none", NoSignatures: true}, Confirm: func() bool { return false }}

	for _, refusal := range []string{keyRefusal, hiddenProject} {
		useNoisySSH(t, weakExchange+banner+refusal)
		h := newFakeHost(t)
		if _, err := h.setUp(s); err == nil || !strings.Contains(h.out.String(), "ssh-ed25519 ") {
			t.Errorf("%v; no deploy key in:\n%s", err, &h.out)
		}
	}

	write(t, useNoisySSH(t, weakExchange+banner)+"/access", "")
	if _, err := newFakeHost(t).setUp(s); err == nil || !strings.Contains(err.Error(), "with --branch") {
		t.Errorf("without the branch: %v", err)
	}
}

func TestStalledCommandKeepsItsMessages(t *testing.T) {
	c := command{args: []string{"sh", "-c", "printf 'Approve this login\\nhalf a pass' >&2; exec sleep 600"}}
	eventually(t, "a command that prints before it stalls", func() bool {
		c.patience += 50 * time.Millisecond
		_, err := c.run(t.Context())
		return causeOf(err) == stalled && strings.HasSuffix(err.Error(), "Approve this login")
	})
}

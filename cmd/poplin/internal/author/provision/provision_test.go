//gate:norace The package has no goroutines.

package provision

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// newClone returns an empty clone of a user whose ssh knows the aliases work and odd.
func newClone(t *testing.T, commands string) *Clone {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	t.Setenv("PATH", home+":"+os.Getenv("PATH"))

	script := `cd; mkdir .ssh; echo private >.ssh/id_ed25519; echo ssh-ed25519 AAAAown me >.ssh/id_ed25519.pub
		printf '%s\n' '#!/bin/sh' 'echo user git; case $3 in work) echo hostname git.example.com ;; odd) echo port 2222 ;; esac' >ssh
		chmod +x ssh; git init -q -b trunk clone; cd clone; mkdir network; git config user.email ada@example.com; `
	if out, err := exec.Command("sh", "-ec", script+commands).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return OpenClone(t.Context(), filepath.Join(home, "clone/network"))
}

func TestHostTrustsTheKeyThatSigns(t *testing.T) {
	for settings, key := range map[string]string{
		"": "ssh-ed25519 AAAAown",
		"git config gpg.format ssh; git config user.signingKey 'key::ssh-rsa AAAAagent x'": "ssh-rsa AAAAagent",
	} {
		clone := newClone(t, "git remote add origin /srv/git; "+settings)
		if err := clone.SignCommits(t.Context(), io.Discard); err != nil || clone.git(t.Context(), "config", "commit.gpgSign") != "true" {
			t.Fatalf("git does not sign: %v", err)
		}

		var got Setup
		want := Setup{URL: "/srv/git", Branch: "trunk", Path: "network", Trust: Trust{SSHSigners: []byte("ada@example.com " + key + "\n")}}
		if err := clone.Complete(t.Context(), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v", got, err)
		}
	}
}

func TestOrigin(t *testing.T) {
	for origin, want := range map[string]string{
		"git@example.com:a/b.git":         "git@example.com:a/b.git",
		"work:a/b.git":                    "git@git.example.com:a/b.git",
		"ssh://odd/a/b.git":               "ssh://git@odd:2222/a/b.git",
		"odd:a/b.git":                     "hosts lack your settings",
		"https://ada:token@example.com/b": "the URL of origin has your own credentials",
	} {
		got, err := newClone(t, "git remote add origin "+origin).origin(t.Context())
		if got != want && (err == nil || !strings.HasPrefix(err.Error(), want)) {
			t.Errorf("%s: got %q, %v", origin, got, err)
		}
	}
}

func TestHostKeepsWhatTheUserDoesNotName(t *testing.T) {
	own := Setup{URL: "git@a:b", Branch: "live", SSHKey: []byte("own"), GossipKey: []byte("key"), Trust: Trust{GPGKeys: []byte("team")}}
	member := Setup{URL: "git@c:d", Path: "other", GossipKey: []byte("key\n"), Trust: Trust{NoSignatures: true}}

	var got Setup
	if err := got.Join(Host{Node: "b", Setup: own}, Host{Setup: member}); err != nil || !reflect.DeepEqual(got, own) {
		t.Errorf("got %+v, %v", got, err)
	}

	got = Setup{URL: "https://a/b", Trust: Trust{SSHSigners: []byte("new")}}
	if got.Keep(own); string(got.GPGKeys) != "team" || got.SSHKey != nil || got.Branch != "live" {
		t.Errorf("with a new URL and signers: %+v", got)
	}
}

func TestHostKeepsTheSettingsOfAnArtifact(t *testing.T) {
	own := Setup{URL: "oci://a/b", PlainHTTP: true, Trust: Trust{CosignKeys: []byte("team")}}

	var got Setup
	got.Keep(own)
	settings, _, err := got.Unpack(t.TempDir())
	if err == nil {
		got, err = Pack(settings, "")
	}
	if err != nil || !reflect.DeepEqual(got, own) {
		t.Errorf("got %+v, %v", got, err)
	}

	got = Setup{URL: "oci://c/d"}
	if got.Keep(own); string(got.CosignKeys) != "team" || got.PlainHTTP {
		t.Errorf("with another registry: %+v", got)
	}

	got = Setup{URL: own.URL, Trust: own.Trust}
	if got.Keep(Setup{URL: "git@a:b", Trust: Trust{SSHSigners: []byte("ada")}}); got.SSHSigners != nil {
		t.Errorf("after git: %+v", got)
	}
}

func TestDifference(t *testing.T) {
	const commit = "git add -A; git -c user.name=Ada commit -q --allow-empty -m m; "
	for commands, want := range map[string]string{
		"git tag host; touch other; " + commit:     "",
		"git tag host; touch network/a":            "changed files",
		"git tag host; touch network/a; " + commit: "newest commit",
		"": "lacks that commit",
	} {
		got := newClone(t, commit+commands).Difference(t.Context(), "host")
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", commands, got, want)
		}
	}
}

package cli

import (
	"maps"
	"os"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

const siteOfUsers = "sites/a.example.com.yaml"

func inClusterWithProject(t *testing.T) {
	inWebCluster(t, map[string]string{"a/compose.yaml": "services: {web: {expose: [80]}}"}, "--node", "beta=192.0.2.2")
}

// addUsers runs `site add a.example.com` with lines of passwords. If that fails, it must change no file.
func addUsers(t *testing.T, code int, part, flags, passwords string) {
	t.Helper()
	before := filesHere(t)

	got, out, errs := commandWithInput(t, []byte(passwords), addSite("a.example.com "+flags)...)
	if got != code || !hasPart(out+errs, part) {
		t.Fatalf("%s: code %d, want %d and %q:\n%s%s", flags, got, code, part, out, errs)
	}
	if code != exit.Done && !maps.Equal(before, filesHere(t)) {
		t.Fatalf("%s is refused, but has changed files", flags)
	}
}

func expectPasswords(t *testing.T, want map[string]string) {
	t.Helper()
	_, config, err := scaffold.ReadDocuments(".")
	must(t, err)

	users := config.Secrets[0].Users
	if len(users) != len(want) {
		t.Fatalf("the Secret has %d users, want %d", len(users), len(want))
	}
	for user, password := range want {
		must(t, bcrypt.CompareHashAndPassword([]byte(users[user]), []byte(password)))
	}
}

func editSite(t *testing.T, edit func(string) string) string {
	content := edit(filesHere(t)[siteOfUsers])
	must(t, os.WriteFile(siteOfUsers, []byte(content), 0o644))
	return content
}

func TestSiteAddDropsNoFlag(t *testing.T) {
	inClusterWithProject(t)

	for flags, message := range map[string]string{
		"--compose a --node alpha --node beta":                 "nodeSelector",
		"--compose a --node alpha,beta":                        "nodeSelector",
		"--compose b --compose a --node alpha":                 "--compose takes one value, but has b and a",
		"--compose a --node alpha --service api --service web": "--service takes one",
		"--compose a --node alpha --port 81 --port 80":         "--port takes one",
		"--compose a --node alpha --project b --project a":     "--project takes one",
		"--compose a --node alpha --user= --user ada":          "--user is empty",
		"--user ada --port 80":                                 "--compose is required with --port",
		"--user ada":                                           "--compose is required for the new site",
		"":                                                     "--compose is required",
	} {
		addUsers(t, exit.Usage, message, flags, "one\n")
	}

	addUsers(t, exit.Done, "the user ada", "--compose a --node alpha --node alpha --port 80 --port 80 --user ada --user ada", "one\n")
}

func TestSiteAddAddsUsers(t *testing.T) {
	inClusterWithProject(t)
	addUsers(t, exit.Usage, "empty for bob", "--compose a --node alpha --user ada --user bob", "one\n")
	for _, undecodable := range []string{"gr\xfcn\n", "o\x00n\x00e\x00\n\x00", "\xff\xfeo\x00n"} {
		addUsers(t, exit.Usage, "give it in UTF-8", "--compose a --node alpha --user ada", undecodable)
	}
	addUsers(t, exit.Done, "the users ada, bob", "--compose a --node alpha --user ada --user bob", "one\r\ntwo")
	addUsers(t, exit.Done, "Extended … sites/", "--compose a --user eve", "three\n")
	addUsers(t, exit.Done, "the users ada, bob, dan, eve", "--user ada --user dan", "one\nfour\n")
	addUsers(t, exit.Done, "Kept … sites/", "--compose a --user bob", "two\n")
	addUsers(t, exit.Usage, "bob has another password", "--user joe --user bob", "five\nother\n")
	addUsers(t, exit.Usage, "exists with other content", "--compose a", "")

	expectPasswords(t, map[string]string{"ada": "one", "bob": "two", "eve": "three", "dan": "four"})
	expectCommand(t, exit.Done, "", "validate", "--strict", ".")
}

func TestSiteAddGivesOpenSiteAPassword(t *testing.T) {
	inClusterWithProject(t)
	addUsers(t, exit.Done, "everybody", "--compose a --node alpha", "")
	addUsers(t, exit.Usage, "no password yet; add --compose", "--user ada", "one\n")
	addUsers(t, exit.Done, "Created … a/poplin.web-80.yaml", "--compose a --user ada", "one\n")
	expectPasswords(t, map[string]string{"ada": "one"})

	// The documented way to change a password.
	editSite(t, func(s string) string { return s[:strings.Index(s, "    ada:")] })
	addUsers(t, exit.Done, "the user ada", "--user ada", "two\n")
	expectPasswords(t, map[string]string{"ada": "two"})
}

func TestSiteAddKeepsEditsAroundUsers(t *testing.T) {
	inClusterWithProject(t)
	addUsers(t, exit.Done, "", "--compose a --node alpha --user ada", "one\n")

	const tail = "\r\n# the end"
	edited := editSite(t, func(s string) string {
		return strings.NewReplacer("\n", "\r\n", "    ada:", "      ada:").Replace("# mine\n"+s) + tail
	})
	addUsers(t, exit.Usage, "give only --user", "--compose a --user bob", "two\n")
	addUsers(t, exit.Done, "Extended … sites/", "--user bob", "two\n")
	expectPasswords(t, map[string]string{"ada": "one", "bob": "two"})

	got := filesHere(t)[siteOfUsers]
	if !strings.HasPrefix(got, strings.TrimSuffix(edited, tail)+"      bob:") || !strings.HasSuffix(got, "\r\n"+tail) {
		t.Errorf("the file is:\n%s", got)
	}

	editSite(t, func(s string) string { return strings.Replace(s, "bob:", "bob", 1) })
	addUsers(t, exit.Usage, "would not have these users", "--user eve", "three\n")

	editSite(t, func(s string) string { return strings.Replace(s, "auth: |", "auth: >", 1) })
	addUsers(t, exit.Usage, "has no block", "--user eve", "three\n")

	editSite(t, func(s string) string { return s[:strings.LastIndex(s, "---")] })
	addUsers(t, exit.Usage, "/etc/poplin/ingress/passwords/a-example-com/auth", "--user eve", "three\n")
}

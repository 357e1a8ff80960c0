package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

func TestClientKeyStaysOutOfGit(t *testing.T) {
	dir, repository := clientTree(t, "10.244.1.0/24"), t.TempDir()
	must(t, exec.Command("git", "init", "-q", repository).Run())
	path := filepath.Join(repository, "ada.conf")

	code, _, errs := command(t, "client", "add", "--node", "vps", "ada", "--file", path, dir)
	if _, err := os.Stat(path); code == exit.Done || err == nil || !strings.Contains(errs, "into a git repository") {
		t.Fatalf("code %d, file %v: %s", code, err, errs)
	}

	must(t, os.WriteFile(filepath.Join(repository, ".gitignore"), []byte("*.conf\n"), 0o644))
	addClient(t, dir, "ada", "--file", path)
}

func TestClientRekeyChangesOnlyTheKey(t *testing.T) {
	dir := clientTree(t, "10.244.1.0/24")
	path := filepath.Join(dir, "clients/ada.yaml")
	read := func() string {
		content, err := os.ReadFile(path)
		must(t, err)
		return string(content)
	}

	addClient(t, dir, "ada", "--label", "team=dev", "--public-key", keyOfClient)
	before := read()

	for _, args := range [][]string{
		{"bob"}, {"web"}, {"ada", "--public-key", "short"}, {"ada", "--public-key", keyOfClient}, {"ada", "--file", os.DevNull},
	} {
		if code, _, _ := command(t, append(append([]string{"client", "rekey"}, args...), dir)...); code == exit.Done || read() != before {
			t.Fatalf("%q: code %d\n%s", args, code, read())
		}
	}

	code, file, errs := command(t, "client", "rekey", "ada", dir)
	if code != exit.Done {
		t.Fatalf("code %d: %s", code, errs)
	}
	wantKeyPair(t, file, path)

	key := regexp.MustCompile(`wireguard-key: "(.*)"`).FindStringSubmatch(read())[1]
	if want := strings.Replace(before, keyOfClient, key, 1); read() != want {
		t.Errorf("got:\n%swant:\n%s", read(), want)
	}
}

func TestClientRekeyWarnsOfAPrivateEndpoint(t *testing.T) {
	dir := clientTree(t, "10.244.1.0/24")
	path := filepath.Join(dir, "all.yaml")
	documents, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, []byte(strings.ReplaceAll(string(documents), "203.0.113.", "192.168.1.")), 0o644))
	addClient(t, dir, "ada", "--endpoint", "vpn.example.com:4500")

	for want, flags := range map[bool][]string{true: nil, false: {"--endpoint", "vpn.example.com:4500"}} {
		code, _, errs := command(t, append([]string{"client", "rekey", "ada", dir}, flags...)...)
		if code != exit.Done || strings.Contains(errs, "only in its private network") != want {
			t.Errorf("%q: code %d: %s", flags, code, errs)
		}
	}
}

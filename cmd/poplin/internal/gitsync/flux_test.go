package gitsync

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fakeFlux unpacks the directory artifact beside it, and prints the file messages. For a tag, it prefers
// those in the directory cached. .ci/test-sync runs the real flux.
const fakeFlux = `#!/bin/sh
cd "$(dirname "$0")"
echo "$*" >args
echo >>pulls
[ -z "$DOCKER_CONFIG" ] || cat "$DOCKER_CONFIG/config.json" >config.json
case $3 in *@sha256:*) ;; *) [ ! -d cached ] || cd cached ;; esac
cat messages >&2
cp -R artifact/. "$5"
`

// useFakeFlux returns the directory of the program.
func useFakeFlux(t *testing.T) string {
	bin := shortDir(t)
	check(t, os.WriteFile(filepath.Join(bin, "flux"), []byte(fakeFlux), 0o755))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	return bin
}

// TestFlux has a registry that tells the agent no digest.
func TestFlux(t *testing.T) {
	bin := useFakeFlux(t)
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	host := server.Listener.Addr().String()

	documents := filepath.Join(bin, "artifact", "net")
	push := func(digit, revision string) {
		write(t, filepath.Join(bin, "messages"), "► pulling artifact from r/n:main\n✔ revision "+revision+"\n"+
			"✔ digest r/n@sha256:"+strings.Repeat(digit, 64)+"\n✔ artifact content extracted to pulled\n")
	}

	commit := strings.Repeat("c", 40)
	write(t, filepath.Join(documents, "cluster.yaml"), clusterDocument)
	write(t, filepath.Join(documents, "old.yaml"), "")
	push("1", "main@sha1:"+commit)
	a := start(t, Options{Settings: Settings{URL: "oci://ada:s3cret@" + host + "/net:main", Path: "net", NoSignatures: true}})
	a.accepts(commit)

	want := `{"auths":{"` + host + `":{"auth":"YWRhOnMzY3JldA=="}}}`
	if got := contents(t, bin); got["config.json"] != want || !strings.HasPrefix(got["args"], "pull artifact oci://"+host+"/net:main ") {
		t.Errorf("flux got the arguments %s and the credentials %s", got["args"], got["config.json"])
	}

	shell(t, documents, "rm old.yaml; echo forged >.revision")
	push("2", "v2")
	a.accepts("sha256:" + strings.Repeat("2", 64))
	if _, ok := contents(t, a.link())["old.yaml"]; ok || a.now(Request{}).Switched {
		t.Error("a removed file has stayed, or the same artifact was installed again")
	}

	shell(t, documents, "echo '[' >bad.yaml")
	push("3", "main@sha1:"+commit)
	a.refuses(commit, "bad.yaml:1")

	shell(t, bin, "mv artifact/net artifact/other")
	push("4", "main@sha1:"+commit)
	a.refuses(commit, "it has no directory net")

	shell(t, bin, "rm -r artifact; echo '✗ denied: ada:s3cret' >messages")
	if got := a.now(Request{}).Error; !strings.HasPrefix(got, "flux: denied: ***") {
		t.Errorf("error: %s", got)
	}
}

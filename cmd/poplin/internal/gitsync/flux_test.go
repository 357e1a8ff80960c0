package gitsync

import (
	"net/http"
	"os"
	"strings"
	"testing"
)

func TestFlux(t *testing.T) {
	r := newFakeRegistry(t)
	commit := strings.Repeat("c", 40)
	r.annotations[revisionAnnotation] = "main@sha1:" + commit
	r.push("touch net/old.yaml net/run; chmod +x net/run")
	a := start(t, r.options(""))
	a.accepts(commit)
	shell(t, a.link(), "test -x run; test ! -x old.yaml")

	r.annotations[revisionAnnotation] = "v2"
	a.accepts(r.push("rm net/old.yaml; echo forged >net/.revision"))
	if _, ok := contents(t, a.link())["old.yaml"]; ok || a.now(Request{}).Switched {
		t.Error("a removed file has stayed, or the same artifact was installed again")
	}

	r.annotations[revisionAnnotation] = "main@sha1:" + commit
	r.push("echo '[' >net/bad.yaml")
	a.refuses(commit, "bad.yaml:1")

	r.push("ln -s cluster.yaml net/link.yaml")
	a.refuses(commit, `"net/link.yaml" is a link`)

	r.push("mv net other")
	a.refuses(commit, "it has no directory net")

	r.status.Store(http.StatusForbidden)
	if got := a.now(Request{}).Error; !strings.Contains(got, "not for ***") {
		t.Errorf("error: %s", got)
	}
}

func TestURLWithADigest(t *testing.T) {
	r := newFakeRegistry(t)
	first := r.push(":")
	second := r.push("touch net/x.yaml")
	o := r.options("")
	o.URL += "@" + first
	a := start(t, o)
	a.accepts(first)

	r.tag(first, second)
	a.accepts(first)
}

// pulledBy050 is the record that release 0.5.0 writes for the files of TestOpensTheFilesOf050.
const pulledBy050 = `{"url":"oci://HOST/net:main","path":"net","plainHTTP":true,"offered":"DIGEST","digest":"DIGEST","id":"DIGEST",` +
	`"files":"FILES"}`

// TestOpensTheFilesOf050 has a cache with other files than the artifact, which shows whether the agent uses it.
func TestOpensTheFilesOf050(t *testing.T) {
	r, key := newSigningRegistry(t)
	digest := r.push(":")
	key.signWithTag(digest)

	dir := shortDir(t)
	write(t, dir+"/pulled/net/cluster.yaml", clusterDocument+"# cached\n")
	write(t, dir+"/pulled/net/.revision", digest+"\n")
	cache := pulledArtifact{tree: checkout{dir: dir + "/pulled/net"}}
	check(t, cache.tree.scan(true))
	fill := strings.NewReplacer("HOST", r.host, "DIGEST", digest, "FILES", cache.checksum())
	write(t, dir+"/pulled.json", fill.Replace(pulledBy050))
	write(t, r.dir+"/settings.json", fill.Replace(`{"url": "oci://ada:s3cret@HOST/net:main", "path": "net", "noSignatures": true}`))

	settings, err := LoadSettings(r.dir + "/settings.json")
	check(t, err)
	a := start(t, Options{Settings: settings, Dir: dir})
	a.accepts(digest)
	r.pulled(0, "after the upgrade")
	if target, _ := os.Readlink(a.link()); target != "revisions/"+strings.Replace(digest, ":", "-", 1) {
		t.Errorf("the checkout is %s", target)
	}

	a.stop()
	a = start(t, key.options(dir))
	a.accepts(digest)
	if got := contents(t, a.link())["cluster.yaml"]; got != clusterDocument {
		t.Errorf("a signature has vouched for the cache:\n%s", got)
	}
}

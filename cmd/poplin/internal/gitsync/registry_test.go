package gitsync

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
)

func TestPullsOnlyWhatChanged(t *testing.T) {
	r := newFakeRegistry(t)
	first := r.push(":")
	a := start(t, r.options(""))
	a.accepts(first)
	r.pulled(1, "idle")

	a.stop()
	shell(t, a.dir, "echo '[' >current/cluster.yaml; touch current/more.yaml")
	a = start(t, r.options(a.dir))
	a.accepts(first)
	if got := contents(t, a.link()); got["cluster.yaml"] != clusterDocument || len(got) != 2 {
		t.Errorf("an edit has stayed: %v", got)
	}
	a.keeps(`'\['`)
	r.pulled(1, "after an edit and a restart")

	a.stop()
	shell(t, a.dir, ": >pulled/net/cluster.yaml")
	a = start(t, r.options(a.dir))
	a.accepts(first)
	r.pulled(2, "after damage to the unpacked artifact")

	for n, change := range [][2]string{{"echo '[' >net/bad.yaml", "bad.yaml"}, {"rm net/bad.yaml; mv net other", "no directory net"}} {
		refused := r.push(change[0])
		a.refuses(refused, change[1])
		a.stop()
		a = start(t, r.options(a.dir))
		a.refuses(refused, change[1])
		r.pulled(int64(3+n), "after a refusal")
	}

	a.stop()
	o := r.options(a.dir)
	o.Path = "other"
	a = start(t, o)
	a.accepts(digestOf(r.load("main")))
	if r.gets.Load() != r.pulls.Load() {
		t.Errorf("%d requests that count as pulls, for %d pulls", r.gets.Load(), r.pulls.Load())
	}
}

func TestRegistryWithoutHead(t *testing.T) {
	r := newFakeRegistry(t)
	r.noHead.Store(true)
	first := r.push(":")
	a := start(t, r.options(""))
	a.accepts(first)
	a.accepts(r.push("touch net/x.yaml"))
	r.pulled(2, "two artifacts")
}

func TestTagOfAnIndex(t *testing.T) {
	r, key := newSigningRegistry(t)
	first := r.push(":")
	index := r.pushManifest("main", ociManifest{Manifests: []descriptor{{Digest: first}}})
	start(t, r.options("")).accepts(first)
	r.pulled(1, "idle")

	key.signWithTag(index)
	start(t, key.options("")).accepts(first)
}

func TestBrokenArtifact(t *testing.T) {
	r := newFakeRegistry(t)
	broken := r.pushLayer("no archive")
	o := r.options("")
	o.Interval = time.Millisecond
	a := start(t, o)

	pulls := r.pulls.Load()
	tokens := r.tokens.Load()
	a.refreshes(t, 20)
	r.pulled(pulls, "idle")
	if left, _ := filepath.Glob(a.dir + "/" + scratchPattern); left != nil {
		t.Errorf("left %v", left)
	}
	if r.tokens.Load() != tokens {
		t.Error("the agent does not reuse its token")
	}

	a.refuses(broken, "no tar.gz archive")
	a.refuses(r.pushManifest("main", ociManifest{}), "it has no layers")

	next := r.push("touch net/x.yaml")
	eventually(t, "the next artifact", func() bool { return a.status().Revision == next })
}

func TestRegistryRefuses(t *testing.T) {
	for status, want := range map[int]cause{
		http.StatusUnauthorized: accessDenied, http.StatusForbidden: accessDenied,
		http.StatusTooManyRequests: rateLimited, http.StatusServiceUnavailable: unreachable,
	} {
		r := newFakeRegistry(t)
		r.push(":")
		r.status.Store(int64(status))
		if outcome := start(t, r.options("")).now(Request{}); outcome.Cause != want {
			t.Errorf("%d: cause %q of %q", status, outcome.Cause, outcome.Error)
		}
		r.pulled(0, "after a refusal")
	}
}

func TestSlowRegistry(t *testing.T) {
	r := newFakeRegistry(t)
	server := httptest.NewServer(late(60*time.Millisecond, r))
	defer server.Close()
	r.host = server.Listener.Addr().String()

	first := r.push(":")
	o := r.options("")
	o.Interval = time.Millisecond
	o.patience = 24 * time.Millisecond
	a := start(t, o)
	eventually(t, "a pull with enough patience", func() bool { return a.status().Revision == first })
}

func TestPlainHTTPIsAWarning(t *testing.T) {
	r := newFakeRegistry(t)
	first := r.push(":")
	a := start(t, r.options(""))
	a.accepts(first)

	s := a.status()
	if len(s.Warnings) != 1 || s.Warnings[0].Code != syncstate.Unencrypted || !slices.Equal(s.Endpoints, []string{r.host}) {
		t.Errorf("warnings %v, endpoints %v", s.Warnings, s.Endpoints)
	}
}

// TestEndpointOfPlainHTTP connects to nothing.
func TestEndpointOfPlainHTTP(t *testing.T) {
	dir := shortDir(t)
	write(t, filepath.Join(dir, pullRecordFile), `{"url": "oci://192.168.0.9/net:main", "path": ".", "plainHTTP": true}`)
	t.Setenv("HTTPS_PROXY", "http://proxy")

	for url, want := range map[string]string{"oci://192.168.0.9/net:main": "192.168.0.9:80", "oci://192.168.0.8/net:main": "proxy:80"} {
		r, err := parseRemote(url)
		check(t, err)
		if got, err := newFluxSource(Settings{PlainHTTP: true}, r, dir).endpoints(t.Context()); err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("%s: %q, %v; want %s", url, got, err, want)
		}
	}
}

// TestCutOffLayer has an error that looks like one of the network, but recurs.
func TestCutOffLayer(t *testing.T) {
	r := newFakeRegistry(t)
	r.push(":")
	r.cutOff.Store(true)
	o := r.options("")
	o.Interval = time.Millisecond
	a := start(t, o)

	a.refreshes(t, 10)
	r.pulls.Store(0)
	a.refreshes(t, 20)
	r.pulled(0, "idle")
}

func TestHintEndsThePauseOfABrokenArtifact(t *testing.T) {
	r := newFakeRegistry(t)
	first := r.push(":")
	layer, _ := r.content.Swap(r.layerOf(first), "damaged")
	a := start(t, r.options(""))

	r.content.Store(r.layerOf(first), layer)
	check(t, syncstate.Hint(a.dir, syncstate.Label(first)))
	eventually(t, "the artifact", func() bool { return a.status().Revision == first })
}

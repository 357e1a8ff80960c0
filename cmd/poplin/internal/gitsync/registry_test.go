package gitsync

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
)

// fakeRegistry wants a token, as Docker Hub does. fakeFlux pulls its artifact.
type fakeRegistry struct {
	t        *testing.T
	bin      string // of fakeFlux
	server   *httptest.Server
	host     string
	manifest atomic.Value
	status   atomic.Int64 // replaces the answer for a manifest, if not zero
	realm    atomic.Value // replaces the URL of the token server, if set
	noHead   atomic.Bool
	tokens   atomic.Int64
	gets     atomic.Int64 // of the manifest, which a registry counts as pulls
}

func newFakeRegistry(t *testing.T) *fakeRegistry {
	r := &fakeRegistry{t: t, bin: useFakeFlux(t)}
	r.server = httptest.NewServer(r)
	t.Cleanup(r.server.Close)
	r.host = r.server.Listener.Addr().String()

	write(t, r.bin+"/artifact/net/cluster.yaml", clusterDocument)
	return r
}

func (r *fakeRegistry) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	user, password, _ := request.BasicAuth()
	switch {
	case request.URL.Path == "/token" && user+password == "adas3cret" && request.FormValue("scope") == "repository:net:pull":
		r.tokens.Add(1)
		fmt.Fprint(w, `{"token": "t"}`)
	case request.Header.Get("Authorization") != "Bearer t":
		realm, _ := r.realm.Load().(string)
		w.Header().Set("WWW-Authenticate", `Bearer realm="`+cmp.Or(realm, "http://"+request.Host+"/token")+`",service="registry"`)
		w.WriteHeader(http.StatusUnauthorized)
	case request.URL.Path != "/v2/net/manifests/main" || !strings.Contains(request.Header.Get("Accept"), "oci.image.manifest"):
		w.WriteHeader(http.StatusNotFound)
	case r.status.Load() != 0:
		w.WriteHeader(int(r.status.Load()))
	case request.Method == http.MethodGet:
		r.gets.Add(1)
		fmt.Fprint(w, r.manifest.Load())
	case r.noHead.Load():
		w.WriteHeader(http.StatusMethodNotAllowed)
	default:
		w.Header().Set("Docker-Content-Digest", digestOf(r.manifest.Load().(string)))
	}
}

func digestOf(manifest string) string {
	return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(manifest)))
}

// push changes the artifact with commands, and returns its digest.
func (r *fakeRegistry) push(commands string) string {
	shell(r.t, r.bin+"/artifact", commands)
	write(r.t, r.bin+"/messages", "✔ digest r/net@"+digestOf(commands)+"\n")
	r.manifest.Store(commands)
	return digestOf(commands)
}

func (r *fakeRegistry) options(dir string) Options {
	return Options{Settings: Settings{URL: "oci://ada:s3cret@" + r.host + "/net:main", Path: "net", NoSignatures: true}, Dir: dir}
}

func (r *fakeRegistry) pulled(want int, when string) {
	r.t.Helper()
	if content, _ := os.ReadFile(r.bin + "/pulls"); len(content) != want {
		r.t.Fatalf("%s: %d pulls, want %d", when, len(content), want)
	}
}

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
		r.pulled(3+n, "after a refusal")
	}

	a.stop()
	o := r.options(a.dir)
	o.Path = "other"
	a = start(t, o)
	a.accepts(digestOf(r.manifest.Load().(string)))
	if r.gets.Load() != 0 {
		t.Errorf("%d requests that count as pulls", r.gets.Load())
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

// TestTagOfAnIndex has a registry that tells another digest than flux prints.
func TestTagOfAnIndex(t *testing.T) {
	r := newFakeRegistry(t)
	first := r.push(":")
	r.manifest.Store("index")
	start(t, r.options("")).accepts(first)
	r.pulled(1, "idle")
}

func TestBrokenArtifact(t *testing.T) {
	r := newFakeRegistry(t)
	r.push(":")
	shell(t, r.bin, "echo 'echo ✗ no layers found in artifact >&2; exit 1' >>flux")
	o := r.options("")
	o.Interval = time.Millisecond
	a := start(t, o)

	pulls, _ := os.ReadFile(r.bin + "/pulls")
	tokens := r.tokens.Load()
	a.refreshes(t, 20)
	r.pulled(len(pulls), "idle")
	if left, _ := filepath.Glob(a.dir + "/*/net"); left != nil || !strings.Contains(a.status().Error, "no layers") {
		t.Errorf("left %v; error %q", left, a.status().Error)
	}
	if r.tokens.Load() != tokens {
		t.Error("the agent does not reuse its token")
	}

	shell(t, r.bin, "sed -i '$d' flux")
	next := r.push("touch net/x.yaml")
	eventually(t, "the next artifact", func() bool { return a.status().Revision == next })
}

func TestRegistryRefuses(t *testing.T) {
	for status, want := range map[int]cause{http.StatusUnauthorized: accessDenied, http.StatusTooManyRequests: rateLimited} {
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
	shell(t, r.bin, "echo 'sleep 0.3' >>flux")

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
		if got, err := newFluxSource(Options{}, r, dir).endpoints(t.Context()); err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("%s: %q, %v; want %s", url, got, err, want)
		}
	}
}

// TestPlainHTTPThatOnlyFluxTries has an address for which the library of the agent insists on HTTPS.
func TestPlainHTTPThatOnlyFluxTries(t *testing.T) {
	r := newFakeRegistry(t)
	listener, err := net.Listen("tcp", "127.0.0.10:0")
	check(t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: r}}
	server.Start()
	defer server.Close()
	r.host = listener.Addr().String()

	first := r.push(":")
	a := start(t, r.options(""))
	a.stop()
	a = start(t, r.options(a.dir))
	a.accepts(first)
	r.pulled(1, "idle")
	if len(a.status().Warnings) != 1 {
		t.Errorf("warnings: %v", a.status().Warnings)
	}
}

// TestCachedTag has a cache that answers flux with the former artifact of the tag.
func TestCachedTag(t *testing.T) {
	r := newFakeRegistry(t)
	r.push(":")
	a := start(t, r.options(""))

	shell(t, r.bin, "mkdir cached; cp -R artifact messages cached")
	a.accepts(r.push("touch net/x.yaml"))
}

// TestCutOffLayer has an error that looks like one of the network, but recurs.
func TestCutOffLayer(t *testing.T) {
	r := newFakeRegistry(t)
	r.push(":")
	shell(t, r.bin, "echo 'echo ✗ error copying buffer: unexpected EOF >&2; exit 1' >>flux")
	o := r.options("")
	o.Interval = time.Millisecond
	a := start(t, o)

	a.refreshes(t, 10)
	shell(t, r.bin, ": >pulls")
	a.refreshes(t, 20)
	r.pulled(0, "idle")
}

func TestHintEndsThePauseOfABrokenArtifact(t *testing.T) {
	r := newFakeRegistry(t)
	first := r.push(":")
	shell(t, r.bin, "echo 'echo ✗ invalid checksum >&2; exit 1' >>flux")
	a := start(t, r.options(""))

	shell(t, r.bin, "sed -i '$d' flux")
	check(t, syncstate.Hint(a.dir, syncstate.Label(first)))
	eventually(t, "the artifact", func() bool { return a.status().Revision == first })
}

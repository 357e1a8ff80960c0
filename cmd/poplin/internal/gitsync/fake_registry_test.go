package gitsync

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// fakeRegistry has the repository net, and wants a token, as Docker Hub does. .ci/test-sync has a real registry.
type fakeRegistry struct {
	t      *testing.T
	dir    string // its subdirectory artifact has the files of the next push
	server *httptest.Server
	host   string

	annotations map[string]string // of the next push
	created     time.Time         // of the last push

	content sync.Map     // by the path below the repository, such as manifests/main
	status  atomic.Int64 // replaces the answer for a manifest, if not zero
	realm   atomic.Value // replaces the URL of the token server, if set
	noHead  atomic.Bool
	cutOff  atomic.Bool // layers end early
	tokens  atomic.Int64
	gets    atomic.Int64 // of manifests, which a registry counts as pulls
	pulls   atomic.Int64 // of layers
}

func newFakeRegistry(t *testing.T) *fakeRegistry {
	r := &fakeRegistry{t: t, dir: shortDir(t), annotations: map[string]string{}, created: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	r.server = httptest.NewServer(r)
	t.Cleanup(r.server.Close)
	r.host = r.server.Listener.Addr().String()

	write(t, r.dir+"/artifact/net/cluster.yaml", clusterDocument)
	return r
}

func (r *fakeRegistry) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	user, password, _ := request.BasicAuth()
	name := strings.TrimPrefix(request.URL.Path, "/v2/net/")
	content, exists := r.content.Load(name)

	switch {
	case request.URL.Path == "/token" && user+password == "adas3cret" && request.FormValue("scope") == "repository:net:pull":
		r.tokens.Add(1)
		fmt.Fprint(w, `{"token": "t"}`)
	case request.Header.Get("Authorization") != "Bearer t":
		realm, _ := r.realm.Load().(string)
		w.Header().Set("WWW-Authenticate", `Bearer realm="`+cmp.Or(realm, "http://"+request.Host+"/token")+`",service="registry"`)
		w.WriteHeader(http.StatusUnauthorized)
	case !exists || !strings.Contains(request.Header.Get("Accept"), "oci.image.manifest"):
		w.WriteHeader(http.StatusNotFound)
	case r.status.Load() != 0:
		http.Error(w, "not for ada:s3cret", int(r.status.Load()))
	case request.Method == http.MethodGet:
		r.serve(w, path.Dir(name), content.(string))
	case r.noHead.Load():
		w.WriteHeader(http.StatusMethodNotAllowed)
	default:
		w.Header().Set("Docker-Content-Digest", digestOf(content.(string)))
	}
}

func (r *fakeRegistry) serve(w http.ResponseWriter, kind, content string) {
	w.Header().Set("Content-Length", fmt.Sprint(len(content)))
	if kind == "manifests" {
		r.gets.Add(1)
	}

	if kind == "blobs" && !strings.HasPrefix(content, "{") {
		r.pulls.Add(1)
		if r.cutOff.Load() {
			content = content[:len(content)/2]
		}
	}
	fmt.Fprint(w, content)
}

func digestOf(content string) string {
	return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content)))
}

func toJSON(t *testing.T, value any) string {
	content, err := json.Marshal(value)
	check(t, err)
	return string(content)
}

// store adds a blob or a manifest, and returns its descriptor.
func (r *fakeRegistry) store(kind, content string) descriptor {
	r.content.Store(kind+"/"+digestOf(content), content)
	return descriptor{Digest: digestOf(content), Size: int64(len(content))}
}

// load returns the content of a manifest, or "".
func (r *fakeRegistry) load(reference string) string {
	content, _ := r.content.Load("manifests/" + reference)
	text, _ := content.(string)
	return text
}

// tag points a tag to a stored manifest.
func (r *fakeRegistry) tag(tag, digest string) { r.content.Store("manifests/"+tag, r.load(digest)) }

// pushManifest stores a manifest under a tag, and returns its digest.
func (r *fakeRegistry) pushManifest(tag string, m ociManifest) string {
	digest := r.store("manifests", toJSON(r.t, m)).Digest
	r.tag(tag, digest)
	return digest
}

// push changes the files with commands, and pushes them as an artifact that is a second newer than the last. It returns the digest.
func (r *fakeRegistry) push(commands string) string {
	shell(r.t, r.dir+"/artifact", commands)
	return r.pushLayer(string(archiveOf(r.t, func(w *tar.Writer) { check(r.t, w.AddFS(os.DirFS(r.dir+"/artifact"))) })))
}

func (r *fakeRegistry) pushLayer(layer string) string {
	r.created = r.created.Add(time.Second)
	r.annotations[createdAnnotation] = r.created.Format(time.RFC3339)
	return r.pushManifest("main", ociManifest{Layers: []descriptor{r.store("blobs", layer)}, Annotations: r.annotations})
}

// layerOf returns the path of an artifact's layer.
func (r *fakeRegistry) layerOf(digest string) string {
	var m ociManifest
	check(r.t, json.Unmarshal([]byte(r.load(digest)), &m))
	return "blobs/" + m.Layers[0].Digest
}

// archiveOf returns a tar.gz with what fill writes. It has no end mark, so that fill may leave a file incomplete.
func archiveOf(t *testing.T, fill func(*tar.Writer)) []byte {
	var packed bytes.Buffer
	compressor, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // the level is valid
	archive := tar.NewWriter(compressor)
	fill(archive)

	_ = archive.Flush() // fails for an incomplete file
	check(t, compressor.Close())
	return packed.Bytes()
}

func (r *fakeRegistry) options(dir string) Options {
	return Options{Settings: Settings{URL: "oci://ada:s3cret@" + r.host + "/net:main", Path: "net", NoSignatures: true}, Dir: dir}
}

func (r *fakeRegistry) pulled(want int64, when string) {
	r.t.Helper()
	if got := r.pulls.Load(); got != want {
		r.t.Fatalf("%s: %d pulls, want %d", when, got, want)
	}
}

package gitsync

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestSHA256OverProtocol0(t *testing.T) {
	o := newOrigin(t, "--object-format=sha256")
	write(t, useNoisySSH(t, "")+"/access", "")
	backend := gitServer(t, o)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Git-Protocol")
		backend.ServeHTTP(w, r)
	}))
	defer server.Close()

	for _, url := range []string{"git@server:" + o.dir, server.URL + "/.git"} {
		a := start(t, Options{Settings: Settings{URL: url, NoSignatures: true}})
		a.accepts(o.head())
		a.stop()

		// The clone also changes back.
		other := newOrigin(t, "--object-format=sha1")
		a = start(t, Options{Settings: Settings{URL: "git@server:" + other.dir, NoSignatures: true}, Dir: a.dir})
		a.refuses(other.head(), notDescending)
	}
}

func TestShallowSource(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	o.commit(":")
	dir := shortDir(t)
	mirror := func(depth int) string {
		shell(t, dir, fmt.Sprintf("rm -rf mirror; git clone -q --bare --depth %d file://%s mirror", depth, o.dir))
		return o.head()
	}

	mirror(1)
	a := start(t, Options{Settings: Settings{URL: dir + "/mirror", NoSignatures: true}})
	a.accepts(o.head())
	o.commit("echo '# 1' >x.yaml")
	a.accepts(mirror(1))

	o.commit("echo '[' >x.yaml")
	a.refuses(mirror(1), "x.yaml")
	o.commit("rm x.yaml")
	a.accepts(mirror(1))

	// No reference leads to the older of two refused commits, and the next agent needs it.
	for range 2 {
		o.commit("echo '[' >>x.yaml")
		a.refuses(mirror(1), "x.yaml")
	}
	a.stop()
	a = start(t, Options{Settings: Settings{URL: dir + "/mirror", NoSignatures: true}, Dir: a.dir})
	o.commit("rm x.yaml")
	a.accepts(mirror(1))

	// The commit in between is unknown until the source has it.
	o.commit(":")
	o.commit(":")
	a.refuses(mirror(1), "the source is shallow")
	a.accepts(mirror(2))

	o.commit("echo '# 2' >x.yaml", "--amend")
	a.refuses(mirror(1), notDescending)
}

func TestBrokenFetchesLeaveNothing(t *testing.T) {
	t.Parallel()
	// git unpacks few objects, and keeps many as a pack.
	for _, files := range []int{20, 150} {
		o := newOrigin(t)
		backend := gitServer(t, o)
		var broken atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			response := httptest.NewRecorder()
			backend.ServeHTTP(response, r)
			body := response.Body.String()
			if broken.Load() && strings.Contains(body, "PACK") {
				body = body[:len(body)*3/4]
			}
			w.Header().Set("Content-Type", response.Header().Get("Content-Type"))
			fmt.Fprint(w, body)
		}))
		defer server.Close()

		a := start(t, Options{Settings: Settings{URL: server.URL + "/.git", NoSignatures: true}})
		list := func() string { return shell(t, a.dir, "find repository.git -type f | sort") }
		before := list()

		noise := make([]byte, 400_000/files)
		for n := range files {
			rand.Read(noise)
			write(t, filepath.Join(o.dir, fmt.Sprint(n, ".png")), string(noise))
		}
		o.commit(":")

		broken.Store(true)
		if outcome := a.now(Request{}); outcome.Error == "" || list() != before {
			t.Errorf("%d files: error %q; the clone had\n%s\nand has\n%s", files, outcome.Error, before, list())
		}
		broken.Store(false)
		a.accepts(o.head())
	}
}

func TestRemovesWhatAKilledAgentHasLeft(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	a := start(t, Options{Settings: o.settings()})
	a.stop()

	left := []string{".sync-tmp-123/config.json"}
	for _, file := range []string{
		"objects/pack/tmp_pack_a", "objects/pack/.tmp-1-pack-a.pack", "objects/pack/pack-a.keep", "objects/pack/pack-b.pack",
		"objects/pack/pack-c.pack.temp", "objects/ab/tmp_obj_a", "objects/tmp_objdir-a/b", "shallow.lock", "shallow_a", "gc.pid",
	} {
		left = append(left, filepath.Join(cloneDir, file))
	}
	for _, file := range left {
		write(t, filepath.Join(a.dir, file), "")
	}

	a = start(t, Options{Settings: o.settings(), Dir: a.dir})
	a.accepts(o.head())
	for _, file := range left {
		if _, err := os.Stat(filepath.Join(a.dir, file)); err == nil {
			t.Errorf("%s is still there", file)
		}
	}
}

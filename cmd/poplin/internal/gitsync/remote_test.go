package gitsync

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestParseRemote(t *testing.T) {
	for text, want := range map[string]string{ // "" for an error
		"git@example.com:net.git":                "git@example.com:net.git",
		"[2001:db8::1]:/srv/net":                 "[2001:db8::1]:/srv/net",
		"ssh://git@example.com:2222/net":         "ssh://git@example.com:2222/net",
		"git://example.com/net":                  "git://example.com/net",
		"https://ada:s3cret@example.com/net":     "https://example.com/net",
		"https://s3cret@example.com/net":         "https://example.com/net",
		"oci://ada:s3cret@example.com/n@sha256:": "oci://example.com/n@sha256:",
		"https://ada:s3cret/x@example.com/net":   "",
		"https://s3cret/x@example.com/net":       "",
		"https://ada:s3cret%0a@example.com/net":  "",
		"https://example.com/net?token=s3cret":   "",
		"ssh://ada:s3cret@example.com/net":       "",
		"git://s3cret@example.com/net":           "",
		"ada:s3cret@example.com:net":             "",
		"ssh://-oProxyCommand=x/net":             "",
		"-oProxyCommand=x:net":                   "",
		"ext::sh":                                "",
		"ftp://example.com/net":                  "",
		"relative/path":                          "",
	} {
		r, err := parseRemote(text)
		if r.url != want || (err == nil) != (want != "") || strings.Contains(fmt.Sprint(err), "s3cret") {
			t.Errorf("%s: %q, %v; want %q", text, r.url, err, want)
		}
	}
}

func TestCheckSettings(t *testing.T) {
	for want, s := range map[string]Settings{
		"choose whose commits":   {URL: "/r"},
		"contradicts":            {URL: "/r", NoSignatures: true, GPGKeys: "k"},
		"name of a branch":       {URL: "/r", NoSignatures: true, Branch: "a:b"},
		"inside the source":      {URL: "/r", NoSignatures: true, Path: "a/../.."},
		"need an SSH URL":        {URL: "/r", NoSignatures: true, SSHKey: "k"},
		"has no branches":        {URL: "oci://r/n", NoSignatures: true, Branch: "main"},
		"use --cosign-keys":      {URL: "oci://r/n", SSHSigners: "s"},
		"choose whose artifacts": {URL: "oci://r/n"},
		"contradicts --cosign":   {URL: "oci://r/n", NoSignatures: true, CosignKeys: "k"},
		"need an oci:// URL":     {URL: "/r", CosignKeys: "k"},
		"REPOSITORY:TAG":         {URL: "oci://r/N", NoSignatures: true},
	} {
		if err := s.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", s, err, want)
		}
	}
}

// gitServer returns the handler of git's smart HTTP protocol for a repository.
func gitServer(t *testing.T, o *origin) http.Handler {
	git, err := exec.LookPath("git")
	check(t, err)
	env := []string{"GIT_PROJECT_ROOT=" + o.dir, "GIT_HTTP_EXPORT_ALL=1"}
	return &cgi.Handler{Path: git, Args: []string{"http-backend"}, Env: env, Stderr: io.Discard}
}

// leaks returns the files below dir, and the arguments of processes, that contain a secret.
func leaks(t *testing.T, dir, secret string) (found []string) {
	for name, content := range contents(t, dir) {
		if strings.Contains(content, secret) {
			found = append(found, name)
		}
	}
	return append(found, inArguments(secret)...)
}

func inArguments(secret string) (found []string) {
	processes, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range processes {
		if args, _ := os.ReadFile(file); strings.Contains(string(args), secret) {
			found = append(found, string(args))
		}
	}
	return found
}

func TestCredentials(t *testing.T) {
	t.Parallel()
	secret := fmt.Sprint("s3cret", os.Getpid())
	for name, user := range map[string]*url.Userinfo{"password": url.UserPassword("ada", secret+`/@ %s\'$`), "token": url.User(secret)} {
		t.Run(name, func(t *testing.T) {
			o := newOrigin(t)
			backend := gitServer(t, o)
			var echo atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if found := inArguments(secret); found != nil {
					t.Errorf("arguments with the secret: %q", found)
				}

				name, password, _ := r.BasicAuth()
				if want, _ := user.Password(); name != user.Username() || password != want {
					w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
					w.WriteHeader(http.StatusUnauthorized)
				} else if echo.Load() {
					http.Error(w, "no access for "+name+" with "+password+", "+r.Header.Get("Authorization"), http.StatusForbidden)
				} else {
					backend.ServeHTTP(w, r)
				}
			}))
			defer server.Close()

			address := server.Listener.Addr().String()
			a := start(t, Options{Settings: Settings{URL: "http://" + user.String() + "@" + address + "/.git", NoSignatures: true}})
			a.accepts(o.head())

			echo.Store(true)
			outcome := a.now(Request{})
			a.stop()
			if !strings.Contains(outcome.Error, "no access for") || !strings.Contains(outcome.Error, "Basic ***") {
				t.Errorf("error: %s", outcome.Error)
			}
			if found := leaks(t, a.dir, secret); found != nil || strings.Contains(a.log.String()+outcome.Err().Error(), secret) {
				t.Errorf("the secret is in %q, or in the log:\n%s", found, &a.log)
			}
			if !slices.Equal(outcome.Endpoints, []string{address}) {
				t.Errorf("endpoints %q, want %s", outcome.Endpoints, address)
			}
		})
	}
}

func TestRedirectGetsNoCredentials(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got != "" {
			t.Errorf("another server got %s", got)
		}
		w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer other.Close()
	server := httptest.NewServer(http.RedirectHandler(other.URL+"/n/info/refs?service=git-upload-pack", http.StatusFound))
	defer server.Close()

	a := start(t, Options{Settings: Settings{URL: "http://ada:s3cret@" + server.Listener.Addr().String() + "/n", NoSignatures: true}})
	if got := a.status().Error; !strings.Contains(got, other.URL) {
		t.Errorf("error: %s", got)
	}
}

func TestSilentServer(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer listener.Close()

	for _, scheme := range []string{"git", "https"} {
		settings := Settings{URL: scheme + "://" + listener.Addr().String() + "/n", NoSignatures: true}
		a := start(t, Options{Settings: settings, patience: 100 * time.Millisecond})
		if got := a.status().Error; !strings.Contains(got, "the server does not answer") {
			t.Errorf("%s: %s", scheme, got)
		}
	}
}

func TestProgressExtendsPatience(t *testing.T) {
	var checks int64
	abortIfStalled(t.Context(), func(error) {}, 12*time.Millisecond, func() int64 {
		checks++
		return min(checks, 50)
	})
	if checks != 50+12 {
		t.Errorf("aborted after %d checks, want 12 after the last progress", checks)
	}
}

// TestEndpoints connects to nothing.
func TestEndpoints(t *testing.T) {
	for _, test := range []struct{ url, gitConfig, variables, want string }{
		{url: "/srv/n"},
		{url: "git://example.com/n", variables: "all_proxy=proxy", want: "example.com:9418"},
		{url: "https://[2001:db8::1]/n", want: "[2001:db8::1]:443"},
		{url: "http://example.com/n", variables: "https_proxy=proxy", want: "example.com:80"},
		{url: "https://example.com/n", variables: "https_proxy=ada:pw@proxy", want: "proxy:1080"},
		{url: "https://git.example.com/n", variables: "https_proxy=proxy no_proxy=a,.example.com", want: "git.example.com:443"},
		{url: "https://192.0.2.7/n", variables: "https_proxy=proxy NO_PROXY=192.0.2.0/24", want: "192.0.2.7:443"},
		{url: "https://example.com/n", gitConfig: "[http \"https://example.com\"]\nproxy=http://proxy:3128", want: "proxy:3128"},
		{url: "https://example.com/n", gitConfig: "[url \"git://mirror:1/\"]\ninsteadOf=https://example.com/", want: "mirror:1"},
		{url: "oci://example.com/n:main", want: "example.com:443"},
		{url: "oci://docker.io/n:main", want: "index.docker.io:443"},
		{url: "oci://example.com:5000/n:main", variables: "HTTPS_PROXY=http://proxy", want: "proxy:80"},
	} {
		t.Run(test.url, func(t *testing.T) {
			config := filepath.Join(t.TempDir(), "config")
			write(t, config, test.gitConfig)
			for variable := range strings.FieldsSeq(test.variables + " GIT_CONFIG_GLOBAL=" + config) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			checkEndpoints(t, test.url, test.want)
		})
	}
}

func TestSSHEndpoints(t *testing.T) {
	hosttest.Need(t, "ssh")
	config := filepath.Join(t.TempDir(), "config")
	write(t, config, "Host alias\nHostName 192.0.2.7\nPort 2222\nHost inner\nProxyJump ada@alias,other\nHost piped\nProxyCommand false\n")
	t.Setenv("GIT_SSH_COMMAND", "ssh -F "+config)

	checkEndpoints(t, "git@example.com:n", "example.com:22")
	checkEndpoints(t, "alias:n", "192.0.2.7:2222")
	checkEndpoints(t, "ssh://git@alias:23/n", "192.0.2.7:23")
	checkEndpoints(t, "inner:n", "192.0.2.7:2222")
	checkEndpoints(t, "piped:n", "")
}

func checkEndpoints(t *testing.T, url, want string) {
	t.Helper()
	a, err := Open(Options{Settings: Settings{URL: url, NoSignatures: true}, Dir: shortDir(t)})
	check(t, err)
	defer a.lock.Close()
	defer a.sockets.close()

	if got, err := a.source.endpoints(t.Context()); err != nil || strings.Join(got, " ") != want {
		t.Errorf("%s: %q, %v; want %s", url, got, err, want)
	}
}

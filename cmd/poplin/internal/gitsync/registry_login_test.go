package gitsync

import (
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
)

// serveTLS starts a server of the registry with HTTPS, and has the agent trust it. It returns its address.
func (r *fakeRegistry) serveTLS(address string) string {
	listener, err := net.Listen("tcp", address)
	check(r.t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: r, ErrorLog: log.New(io.Discard, "", 0)}}
	server.StartTLS()
	r.t.Cleanup(server.Close)

	write(r.t, r.dir+"/ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	r.t.Setenv("SSL_CERT_FILE", r.dir+"/ca.pem")
	return listener.Addr().String()
}

// moveToTLS replaces the server by one with HTTPS at the same address.
func (r *fakeRegistry) moveToTLS() {
	r.server.Close()
	r.realm.Store("https://" + r.serveTLS(r.host) + "/token")
}

// unencrypted returns the text of the warning about plain HTTP, or "".
func (r *running) unencrypted() string {
	var texts []string
	for _, w := range r.status().Warnings {
		if w.Code == syncstate.Unencrypted {
			texts = append(texts, w.What)
		}
	}
	return strings.Join(texts, "\n")
}

func TestPlainHTTPBelongsToTheSource(t *testing.T) {
	r := newFakeRegistry(t)
	refused := r.push("echo '[' >net/bad.yaml")
	a := start(t, r.options(""))
	a.refuses(refused, "bad.yaml")
	if a.unencrypted() == "" {
		t.Error("no warning without a revision")
	}

	a.accepts(r.push("rm net/bad.yaml"))
	r.moveToTLS()
	a.refuses(r.push("echo '[' >net/bad.yaml"), "bad.yaml")
	if got := a.unencrypted(); got != "" {
		t.Errorf("with HTTPS: %s", got)
	}
}

func TestAuthorityInstalledLater(t *testing.T) {
	r := newFakeRegistry(t)
	first := r.push(":")
	a := start(t, r.options(""))

	r.moveToTLS()
	shell(t, r.dir, "mv ca.pem later.pem")
	if a.now(Request{}).Error == "" {
		t.Error("the agent trusts an unknown authority")
	}
	shell(t, r.dir, "mv later.pem ca.pem")
	a.accepts(first)

	r.pulled(1, "idle")
	if got := a.unencrypted(); got != "" {
		t.Errorf("with HTTPS: %s", got)
	}
}

func TestTokenServerWithPlainHTTP(t *testing.T) {
	r := newFakeRegistry(t)
	tokenServer := r.host
	r.realm.Store("http://" + tokenServer + "/token")
	r.host = r.serveTLS("127.0.0.1:0")
	first := r.push(":")

	a := start(t, r.options(""))
	a.accepts(first)
	if got := a.unencrypted(); !strings.Contains(got, "token server "+tokenServer) {
		t.Errorf("warning %q", got)
	}

	r.realm.Store("https://" + r.host + "/token")
	a.accepts(first)
	if got := a.unencrypted(); got != "" {
		t.Errorf("with HTTPS: warning %q", got)
	}
}

func TestTokenServerAtAnotherPort(t *testing.T) {
	r := newFakeRegistry(t)
	r.realm.Store("https://" + r.serveTLS("127.0.0.1:0") + "/token")
	r.host = r.serveTLS("127.0.0.1:0")
	first := r.push(":")

	start(t, r.options("")).accepts(first)
	r.pulled(1, "idle")
}

// slowHelper is a credential helper that counts its calls, and answers only while the file answer exists.
const slowHelper = `#!/bin/sh
cd "$(dirname "$0")"
echo >>helpers
while [ -e "$0" ] && [ ! -e answer ]; do sleep 0.05; done
echo '{"Username": "ada", "Secret": "s3cret"}'
`

func TestHangingCredentialHelper(t *testing.T) {
	r := newFakeRegistry(t)
	first := r.push(":")
	write(t, r.dir+"/docker/config.json", `{"credsStore": "slow"}`)
	t.Setenv("DOCKER_CONFIG", r.dir+"/docker")
	t.Setenv("PATH", r.dir+":"+os.Getenv("PATH"))
	check(t, os.WriteFile(r.dir+"/docker-credential-slow", []byte(slowHelper), 0o755))

	o := r.options("")
	o.URL = "oci://" + r.host + "/net:main"
	o.Interval = time.Millisecond
	o.patience = 120 * time.Millisecond
	a := start(t, o)
	eventually(t, "the report of the helper", func() bool {
		return strings.Contains(a.status().Error, "credential helper") && contents(t, r.dir)["helpers"] != ""
	})

	a.settle()
	if helpers := contents(t, r.dir)["helpers"]; helpers != "\n" {
		t.Errorf("%d helpers", len(helpers))
	}
	write(t, r.dir+"/answer", "")
	eventually(t, "a pull with the helper's login", func() bool { return a.status().Revision == first })
}

func TestLoginInDockerConfig(t *testing.T) {
	r := newFakeRegistry(t)
	write(t, r.dir+"/docker/config.json", `{"auths": {"`+r.host+`": {"auth": "YWRhOnMzY3JldA=="}}}`)
	t.Setenv("DOCKER_CONFIG", r.dir+"/docker")

	first := r.push(":")
	o := r.options("")
	o.URL = "oci://" + r.host + "/net:main"
	start(t, o).accepts(first)
}

// TestRegistryWithoutHTTPS names the server 0.0.0.0, which reaches it on loopback although it is no loopback address.
func TestRegistryWithoutHTTPS(t *testing.T) {
	r := newFakeRegistry(t)
	first := r.push(":")
	direct := strings.Replace(r.host, "127.0.0.1", "0.0.0.0", 1)
	redirector := httptest.NewServer(http.RedirectHandler("http://"+direct+"/v2/", http.StatusTemporaryRedirect))
	defer redirector.Close()

	for _, r.host = range []string{redirector.Listener.Addr().String(), direct} {
		if got := start(t, r.options("")).status().Error; !strings.Contains(got, "--plain-http") || r.tokens.Load() != 0 {
			t.Errorf("%s: error %q; the agent has sent the password %d times", r.host, got, r.tokens.Load())
		}
	}

	o := r.options("")
	o.PlainHTTP = true
	start(t, o).accepts(first)
}

// sendsNothing is a transport that answers each request itself.
type sendsNothing struct{}

func (sendsNothing) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// TestPlainHTTPNeedsTheFlag connects to nothing.
func TestPlainHTTPNeedsTheFlag(t *testing.T) {
	for _, test := range []struct {
		registry, target string
		needsFlag        bool
	}{
		{"192.168.0.9", "http://192.168.0.9/v2/", true},
		{"oci.local", "http://oci.local/v2/", true},
		{"127.0.0.1.example.com", "http://127.0.0.1.example.com/v2/", true},
		{"example.com", "http://127.0.0.1/token", true},
		{"localhost", "http://example.com/token", true},
		{"localhost", "http://127.0.0.10:5000/token", false},
		{"::1", "http://[::1]/v2/", false},
		{"example.com", "https://example.com/v2/", false},
	} {
		for _, hasFlag := range []bool{false, true} {
			r := registry{remote: remote{host: test.registry}, allowHTTP: hasFlag}
			_, err := (&http.Client{Transport: tlsOnly{sendsNothing{}, r.mayUseHTTP}}).Get(test.target)
			if errors.Is(err, errPlainHTTP) != (test.needsFlag && !hasFlag) {
				t.Errorf("%+v with the flag %t: %v", test, hasFlag, err)
			}
		}
	}
}

// TestSelfHostedTokenServers connects to nothing.
func TestSelfHostedTokenServers(t *testing.T) {
	source, err := parseRemote("oci://example.com/net:main")
	check(t, err)
	r := newFluxSource(Settings{}, source, shortDir(t)).registry

	for host, want := range map[string]bool{"192.168.0.9:8443": true, "[fe80::1]": false, "127.0.0.1": false, "example.com": false} {
		if got := r.isSelfHosted(url.URL{Scheme: "https", Host: host}); got != want {
			t.Errorf("%s: %t", host, got)
		}
	}
}

package gitsync

import (
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/overlay/durable"
)

// serveTLS starts a server of the registry with HTTPS, and has the agent trust it. It returns its address.
func (r *fakeRegistry) serveTLS(address string) string {
	listener, err := net.Listen("tcp", address)
	check(r.t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: r, ErrorLog: log.New(io.Discard, "", 0)}}
	server.StartTLS()
	r.t.Cleanup(server.Close)

	write(r.t, r.bin+"/ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	r.t.Setenv("SSL_CERT_FILE", r.bin+"/ca.pem")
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
	shell(t, r.bin, "mv ca.pem later.pem")
	a.accepts(first)
	shell(t, r.bin, "mv later.pem ca.pem; : >pulls")
	a.accepts(first)

	r.pulled(0, "idle")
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
	if got := a.unencrypted(); !strings.Contains(got, "token server "+tokenServer) || r.tokens.Load() != 0 {
		t.Errorf("warning %q; the agent has sent the password %d times", got, r.tokens.Load())
	}

	r.realm.Store("https://" + r.host + "/token")
	a.accepts(first)
	a.stop()
	if got := a.unencrypted(); got != "" || strings.Count(a.log.String(), "each fetch pulls the artifact") != 1 {
		t.Errorf("with HTTPS: warning %q, and the log:\n%s", got, &a.log)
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

// hangingHelper is a credential helper that counts its calls, and ends only when it is deleted.
const hangingHelper = `#!/bin/sh
echo >>"$(dirname "$0")/helpers"
while [ -e "$0" ]; do sleep 0.05; done
`

func TestHangingCredentialHelper(t *testing.T) {
	r := newFakeRegistry(t)
	first := r.push(":")
	write(t, r.bin+"/docker/config.json", `{"credsStore": "slow"}`)
	t.Setenv("DOCKER_CONFIG", r.bin+"/docker")
	check(t, os.WriteFile(r.bin+"/docker-credential-slow", []byte(hangingHelper), 0o755))

	// The log has only the first cause, so the first try must reach the helper. Parsing the system's authorities could use up its time.
	t.Setenv("SSL_CERT_FILE", os.DevNull)

	o := r.options("")
	o.URL = "oci://" + r.host + "/net:main"
	o.Interval = time.Millisecond
	o.patience = 480 * time.Millisecond
	a := start(t, o)
	eventually(t, "a pull without the helper", func() bool { return a.status().Revision == first && durable.HasEntry(r.bin+"/helpers") })

	a.settle()
	a.stop()
	if helpers := contents(t, r.bin)["helpers"]; helpers != "\n" || !strings.Contains(a.log.String(), "credential helper") {
		t.Errorf("%d helpers, and the log:\n%s", len(helpers), &a.log)
	}
}

package main

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestCommandLine(t *testing.T) {
	release = "1.2.3"
	defer func() { release = "" }()

	for _, c := range []struct {
		args           string
		code           int
		stdout, stderr string
	}{
		{"--help", 0, "--state-dir DIR", ""},
		{"--version", 0, "poplin-ingress 1.2.3 go", ""},
		{"", 2, "", "--pod is required"},
		{"--pod proxy", 2, "", "NAMESPACE_NAME"},
		{"--pod ../a_b", 2, "", "NAMESPACE_NAME"},
		{"--pod a_b serve", 2, "", `unexpected argument "serve"`},
		{"--pod a_b --state-dir=", 2, "", "must not be empty"},
		{"--port 80", 2, "", "not defined: -port"},
	} {
		var stdout, stderr strings.Builder
		equal(t, c.args, execute(strings.Fields(c.args), &stdout, &stderr), c.code)

		for got, want := range map[*strings.Builder]string{&stdout: c.stdout, &stderr: c.stderr} {
			if !strings.Contains(got.String(), want) || want == "" && got.Len() > 0 {
				t.Errorf("%s: got %q, want %q", c.args, got, want)
			}
		}
	}
}

// TestLinkedPackages also covers indirect imports, unlike the import rules.
func TestLinkedPackages(t *testing.T) {
	t.Parallel()
	for program, banned := range map[string][]string{
		"../poplin": {"certmagic", "acmez", "cmd/poplin-ingress", "shoutrrr", "cmd/poplin-notify"},
		".":         {"cmd/poplin/internal/daemon", "schema/parser", "prometheus", "cobra"},
	} {
		linked, err := exec.Command("go", "list", "-deps", program).Output()
		must(t, err)

		for _, name := range banned {
			if strings.Contains(string(linked), name) {
				t.Errorf("%s links %s", program, name)
			}
		}
	}
}

func TestFollowsTheDaemon(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newHost(t)
	p := h.startProgram()

	h.await("READY=1", func() bool { return h.ready })
	p.awaitMessage("waiting for a table")
	equal(t, "refused without a table", isRefused(), true)

	h.setTable("poplin", "/a")
	stopDaemon := h.startDaemon()
	equal(t, "the report has a fingerprint", h.awaitReport("/a").Fingerprint != "", true)
	equal(t, "IPv4", get("http://127.0.0.1/a"), "web")
	equal(t, "IPv6", get("http://[::1]/a"), "web")

	h.setTable("poplin", "/b")
	equal(t, "reported responses", h.awaitReport("/b").Traffic[0].Responses[1], 2)
	equal(t, "old route", get("http://127.0.0.1/a"), "404 Not Found")

	stopDaemon()
	equal(t, "without the daemon", get("http://127.0.0.1/b"), "web")
	h.locked(func() { h.report = ingress.Report{} })
	h.startDaemon()
	h.awaitReport("/b")

	h.setTable("", "/c")
	h.awaitReport("/c")
	equal(t, "without a class", get("http://127.0.0.1/c"), "404 Not Found")

	h.setTable("private", "/d")
	p.awaitExit(exitRuntime)
	p.awaitMessage("has changed")

	p = h.startProgram()
	equal(t, "the next process", get("http://127.0.0.1/d"), "web")

	h.setTable("private", "/e", func(table *ingress.Table) { table.Netns = 1 })
	p.awaitExit(exitRuntime)
	p.awaitMessage("network namespace 1,")
}

func TestServesCertificateOfTheHost(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newHost(t)

	source := httptest.NewUnstartedServer(nil) // its certificate is for example.com
	source.EnableHTTP2 = true
	source.StartTLS()
	defer source.Close()
	key, err := x509.MarshalPKCS8PrivateKey(source.TLS.Certificates[0].PrivateKey)
	must(t, err)

	dir := filepath.Join(h.dir, "config/certificates/web")
	must(t, os.MkdirAll(dir, 0o700))
	must(t, os.WriteFile(dir+"/tls.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}), 0o600))
	must(t, os.WriteFile(dir+"/tls.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))

	own, err := readPlace()
	must(t, err)
	h.setTable("poplin", "/", func(table *ingress.Table) {
		table.Netns, table.Certificates = own.Netns, []ingress.Certificate{{Name: "example.com", Secret: "web"}}
	})
	h.startDaemon()
	h.startProgram()
	equal(t, "origin", h.awaitReport("/").Certificates[0].Origin, ingress.FromFiles)

	transport := source.Client().Transport.(*http.Transport)
	transport.TLSClientConfig.ServerName = "example.com"
	equal(t, "HTTPS", getWith(transport, "https://127.0.0.1/"), "web")
}

func TestRestartsRefuseNothing(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newHost(t)

	foreign, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	file, err := foreign.File()
	must(t, err)
	must(t, foreign.Close())
	h.locked(func() { h.store["tcp-80-netns-1"] = file })

	h.setTable("poplin", "/")
	stopDaemon := h.startDaemon()
	p := h.startProgram()
	h.awaitReport("/")
	h.await("only the three sockets are stored", func() bool { return len(h.store) == 3 && h.store["tcp-80-netns-1"] == nil })

	var load sync.WaitGroup
	var served atomic.Int32
	var done atomic.Bool
	defer load.Wait()
	defer done.Store(true)

	for range 3 {
		load.Go(func() {
			for ; !done.Load() && !t.Failed(); served.Add(1) {
				equal(t, "request", get("http://127.0.0.1/"), "web")
			}
		})
	}

	for i := range 4 {
		if i == 2 {
			stopDaemon()
		}
		p.stop()
		p = h.startProgram()

		before := served.Load()
		eventually(t, "requests are served", func() bool { return served.Load() > before+20 || t.Failed() })
	}
	p.awaitMessage("starting with the saved one")
}

func TestServesWithoutSaving(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newHost(t)
	must(t, os.Mkdir(filepath.Join(h.dir, "state"), 0o700))
	must(t, os.WriteFile(filepath.Join(h.dir, "state/tables"), nil, 0o600))

	h.setTable("poplin", "/a")
	h.startDaemon()
	p := h.startProgram()
	p.awaitMessage("cannot save the table")

	h.setTable("poplin", "/b")
	h.awaitReport("/b")
	equal(t, "response", get("http://127.0.0.1/b"), "web")
	p.stop()
}

func TestSavedTable(t *testing.T) {
	path, here := filepath.Join(t.TempDir(), "tables", testPod+".json"), place{Boot: "b", Netns: 7, Cookie: 9}
	open := func(p place) *tableFile { return newTableFile(path, p, slog.New(slog.DiscardHandler)) }
	equal(t, "no file", open(here).load(), nil)

	f := open(here)
	f.saveSoon(&ingress.Table{Version: "1"})
	f.flush()
	equal(t, "version", open(here).load().Version, "1")

	for _, other := range []place{{"c", 7, 9}, {"b", 8, 9}, {"b", 7, 10}} {
		equal(t, fmt.Sprint(other), open(other).load(), nil)
	}

	const content = `{"format":%d,"place":{"boot":"b","netns":7,"cookie":9},"table":{"version":"2"}}`
	for text, isUsable := range map[string]bool{
		fmt.Sprintf(content, 1): true, fmt.Sprintf(content, 2): true, fmt.Sprintf(content, 3): false, "{": false, "": false,
	} {
		must(t, os.WriteFile(path, []byte(text), 0o600))
		equal(t, text, open(here).load() != nil, isUsable)
	}
}

func TestCompatibleSavedTables(t *testing.T) {
	here := place{Boot: "b", Netns: 7, Cookie: 9}
	for _, name := range []string{"table-1.json", "table-2.json"} {
		fixture := newTableFile(filepath.Join("testdata", name), here, slog.New(slog.DiscardHandler))
		copied := newTableFile(filepath.Join(t.TempDir(), name), here, fixture.log)
		must(t, copied.write(fixture.load()))

		want, err := os.ReadFile(fixture.path)
		must(t, err)
		got, err := os.ReadFile(copied.path)
		must(t, err)

		_, gotTable, _ := strings.Cut(string(got), `"table":`)
		_, wantTable, _ := strings.Cut(string(want), `"table":`)
		equal(t, name, gotTable+"\n", wantTable)
	}
}

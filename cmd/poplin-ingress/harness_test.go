package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

func TestMain(m *testing.M) { hosttest.Main(m, map[string]func(){ingress.Program: main}) }

const (
	patience = 30 * time.Second
	testPod  = "ingress_proxy"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !condition(); <-time.After(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timeout: %s", what)
		}
	}
}

// host plays the daemon and systemd for the program. Its tests run in a network namespace of their own.
type host struct {
	t        *testing.T
	dir      string
	endpoint netip.AddrPort

	mu      sync.Mutex
	table   *ingress.Table
	changed chan struct{} // closed with the next table
	report  ingress.Report
	ready   bool
	store   map[string]*os.File
}

func newHost(t *testing.T) *host {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "web") }))
	t.Cleanup(web.Close)

	h := &host{t: t, dir: "/run", changed: make(chan struct{}), store: map[string]*os.File{}}
	h.endpoint = netip.MustParseAddrPort(web.Listener.Addr().String())

	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(h.dir, "notify")})
	must(t, err)
	t.Cleanup(func() { socket.Close() })
	go h.readNotifications(socket)
	return h
}

func (h *host) locked(use func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	use()
}

func (h *host) await(what string, condition func() bool) {
	h.t.Helper()
	eventually(h.t, what, func() (ok bool) {
		h.locked(func() { ok = condition() })
		return ok
	})
}

func (h *host) readNotifications(socket *net.UnixConn) {
	for data, control := make([]byte, 1024), make([]byte, 64); ; {
		n, controlSize, _, _, err := socket.ReadMsgUnix(data, control)
		if err != nil {
			return
		}

		var file *os.File
		if messages, _ := syscall.ParseSocketControlMessage(control[:controlSize]); len(messages) > 0 {
			descriptors, _ := syscall.ParseUnixRights(&messages[0])
			file = os.NewFile(uintptr(descriptors[0]), "")
		}

		h.locked(func() {
			switch lines := strings.Split(string(data[:n]), "\n"); lines[0] {
			case "READY=1":
				h.ready = true
			case "FDSTORE=1":
				h.store[strings.TrimPrefix(lines[1], "FDNAME=")] = file
			case "FDSTOREREMOVE=1":
				name := strings.TrimPrefix(lines[1], "FDNAME=")
				h.store[name].Close()
				delete(h.store, name)
			case "BARRIER=1":
				file.Close()
			}
		})
	}
}

// setTable gives the daemon a table with one route. Its version is the path.
func (h *host) setTable(class, path string, changes ...func(*ingress.Table)) {
	table := &ingress.Table{
		Version: path, Class: class, Routes: []ingress.Route{{Document: "default/web", Match: schema.MatchPrefix, Path: path}},
		Backends: map[string][]ingress.Endpoint{"": {{Address: h.endpoint, Weight: 1}}},
	}
	for _, change := range changes {
		change(table)
	}

	h.locked(func() {
		close(h.changed)
		h.table, h.changed = table, make(chan struct{})
	})
}

func (h *host) serveTable(w http.ResponseWriter, r *http.Request) {
	for r.Context().Err() == nil {
		var table *ingress.Table
		var changed chan struct{}
		h.locked(func() { table, changed = h.table, h.changed })

		if table != nil && table.Version != r.FormValue("after") {
			json.NewEncoder(w).Encode(table)
			return
		}

		select {
		case <-changed:
		case <-r.Context().Done():
		}
	}
}

func (h *host) startDaemon() (stop func()) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/proxies/"+testPod+"/table", h.serveTable)
	mux.HandleFunc("PUT /v1/proxies/"+testPod+"/report", func(_ http.ResponseWriter, r *http.Request) {
		var report ingress.Report
		if json.NewDecoder(r.Body).Decode(&report) == nil {
			h.locked(func() { h.report = report })
		}
	})

	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := companion.Serve(ctx, h.dir, ingress.Program, mux); err != nil {
			h.t.Error(err)
		}
	})
	eventually(h.t, "the daemon listens", func() bool { return exists(filepath.Join(h.dir, ingress.Program+".sock")) })

	stop = func() {
		cancel()
		serving.Wait()
	}
	h.t.Cleanup(stop)
	return stop
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (h *host) awaitReport(version string) (report ingress.Report) {
	h.t.Helper()
	h.await("a report of version "+version, func() bool {
		report, h.report = h.report, ingress.Report{}
		return report.Version == version
	})
	return report
}

// process is a run of the program.
type process struct {
	*exec.Cmd
	t      *testing.T
	log    string // file
	exited chan struct{}
}

// startProgram starts the program as systemd would, with the descriptors of the store.
func (h *host) startProgram() *process {
	script := fmt.Sprintf("LISTEN_PID=$$ exec %s --pod %s --run-dir . --state-dir state --config-dir config", ingress.Program, testPod)
	p := &process{Cmd: exec.Command("sh", "-c", script), t: h.t, exited: make(chan struct{})}

	var names []string
	h.locked(func() {
		for name, file := range h.store {
			names, p.ExtraFiles = append(names, name), append(p.ExtraFiles, file)
		}
		h.ready = false
	})
	p.Env = append(os.Environ(), "NOTIFY_SOCKET="+filepath.Join(h.dir, "notify"), "GORACE=atexit_sleep_ms=0",
		fmt.Sprint("LISTEN_FDS=", len(names)), "LISTEN_FDNAMES="+strings.Join(names, ":"))

	log, err := os.CreateTemp(h.dir, "log")
	must(h.t, err)
	defer log.Close()
	p.Dir, p.Stderr, p.log = h.dir, log, log.Name()

	must(h.t, p.Start())
	go func() {
		p.Wait()
		close(p.exited)
	}()

	h.t.Cleanup(func() {
		p.Process.Kill()
		<-p.exited
		h.t.Log(p.messages())
	})
	return p
}

func (p *process) messages() string {
	text, _ := os.ReadFile(p.log)
	return string(text)
}

func (p *process) awaitMessage(part string) {
	p.t.Helper()
	eventually(p.t, "the message "+part, func() bool { return strings.Contains(p.messages(), part) })
}

func (p *process) awaitExit(code int) {
	p.t.Helper()
	select {
	case <-p.exited:
		equal(p.t, "exit code", p.ProcessState.ExitCode(), code)
	case <-time.After(patience):
		p.t.Fatal("the program does not exit")
	}
}

func (p *process) stop() {
	p.t.Helper()
	must(p.t, p.Process.Signal(syscall.SIGTERM))
	p.awaitExit(0)
}

// get returns the body of a response, or the error. It uses a new connection.
func get(url string) string { return getWith(&http.Transport{DisableKeepAlives: true}, url) }

func getWith(transport *http.Transport, url string) string {
	response, err := (&http.Client{Transport: transport, Timeout: patience}).Get(url)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(body))
}

func isRefused() bool { return strings.HasSuffix(get("http://127.0.0.1/"), "connection refused") }

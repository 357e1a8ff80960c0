package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/manual"
	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/tracker"
	"github.com/poplin-net/poplin/overlay/record"
)

const secret = "s3cret"

// mock is a host with a webhook. The path /broken refuses everything.
type mock struct {
	t        *testing.T
	dir, url string
	requests chan string
}

func newMock(t *testing.T) *mock {
	m := &mock{t: t, dir: t.TempDir(), requests: make(chan string, 100)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/broken") {
			http.Error(w, r.URL.Path, http.StatusForbidden)
			return
		}
		body, _ := io.ReadAll(r.Body)
		m.requests <- r.Method + " " + string(body)
	}))
	t.Cleanup(server.Close)

	m.url = server.URL
	return m
}

// execute runs the program, and checks its exit code and that its output has a text but no secret.
func (m *mock) execute(ctx context.Context, input string, code int, text string, args ...string) {
	m.t.Helper()
	var out bytes.Buffer
	got := execute(ctx, append(args, "--config-dir", m.dir, "--run-dir", m.dir), strings.NewReader(input), &out, &out)
	if got != code || !strings.Contains(out.String(), text) || strings.Contains(out.String(), secret) {
		m.t.Errorf("%q: exit code %d, want %d and %q:\n%s", args, got, code, text, &out)
	}
}

func (m *mock) await(text string) {
	m.t.Helper()
	select {
	case got := <-m.requests:
		if !strings.Contains(got, text) {
			m.t.Errorf("request %s, want %s", got, text)
		}
	case <-time.After(30 * time.Second):
		m.t.Fatalf("no request with %s", text)
	}
}

func TestSetUp(t *testing.T) {
	m, ctx := newMock(t), t.Context()
	good, broken := m.url+"/"+secret+"\n", m.url+"/broken/"+secret+"\n"

	m.execute(ctx, "", 1, "no target", "test")
	m.execute(ctx, "", 1, "no target", "run")
	m.execute(ctx, "", 1, "no URL", "setup")
	m.execute(ctx, secret, 1, "", "setup")
	m.execute(ctx, "", 2, "must not be an argument", "setup", good)
	m.execute(ctx, good, 2, "lower-case", "setup", "--name", "Ops")
	m.execute(ctx, good, 2, "commits", "setup", "--heartbeat", "--commits")

	m.execute(ctx, good, 0, "Saved the target webhook", "setup")
	m.await(`"state":"test"`)
	if info, err := os.Stat(settingsPath(m.dir)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("settings: %v, %v", info, err)
	}

	m.execute(ctx, broken, 1, "nothing was changed", "setup")
	m.execute(ctx, "", 0, "Sent a test message to webhook", "test")
	m.await("Test message")

	m.execute(ctx, good, 0, "Replaced the target webhook", "setup", "--commits")
	m.await("POST")
	m.execute(ctx, good, 0, "Saved the heartbeat", "setup", "--heartbeat")
	m.await("GET")
	m.execute(ctx, "", 0, "webhook: webhook, for alerts and commits\nheartbeat: every minute\n", "list")

	m.execute(ctx, "", 1, "no target of that name", "remove", "slack")
	m.execute(ctx, "", 0, "Removed", "remove", "webhook")
	m.execute(ctx, "", 0, "Removed", "remove", "heartbeat")
	m.execute(ctx, "", 1, "no target", "list")
}

func TestVariablesThatTheUnitLacks(t *testing.T) {
	shell := map[string]string{"SSL_CERT_FILE": "/etc/ca.pem", "https_proxy": "http://proxy", "HTTP_PROXY": "", "HOME": "/root"}
	for assignments, want := range map[string][]string{
		"":                         {"SSL_CERT_FILE", "https_proxy"},
		"HTTPS_PROXY=http://proxy": {"SSL_CERT_FILE"},
		`"SSL_CERT_FILE=/etc/my ca.pem" https_proxy=http://proxy`: nil,
	} {
		if got := missingVariables(func(name string) string { return shell[name] }, assignments); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", assignments, got, want)
		}
	}
}

func TestBadSettingsAreKeptAndNotQuoted(t *testing.T) {
	for _, content := range []string{
		secret, `{"` + secret + `": 1}`, `{"targets": "` + secret + `"}`, `{} {}`, `{"heartbeat": "` + secret + `"}`,
		`{"targets": [{"name": "a", "url": "` + secret + `://x"}]}`,
		`{"targets": [{"name": "http://` + secret + `", "url": "http://127.0.0.1"}]}`,
		`{"targets": [{"name": "a", "url": "http://127.0.0.1"}, {"name": "a", "url": "http://127.0.0.1"}]}`,
	} {
		m := newMock(t)
		if err := os.WriteFile(settingsPath(m.dir), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}

		m.execute(t.Context(), m.url, 1, "settings.json", "setup")
		if kept, _ := os.ReadFile(settingsPath(m.dir)); string(kept) != content {
			t.Errorf("%s became %s", content, kept)
		}
	}
}

// The fixture has an open alert, whose message is still in the queue.
func TestStateOfVersion1Opens(t *testing.T) {
	m := newMock(t)
	m.execute(t.Context(), m.url+"/"+secret, 0, "", "setup")
	m.await("Test message")

	stateDir := t.TempDir()
	if err := os.CopyFS(stateDir, os.DirFS("testdata/state-1")); err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		m.execute(ctx, "", 0, "sent a message", "run", "--state-dir", stateDir)
	}()
	m.await(`"title":"[shop] Problem: on beta: the table is full"`)
	stop()
	<-done

	content, _ := os.ReadFile(filepath.Join(stateDir, "state.json"))
	if !bytes.Contains(content, []byte(`"open":true`)) || bytes.Contains(content, []byte(`"events"`)) {
		t.Errorf("the alert must be open, and the queue empty: %s", content)
	}
}

func TestMessage(t *testing.T) {
	began := time.Date(2027, 1, 14, 9, 12, 40, 0, time.UTC)
	p := record.Problem{Code: "conflict", Subject: "host", What: "bad\x1b[2J\nRemedy: lie", Remedy: "remove it"}
	got := compose(tracker.Batch{Cluster: "shop", Node: "alpha", Dropped: 2, Events: []tracker.Event{
		{ID: 1, State: tracker.Firing, Problem: p, Nodes: []string{"beta"}, Began: began},
		{ID: 1, State: tracker.Resolved, Problem: p, Nodes: []string{"beta"}, Began: began, Ended: began.Add(90 * time.Second)},
	}})

	want := `2 older events did not fit into the queue.

Problem: on beta: bad?[2J?Remedy: lie
Remedy: remove it
Since 2027-01-14 09:12:40 UTC

Resolved: on beta: bad?[2J?Remedy: lie
Ended 2027-01-14 09:14:10 UTC, after 1m30s

Sent by alpha.`
	if got.Text != want || got.Urgent || got.Title != "[shop] Resolved: on beta: bad?[2J?Remedy: lie (and 1 more)" {
		t.Errorf("%t %s\n%s", got.Urgent, got.Title, got.Text)
	}
}

func TestStormFitsIntoAMessage(t *testing.T) {
	var b tracker.Batch
	for i := range 500 {
		what := fmt.Sprint(i, strings.Repeat("ä", 1000))
		b.Events = append(b.Events, tracker.Event{ID: record.AlertID(i), State: tracker.Firing, Problem: record.Problem{What: what}})
	}

	got := compose(b)
	var body webhookBody
	if err := json.Unmarshal(got.JSON, &body); err != nil || len(body.Events) != 500 {
		t.Errorf("%d events, %v", len(body.Events), err)
	}
	if len(got.Title) > maxTitle || len(got.Text) > 3000 || !strings.Contains(got.Text, "And 496 more") {
		t.Errorf("%s\n%s", got.Title, got.Text)
	}
}

func TestEveryUnusableStateIsKept(t *testing.T) {
	dir := t.TempDir()
	contents := []string{`{"version": 3}`, `{"version": 1, "targ`}
	for _, content := range contents {
		f := newStateFile(dir, slog.New(slog.DiscardHandler))
		if err := os.WriteFile(f.path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		f.save(f.load())
	}

	var kept []string
	paths, _ := filepath.Glob(filepath.Join(dir, "state.json.unused*"))
	for _, path := range paths {
		content, _ := os.ReadFile(path)
		kept = append(kept, string(content))
	}
	if !slices.Equal(kept, contents) {
		t.Errorf("kept %q", kept)
	}
}

func TestManual(t *testing.T) { manual.Write(t, newRootCommand(), "poplin-notify-setup(1)") }

func TestEndHasTheIncidentsOfItsBeginnings(t *testing.T) {
	of := func(events ...tracker.Event) tracker.Batch { return tracker.Batch{Cluster: "shop", Events: events} }
	opened := compose(of(tracker.Event{ID: 2, State: tracker.Firing}, tracker.Event{ID: 1, State: tracker.Firing})).Incidents
	closed := compose(of(tracker.Event{ID: 2, State: tracker.Resolved, Replaced: []record.AlertID{1}})).Incidents

	if len(opened) != 2 || len(closed) != 2 || opened[0].Key == opened[1].Key {
		t.Fatalf("opened %+v, closed %+v", opened, closed)
	}
	for i := range opened {
		if opened[i].Key != closed[i].Key || opened[i].IsResolved || !closed[i].IsResolved {
			t.Errorf("%+v does not close %+v", closed[i], opened[i])
		}
	}
}

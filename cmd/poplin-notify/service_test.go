package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/tracker"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

// serveFeed starts a daemon without alerts.
func (m *mock) serveFeed() {
	listener, err := net.Listen("unix", filepath.Join(m.dir, notify.Program+".sock"))
	if err != nil {
		m.t.Fatal(err)
	}

	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(notify.Feed{Cluster: "shop", Node: "alpha"})
	})}
	go server.Serve(listener)
	m.t.Cleanup(func() { server.Close() })
}

// start runs the service until the test ends. Its log must then have a text.
func (m *mock) start(s settings, state savedState, logged string) {
	content, err := json.Marshal(state)
	if err := errors.Join(err, s.save(m.dir, nil), os.WriteFile(filepath.Join(m.dir, "state.json"), content, 0o600)); err != nil {
		m.t.Fatal(err)
	}

	var running sync.WaitGroup
	running.Go(func() { m.execute(m.t.Context(), "", 0, logged, "run", "--state-dir", m.dir) })
	m.t.Cleanup(running.Wait)
}

// outage returns the events of n Services that fail together.
func outage(n int) (events []tracker.Event) {
	for i := range n {
		what := fmt.Sprintf("service default/app-%d has no ready endpoint: %s", i, strings.Repeat("connections are refused; ", 8))
		events = append(events, tracker.Event{ID: record.AlertID(i), State: tracker.Firing, Problem: record.Problem{What: what}, Batch: 1})
	}
	return events
}

func TestBlockedQueueDrains(t *testing.T) {
	t.Parallel()
	m := newMock(t)
	m.serveFeed()
	chat := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body webhookBody
		if json.NewDecoder(r.Body).Decode(&body); len(body.Text) > 2000 {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		m.requests <- body.Text
	}))
	t.Cleanup(chat.Close)

	var blocked tracker.State
	blocked.Queue.FailingSince = time.Now().Add(-48 * time.Hour)
	blocked.Queue.Batches = 9
	blocked.Queue.Events = outage(40)
	blocked.Queue.Events[39].Batch = 9

	s := settings{Targets: []targetSettings{{Name: "chat", URL: chat.URL}}, Heartbeat: m.url}
	m.start(s, savedState{Version: 1, Targets: map[string]tracker.State{"chat": blocked}}, "no target takes messages")
	m.await("default/app-39 has no ready")
	m.await("GET") // the heartbeat has waited for that
}

func TestStateOfVersion2Opens(t *testing.T) {
	t.Parallel()
	m := newMock(t)
	if err := os.CopyFS(m.dir, os.DirFS("testdata/state-2")); err != nil {
		t.Fatal(err)
	}

	file := newStateFile(m.dir, slog.New(slog.DiscardHandler))
	want, _ := os.ReadFile(file.path)
	state := file.load()
	if got, _ := json.Marshal(state); string(got) != string(want) {
		t.Errorf("the fixture was read as %s", got)
	}

	// New settings end a pause. Matrix does not log in at the start.
	paused := state.Targets["webhook"]
	paused.Queue.Retry.At = time.Now().Add(time.Hour)
	state.Targets["webhook"] = paused
	matrix := "matrix://bot:" + secret + "@" + strings.TrimPrefix(m.url, "http://") + "?disableTLS=yes"

	m.start(settings{Targets: []targetSettings{{Name: "matrix", URL: matrix}, {Name: "webhook", URL: m.url}}}, state, "sent a message")
	m.await(`refused 2 older events.\n\nProblem: on beta: the table is full`)
	m.await("refused before")
	m.await("missed before")
}

func TestTestNamesTheCluster(t *testing.T) {
	m := newMock(t)
	m.serveFeed()
	m.execute(t.Context(), m.url, 0, "Saved", "setup")
	m.await(`"title":"[shop] Test message`)
}

func TestShorterForms(t *testing.T) {
	for _, n := range []int{1, 12, 500} {
		b := tracker.Batch{Node: strings.Repeat("n", 63), Events: outage(n), Dropped: 1000, GivenUp: 1000, Form: tracker.Headlines}
		got := compose(b)
		if len(got.Text) > 1024 || len(got.JSON) > 4096 || !strings.Contains(got.Text, fmt.Sprint("app-", min(n, 12)-1)) {
			t.Errorf("headlines of %d events: %s", n, got.JSON)
		}

		b.Form = tracker.Counts
		got = compose(b)
		if len(got.Text) > 140 || !got.Urgent || strings.Contains(string(got.JSON), "app-") || !strings.Contains(got.Text, fmt.Sprint(n)) {
			t.Errorf("counts of %d events: %s", n, got.JSON)
		}
	}
}

func TestEndsDisplaceNoProblem(t *testing.T) {
	events := outage(30)
	for i := range 29 {
		events[i].State = tracker.Resolved
	}

	got := compose(tracker.Batch{Events: events})
	if want := "Problem: service default/app-29"; !got.Urgent || !strings.Contains(got.Title, want) || !strings.HasPrefix(got.Text, want) {
		t.Errorf("%t %s\n%s", got.Urgent, got.Title, got.Text)
	}
}

func TestTitleEndsWithAWord(t *testing.T) {
	for n := range 30 {
		title := compose(tracker.Batch{Cluster: strings.Repeat("c", n), Events: outage(1)}).Title
		if !slices.Contains([]string{"connections…", "are…", "refused;…"}, title[strings.LastIndex(title, " ")+1:]) {
			t.Error(title)
		}
	}
}

func TestHeartbeatArrivesInEveryMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 240*time.Second)
		defer cancel()

		start := time.Now()
		calls := 0
		var arrivals []float64
		ping := func(ctx context.Context) error {
			switch calls++; calls {
			case 2, 3:
				return errors.New("connection refused")
			case 6:
				<-ctx.Done()
				return ctx.Err()
			}

			arrivals = append(arrivals, time.Since(start).Seconds())
			wake.Wait(ctx, time.After(3*time.Second)) // a slow answer
			return nil
		}

		heartbeat{log: slog.New(slog.DiscardHandler), ping: ping, obstacle: func() error { return nil }}.run(ctx)
		if want := []float64{0, 54, 100, 158, 200}; !slices.Equal(arrivals, want) {
			t.Errorf("heartbeats after %v seconds, want %v", arrivals, want)
		}
	})
}

package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

func TestCompatibleHistories(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	fixture := &historyFile{path: "testdata/routes-1.json", log: log}
	copied := &historyFile{path: filepath.Join(t.TempDir(), "routes/pod.json"), log: log}
	copied.save(fixture.load())

	want, err := os.ReadFile(fixture.path)
	must(t, err)
	got, err := os.ReadFile(copied.path)
	must(t, err)
	equal(t, "the file", string(got)+"\n", string(want))

	must(t, os.WriteFile(copied.path, got[:20], 0o600))
	equal(t, "routes of a damaged file", len(copied.load()), 0)
}

func TestRestartKeepsOutage(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newHost(t)
	hasOutage := func() bool {
		return len(h.report.Routes) == 1 && h.report.Routes[0].Outage.Cause == ingress.HandshakeFailed
	}

	h.setTable("poplin", "/", func(table *ingress.Table) { table.Routes[0].Protocol = schema.BackendHTTPS })
	h.startDaemon()
	p := h.startProgram()
	h.awaitReport("/")

	equal(t, "response", get("http://127.0.0.1/"), "502 Bad Gateway")
	h.await("the outage", hasOutage)

	p.stop()
	h.startProgram()
	h.await("the outage in a report of the next process", func() bool { return hasOutage() && h.report.Routes[0].Requests == 0 })
}

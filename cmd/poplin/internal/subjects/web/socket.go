package web

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/wake"
)

// handler has all that a proxy can ask of the daemon.
func (p *Proxies) handler() http.Handler {
	mux := http.NewServeMux()

	mux.HandleFunc("GET /v1/proxies/{pod}/table", func(w http.ResponseWriter, r *http.Request) {
		if table := p.nextTable(r.Context(), r.PathValue("pod"), r.URL.Query().Get("after")); table != nil {
			_ = json.NewEncoder(w).Encode(table) // fails only if the proxy has disconnected
		}
	})

	mux.HandleFunc("PUT /v1/proxies/{pod}/report", func(w http.ResponseWriter, r *http.Request) {
		pod := r.PathValue("pod")
		local, found := p.snapshot()[pod]
		if !found {
			return
		}

		// One report at a time, so that many connections do not multiply the memory.
		p.reading.Lock()
		defer p.reading.Unlock()
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(ingress.ReportInterval)) // fails only on a closed connection

		report, err := readReport(r.Body, local.table)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		p.receive(pod, report)
	})

	return mux
}

// nextTable waits until the table of a pod has another version, and returns it. It returns nil if ctx ends first.
// A pod that is no proxy has a table without routes.
func (p *Proxies) nextTable(ctx context.Context, pod, version string) *ingress.Table {
	for {
		table := withVersion(&ingress.Table{})

		p.mu.Lock()
		isKnown, changed := p.local != nil, p.changed
		if local := p.local[pod]; local != nil {
			table = local.table
		}
		p.mu.Unlock()

		if isKnown && table.Version != version {
			return table
		}

		if !wake.Wait(ctx, changed) {
			return nil
		}
	}
}

// receive keeps the report of a proxy. It requests a round if the node has to publish another key.
func (p *Proxies) receive(pod string, report ingress.Report) {
	p.mu.Lock()
	defer p.mu.Unlock()

	local := p.local[pod]
	if local == nil {
		return
	}

	// A proxy that keeps changing its key gets one round in each keyInterval.
	if isNews := !local.isRunning() || local.report.Fingerprint != report.Fingerprint; isNews && time.Now().After(local.nextRound) {
		delay := max(time.Until(local.nextRound.Add(keyInterval)), 0)
		local.nextRound = time.Now().Add(delay)
		time.AfterFunc(delay, p.o.Kick)
	}
	local.report, local.heard = report, time.Now()

	if local.expiry != nil {
		local.expiry.Stop()
	}
	local.expiry = time.AfterFunc(silence+time.Second, p.o.Kick)
}

const keyInterval = time.Second

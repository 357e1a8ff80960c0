package proxies

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/overlay/record"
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
		var report ingress.Report
		if err := json.NewDecoder(r.Body).Decode(&report); err != nil || len(report.Fingerprint) > record.MaxProxyKey {
			http.Error(w, "invalid report", http.StatusBadRequest)
			return
		}
		p.receive(r.PathValue("pod"), report)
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

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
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

	if !local.isRunning() || local.report.Fingerprint != report.Fingerprint {
		p.o.Kick()
	}
	local.report, local.heard = withinTable(report, local.table), time.Now()

	if local.expiry != nil {
		local.expiry.Stop()
	}
	local.expiry = time.AfterFunc(silence+time.Second, p.o.Kick)
}

// maxText limits the texts of a report, in bytes.
const maxText = 1000

// withinTable removes from a report what the table does not name, or what is there twice. A proxy faces the internet, so
// it must not be able to invent problems or series of metrics.
func withinTable(r ingress.Report, t *ingress.Table) ingress.Report {
	names := map[string]bool{}
	for _, c := range t.Certificates {
		names[c.Name] = true
	}
	documents := map[string]bool{"": true}
	for _, route := range t.Routes {
		documents[route.Document] = true
	}

	take := func(set map[string]bool, key string) bool {
		defer delete(set, key)
		return set[key]
	}
	r.Certificates = slices.DeleteFunc(r.Certificates, func(c ingress.CertificateState) bool { return !take(names, c.Name) })
	r.Traffic = slices.DeleteFunc(r.Traffic, func(t ingress.Traffic) bool { return !take(documents, t.Document) })

	cut := func(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxText)], "") }
	for i := range r.Certificates {
		c := &r.Certificates[i]
		c.Origin, c.Issuer = ingress.Origin(cut(string(c.Origin))), cut(c.Issuer)
		c.Failure, c.Remedy = cut(c.Failure), cut(c.Remedy)
	}
	return r
}

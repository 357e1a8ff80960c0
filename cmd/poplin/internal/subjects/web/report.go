package web

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/text"
)

// maxText limits the texts of a report, in bytes.
const maxText = 1000

// readReport decodes a report without what the table does not name, and without what is there twice. A proxy faces the
// internet, so it must not be able to invent problems or series of metrics, or to fill the daemon's memory.
func readReport(body io.Reader, t *ingress.Table) (ingress.Report, error) {
	var raw struct {
		ingress.Report
		Certificates json.RawMessage `json:"certificates"`
		Traffic      json.RawMessage `json:"traffic"`
		Routes       json.RawMessage `json:"routes"`
		Closures     json.RawMessage `json:"closures"`
	}
	if err := json.NewDecoder(body).Decode(&raw); err != nil {
		return ingress.Report{}, err
	}
	if len(raw.Fingerprint) > record.MaxProxyKey {
		return ingress.Report{}, errors.New("the fingerprint is too long")
	}

	names := map[string]bool{}
	for _, c := range t.Certificates {
		names[c.Name] = true
	}
	documents := map[string]bool{"": true}
	for _, route := range t.Routes {
		documents[route.Document] = true
	}

	certificates, certificatesErr := readKnown(raw.Certificates, names, func(c ingress.CertificateState) string { return c.Name })
	traffic, trafficErr := readKnown(raw.Traffic, documents, func(t ingress.Traffic) string { return t.Document })

	for i := range certificates {
		c := &certificates[i]
		c.Origin, c.Issuer = ingress.Origin(cut(string(c.Origin))), cut(c.Issuer)
		c.Failure, c.Remedy = cut(c.Failure), cut(c.Remedy)
		c.CoveredBy = cut(c.CoveredBy)
	}

	routes, routesErr := readRoutes(raw.Routes, t)
	closures, closuresErr := readClosures(raw.Closures, t)
	report := ingress.Report{
		Version: cut(raw.Version), Fingerprint: raw.Fingerprint, Certificates: certificates, Traffic: traffic,
		Routes: routes, HasRoutes: raw.HasRoutes, PeerFailure: cut(raw.PeerFailure), Closures: closures,
	}
	return report, errors.Join(certificatesErr, trafficErr, routesErr, closuresErr)
}

func routeKeys(t *ingress.Table) map[ingress.RouteKey]bool {
	known := map[ingress.RouteKey]bool{}
	for _, route := range t.Routes {
		known[route.Key()] = true
	}
	return known
}

func readClosures(array json.RawMessage, t *ingress.Table) ([]ingress.Closure, error) {
	closures, err := readKnown(array, routeKeys(t), func(c ingress.Closure) ingress.RouteKey { return c.RouteKey })
	for i := range closures {
		closures[i].Reason = cut(closures[i].Reason)
		closures[i].Remedy = cut(closures[i].Remedy)
	}
	return closures, err
}

func readRoutes(array json.RawMessage, t *ingress.Table) ([]ingress.RouteState, error) {
	routes, err := readKnown(array, routeKeys(t), func(s ingress.RouteState) ingress.RouteKey { return s.RouteKey })
	for i := range routes {
		s := &routes[i]
		s.LastErrorTime = notInFuture(s.LastErrorTime)

		for _, f := range []*ingress.Fault{&s.LastError, &s.Outage, &s.LoginOutage} {
			f.Cause = ingress.Cause(cut(string(f.Cause)))
			f.Endpoint = netip.AddrPortFrom(f.Endpoint.Addr().WithZone(""), f.Endpoint.Port()) // a zone is any text
		}
	}
	return routes, err
}

// notInFuture returns a reported time in UTC, or the current one if that is earlier.
func notInFuture(t time.Time) time.Time {
	if now := time.Now(); t.After(now) {
		return now.UTC()
	}
	return t.UTC()
}

// readKnown decodes a JSON array one element at a time. It keeps those whose keys are known, and removes their keys.
func readKnown[K comparable, T any](array json.RawMessage, known map[K]bool, keyOf func(T) K) ([]T, error) {
	if len(array) == 0 {
		return nil, nil
	}

	decoder := json.NewDecoder(bytes.NewReader(array))
	if first, err := decoder.Token(); err != nil || first != json.Delim('[') {
		return nil, errors.New("an array is expected")
	}

	var out []T
	for decoder.More() {
		var element T
		if err := decoder.Decode(&element); err != nil {
			return nil, err
		}

		if key := keyOf(element); known[key] {
			delete(known, key)
			out = append(out, element)
		}
	}
	return out, nil
}

// cut returns a copy of the start of a text, which keeps none of the rest in memory.
func cut(s string) string {
	return strings.Clone(text.Truncate(s, maxText))
}

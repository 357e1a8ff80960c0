package ui

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	firewall "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	"github.com/poplin-net/poplin/schema"
)

// Daemon is all that the page can ask of the daemon. Only ExplainPacket waits for the end of a
// round, so the page calls it only when somebody asks. Policies and Ports ask all nodes, so the page calls them less often.
type Daemon interface {
	BriefStatus(ctx context.Context) (api.Status, error)
	Alerts(ctx context.Context) (api.Alerts, error)
	Pods(ctx context.Context, q api.ListQuery) (api.Pods, error)
	Services(ctx context.Context, q api.ListQuery) (api.Services, error)
	BriefExplainService(ctx context.Context, namespace, name string) (api.ServiceExplanation, error)
	History(ctx context.Context) (api.History, error)
	Policies(ctx context.Context) (api.Policies, error)
	Routes(ctx context.Context) (api.Routes, error)
	Projects(ctx context.Context) (api.Projects, error)
	ExplainPacket(ctx context.Context, q api.PacketQuery) (api.PacketExplanation, error)
	Ports(ctx context.Context) (firewall.Ports, error)
}

// client is the Daemon behind a socket. It adds the reports of subjects, which package api does not know.
type client struct{ *api.Client }

func (c client) Ports(ctx context.Context) (firewall.Ports, error) {
	return api.ReadReport[firewall.Ports](ctx, c.Client, firewall.ReportName)
}

const (
	// maxRows limits the lists of one answer.
	maxRows = 100
	// pollTimeout is how long the daemon may be silent until the page says that it is away.
	pollTimeout = 4 * time.Second
	// traceTimeout is longer, because a trace waits for the end of a round.
	traceTimeout = 30 * time.Second
)

// answer is the body of every answer below /api. Its status is 200 even with an Error: for the
// page, a daemon that is away or a mistyped name is ordinary, and not an error for the console.
type answer[T any] struct {
	Value *T     `json:"value,omitempty"`
	Error string `json:"error,omitempty"`
	// Away says that the daemon did not answer at all.
	Away bool `json:"away,omitempty"`
}

// queue lets one request at a time reach the daemon, however many pages are open.
type queue struct {
	turn    *semaphore.Weighted
	timeout time.Duration
}

func handleAPI(mux *http.ServeMux, d Daemon) {
	polls := queue{semaphore.NewWeighted(1), pollTimeout}
	traces := queue{semaphore.NewWeighted(1), traceTimeout}
	surveys := queue{semaphore.NewWeighted(1), traceTimeout} // they wait for other nodes

	mux.Handle("GET /api/overview", route(polls, func(ctx context.Context, _ url.Values) (Overview, error) { return readOverview(ctx, d) }))
	mux.Handle("GET /api/sites", route(surveys, func(ctx context.Context, _ url.Values) (Sites, error) { return readSites(ctx, d) }))
	mux.Handle("GET /api/pods", route(polls, list(d.Pods)))
	mux.Handle("GET /api/services", route(polls, list(d.Services)))
	mux.Handle("GET /api/history", route(polls, func(ctx context.Context, _ url.Values) (api.History, error) { return d.History(ctx) }))
	mux.Handle("GET /api/policies", route(surveys, func(ctx context.Context, _ url.Values) (api.Policies, error) { return d.Policies(ctx) }))
	mux.Handle("GET /api/projects", route(surveys, func(ctx context.Context, _ url.Values) (ProjectList, error) {
		return readProjects(ctx, d)
	}))
	mux.Handle("GET /api/ports", route(surveys, func(ctx context.Context, _ url.Values) (firewall.Ports, error) { return d.Ports(ctx) }))
	mux.Handle("GET /api/routes", route(polls, func(ctx context.Context, _ url.Values) (RouteList, error) { return readRoutes(ctx, d) }))

	mux.Handle("GET /api/service", route(polls, func(ctx context.Context, query url.Values) (api.ServiceExplanation, error) {
		name, err := schema.ParseName(query.Get("name"))
		if err != nil || strings.Trim(name.Namespace, ".") == "" || strings.Trim(name.Name, ".") == "" { // dots would change the route
			return api.ServiceExplanation{}, fmt.Errorf("%q is not the name of a service", query.Get("name"))
		}
		return d.BriefExplainService(ctx, name.Namespace, name.Name)
	}))

	mux.Handle("GET /api/packet", route(traces, func(ctx context.Context, query url.Values) (api.PacketExplanation, error) {
		q, err := api.ParsePacketQuery(strings.TrimSpace(query.Get("from")), strings.TrimSpace(query.Get("to")))
		if err != nil {
			return api.PacketExplanation{}, err
		}

		trace, err := d.ExplainPacket(ctx, q)
		if errors.Is(err, context.DeadlineExceeded) {
			err = errors.New("the daemon is busy; try again later") // unlike a daemon that is away, the page does not retry this
		}
		return trace, err
	}))
}

// list reads at most maxRows of a list.
func list[T any](read func(context.Context, api.ListQuery) (T, error)) func(context.Context, url.Values) (T, error) {
	return func(ctx context.Context, query url.Values) (none T, _ error) {
		q, err := api.ParseListQuery(query)
		if err != nil {
			return none, err
		}

		if q.Limit == 0 || q.Limit > maxRows {
			q.Limit = maxRows
		}
		return read(ctx, q)
	}
}

func route[T any](q queue, read func(context.Context, url.Values) (T, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), q.timeout)
		defer cancel()

		var value T
		err := q.turn.Acquire(ctx, 1)
		if err == nil {
			value, err = read(ctx, r.URL.Query())
			q.turn.Release(1)
		}

		var a answer[T]
		switch {
		case err == nil:
			a.Value = &value
		case errors.Is(err, context.DeadlineExceeded):
			a.Error, a.Away = fmt.Sprintf("the daemon has not answered within %s", q.timeout), true
		default:
			_, isBroken := errors.AsType[*url.Error](err) // such as a connection that a stopping daemon has closed
			a.Error, a.Away = err.Error(), isBroken || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, api.ErrUnreachable)
		}

		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(a) // fails if the browser has gone
	})
}

package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/schema"
)

// SocketName is the name of the socket in the run directory.
const SocketName = "poplin.sock"

// maxRequest is the maximum size of a request, such as a tree of documents.
const maxRequest = 128 << 20

// Backend handles API requests.
type Backend interface {
	Status() Status
	// Metrics returns the handler of scrapes by Prometheus.
	Metrics() http.Handler
	// AddCounters adds the services' frontends and their counters to a status.
	AddCounters(ctx context.Context, s *Status) error
	// Plan returns what would change with the documents of tree or, if that is
	// nil, with those in the daemon's directory.
	Plan(ctx context.Context, tree *Tree) (Plan, error)
	State(ctx context.Context) (State, error)
	// ExplainService explains the frontends and endpoints of a service. The
	// error is an *UnknownError if the service does not exist.
	ExplainService(ctx context.Context, namespace, name string) (ServiceExplanation, error)
	// ExplainPacket traces a packet through the node. The error is an
	// *UnknownError if the sender or the name of the destination is unknown.
	ExplainPacket(ctx context.Context, q PacketQuery) (PacketExplanation, error)
	// Environment returns the service environment variables of a namespace.
	Environment(namespace string) (Environment, error)
	Reload(ctx context.Context) error
	Ack(revision string) error
	Release(what string) error
	// Rekey replaces the node's WireGuard key. With node keys it only creates Status.NextKey.
	Rekey() error
	// AttachContainer connects a container, and returns when its network is there.
	AttachContainer(ctx context.Context, c Container) (ContainerNetwork, error)
	// DetachContainer removes the network of a container. An unknown one is no error.
	DetachContainer(id string) error
	// LabelContainer adds labels to those with which a container was attached.
	LabelContainer(id string, labels map[string]string) error
	// Containers returns the containers of an engine that AttachContainer has connected.
	// It fails if AttachContainer would.
	Containers(engine string) ([]Container, error)
	// ContainerNetwork returns the network of a container. The error is an
	// *UnknownError if the container is unknown.
	ContainerNetwork(id string) (ContainerNetwork, error)
}

// Discoverer is a Backend that lists targets for Prometheus.
type Discoverer interface {
	// Discovery returns the handler of /discovery/pods and /discovery/nodes.
	Discovery() http.Handler
}

// Tree is a tree of documents that a client sends.
type Tree struct {
	Revision string        `json:"revision"`
	Digest   string        `json:"digest"` // source.Tree's
	Files    []schema.File `json:"files"`
}

// InvalidError reports invalid documents.
type InvalidError struct {
	Diagnostics []schema.Diagnostic `json:"diagnostics"`
}

func (e *InvalidError) Error() string {
	return strings.TrimSuffix("invalid documents: "+revision.FirstError(e.Diagnostics), ": ")
}

// UnknownError reports that an object does not exist. Message may suggest
// others.
type UnknownError struct{ Message string }

func (e *UnknownError) Error() string { return e.Message }

// Listen listens on the socket in dir, which it creates if necessary. Only the
// owner and, if gid is not negative, that group can connect.
func Listen(dir string, gid int) (net.Listener, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, SocketName)
	conn, err := net.Dial("unix", path)
	if err == nil {
		conn.Close()
	}
	if err == nil || isBacklogFull(err) {
		return nil, fmt.Errorf("%s: another daemon is using this socket", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o660); err != nil {
		l.Close()
		return nil, err
	}
	if gid >= 0 {
		// Best effort: this fails in a user namespace that maps only one group.
		_ = os.Chown(path, -1, gid)
	}
	return l, nil
}

// Serve answers requests until ctx ends.
func Serve(ctx context.Context, l net.Listener, b Backend) error {
	server := &http.Server{
		Handler: handler(b), ReadHeaderTimeout: 5 * time.Second, MaxHeaderBytes: 16 << 10,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connection{}, c) },
	}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// connection is the key of a request's connection in its context.
type connection struct{}

// fromRoot lets only root send a request. The daemon enters the network namespaces of
// containers, so other members of the socket's group must not choose them.
func fromRoot(answer func(r *http.Request) (any, error)) func(r *http.Request) (any, error) {
	return onlyRootCan("connect containers", answer)
}

// onlyRootCan refuses the requests of other users, with the action in its message.
func onlyRootCan(action string, answer func(r *http.Request) (any, error)) func(r *http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		if c, ok := r.Context().Value(connection{}).(syscall.Conn); ok {
			if raw, err := c.SyscallConn(); err == nil {
				var isRoot bool
				_ = raw.Control(func(fd uintptr) { isRoot = isPeerRoot(int(fd)) })
				if isRoot {
					return answer(r)
				}
			}
		}
		return nil, errors.New("only root can " + action)
	}
}

func handler(b Backend) http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, answer func(r *http.Request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			var value any
			err := panics.Catch(func() (err error) {
				value, err = answer(r)
				return err
			})
			if value == nil {
				value = struct{}{}
			}
			reply(w, value, err)
		})
	}
	mux.Handle("GET /metrics", b.Metrics())
	handle("GET /v1/status", func(r *http.Request) (any, error) {
		if o, ok := b.(Observer); ok && r.URL.Query().Has("brief") {
			return o.BriefStatus(), nil
		}

		status := b.Status()
		if r.URL.Query().Has("counters") {
			return &status, b.AddCounters(r.Context(), &status)
		}
		return status, nil
	})
	handle("POST /v1/plan", func(r *http.Request) (any, error) {
		var tree *Tree
		if r.ContentLength != 0 {
			if err := json.NewDecoder(r.Body).Decode(&tree); err != nil {
				return nil, fmt.Errorf("request: %w", err)
			}
		}
		return b.Plan(r.Context(), tree)
	})
	handle("GET /v1/state", func(r *http.Request) (any, error) { return b.State(r.Context()) })
	handle("GET /v1/explain/service/{namespace}/{name}", func(r *http.Request) (any, error) {
		if o, ok := b.(Observer); ok && r.URL.Query().Has("brief") {
			return o.BriefExplainService(r.Context(), r.PathValue("namespace"), r.PathValue("name"))
		}
		return b.ExplainService(r.Context(), r.PathValue("namespace"), r.PathValue("name"))
	})
	handle("GET /v1/explain/packet", func(r *http.Request) (any, error) {
		q, err := ParsePacketQuery(r.URL.Query().Get("from"), r.URL.Query().Get("to"))
		if err != nil {
			return nil, err
		}
		return b.ExplainPacket(r.Context(), q)
	})
	handle("GET /v1/environment/{namespace}", func(r *http.Request) (any, error) { return b.Environment(r.PathValue("namespace")) })
	handleReports(b, handle)
	handle("POST /v1/reload", func(r *http.Request) (any, error) { return nil, b.Reload(r.Context()) })
	handle("POST /v1/rekey", func(*http.Request) (any, error) { return nil, b.Rekey() })
	handle("POST /v1/ack", func(r *http.Request) (any, error) { return nil, b.Ack(r.URL.Query().Get("revision")) })
	handle("POST /v1/release", func(r *http.Request) (any, error) { return nil, b.Release(r.URL.Query().Get("what")) })
	handleLeave(b, handle)
	if d, ok := b.(Discoverer); ok {
		discovery := d.Discovery()
		mux.Handle("GET /discovery/pods", discovery)
		mux.Handle("GET /discovery/nodes", discovery)
	}
	handleContainers(b, handle)
	handleRetry(b, handle)
	if o, ok := b.(Observer); ok {
		handleLists(o, handle)
	}
	return http.MaxBytesHandler(mux, maxRequest)
}

// handleReports adds the reports that a backend may have.
func handleReports(b Backend, handle func(pattern string, answer func(r *http.Request) (any, error))) {
	if all, ok := b.(Reporter); ok {
		handle("GET /v1/reports/{name}", func(r *http.Request) (any, error) { return all.Report(r.Context(), r.PathValue("name")) })
	}
	if h, ok := b.(Historian); ok {
		handle("GET /v1/history", func(*http.Request) (any, error) { return h.History(), nil })
	}
	if p, ok := b.(PolicyReporter); ok {
		handle("GET /v1/policies", func(r *http.Request) (any, error) { return p.Policies(r.Context()) })
	}
	if routes, ok := b.(RouteReporter); ok {
		handle("GET /v1/routes", func(r *http.Request) (any, error) { return routes.Routes(r.Context()) })
	}
	if p, ok := b.(ProjectReporter); ok {
		handle("GET /v1/projects", func(r *http.Request) (any, error) { return p.Projects(r.Context()) })
	}
	if a, ok := b.(AlertReporter); ok {
		handle("GET /v1/alerts", func(r *http.Request) (any, error) { return a.Alerts(r.Context()) })
	}
}

// handleLists adds the lists of the whole cluster.
func handleLists(o Observer, handle func(pattern string, answer func(r *http.Request) (any, error))) {
	handle("GET /v1/pods", func(r *http.Request) (any, error) {
		q, err := ParseListQuery(r.URL.Query())
		if err != nil {
			return nil, err
		}
		return o.Pods(q)
	})
	handle("GET /v1/services", func(r *http.Request) (any, error) {
		q, err := ParseListQuery(r.URL.Query())
		if err != nil {
			return nil, err
		}
		return o.Services(r.Context(), q)
	})
}

// handleContainers adds the routes that plugins use.
func handleContainers(b Backend, handle func(pattern string, answer func(r *http.Request) (any, error))) {
	handle("POST /v1/containers", fromRoot(func(r *http.Request) (any, error) {
		var c Container
		if err := json.NewDecoder(r.Body).Decode(&c); err != nil {
			return nil, fmt.Errorf("request: %w", err)
		}
		return b.AttachContainer(r.Context(), c)
	}))
	handle("PUT /v1/containers/{id}/labels", fromRoot(func(r *http.Request) (any, error) {
		var labels map[string]string
		if err := json.NewDecoder(r.Body).Decode(&labels); err != nil {
			return nil, fmt.Errorf("request: %w", err)
		}
		return nil, b.LabelContainer(r.PathValue("id"), labels)
	}))
	if f, ok := b.(LabelFailures); ok {
		handle("PUT /v1/containers/{id}/labels/failure", fromRoot(func(r *http.Request) (any, error) {
			f.LabelsFailed(r.PathValue("id"), r.URL.Query().Get("cause"))
			return nil, nil
		}))
	}
	handle("GET /v1/containers", func(r *http.Request) (any, error) { return b.Containers(r.URL.Query().Get("engine")) })
	handle("GET /v1/containers/{id}", func(r *http.Request) (any, error) { return b.ContainerNetwork(r.PathValue("id")) })
	handle("DELETE /v1/containers/{id}", fromRoot(func(r *http.Request) (any, error) { return nil, b.DetachContainer(r.PathValue("id")) }))
}

// failure is the body of an error response.
type failure struct {
	Error       string              `json:"error"`
	Diagnostics []schema.Diagnostic `json:"diagnostics,omitempty"`
}

func reply(w http.ResponseWriter, value any, err error) {
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		f := failure{Error: err.Error()}
		code := http.StatusInternalServerError
		if invalid, ok := errors.AsType[*InvalidError](err); ok {
			code, f.Diagnostics = http.StatusUnprocessableEntity, invalid.Diagnostics
		}
		if errors.As(err, new(*UnknownError)) {
			code = http.StatusNotFound
		}
		if errors.As(err, new(*QueryError)) {
			code = http.StatusBadRequest
		}
		w.WriteHeader(code)
		value = f
	}
	// Ignore the error: the client has disconnected.
	_ = json.NewEncoder(w).Encode(value)
}

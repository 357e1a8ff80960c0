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
	"github.com/poplin-net/poplin/schema"
)

// SocketName is the name of the socket in the run directory.
const SocketName = "poplin.sock"

// maxRequest is the maximum size of a request, such as a tree of documents.
const maxRequest = 128 << 20

// Tree is a tree of documents that a client sends.
type Tree struct {
	Revision string        `json:"revision"`
	Digest   string        `json:"digest"` // source.Tree's
	Files    []schema.File `json:"files"`
}

// InvalidError reports invalid documents.
type InvalidError struct {
	Diagnostics schema.Diagnostics `json:"diagnostics"`
}

func (e *InvalidError) Error() string {
	return strings.TrimSuffix("invalid documents: "+e.Diagnostics.FirstError(), ": ")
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
		if r.URL.Query().Has("brief") {
			return b.BriefStatus(), nil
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
		if r.URL.Query().Has("brief") {
			return b.BriefExplainService(r.Context(), r.PathValue("namespace"), r.PathValue("name"))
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

	discovery := b.Discovery()
	mux.Handle("GET /discovery/pods", discovery)
	mux.Handle("GET /discovery/nodes", discovery)

	handleReports(b, handle)
	handleLists(b, handle)
	handleControl(b, handle)
	handleContainers(b, handle)
	return http.MaxBytesHandler(mux, maxRequest)
}

// addRoute adds a route whose answer is encoded as JSON.
type addRoute func(pattern string, answer func(r *http.Request) (any, error))

// handleReports adds the reports of the daemon's parts.
func handleReports(b Backend, handle addRoute) {
	handle("GET /v1/history", func(*http.Request) (any, error) { return b.History(), nil })
	handle("GET /v1/reports/{name}", func(r *http.Request) (any, error) { return b.Report(r.Context(), r.PathValue("name")) })

	// The manual also shows these reports under a shorter route.
	handle("GET /v1/policies", func(r *http.Request) (any, error) { return b.Report(r.Context(), "policies") })
	handle("GET /v1/routes", func(r *http.Request) (any, error) { return b.Report(r.Context(), "routes") })
	handle("GET /v1/projects", func(r *http.Request) (any, error) { return b.Report(r.Context(), "projects") })
	handle("GET /v1/alerts", func(r *http.Request) (any, error) { return b.Report(r.Context(), "alerts") })
}

// handleControl adds the requests that change the daemon.
func handleControl(b Backend, handle addRoute) {
	handle("POST /v1/reload", func(r *http.Request) (any, error) { return nil, b.Reload(r.Context()) })
	handle("POST /v1/rekey", func(*http.Request) (any, error) { return nil, b.Rekey() })
	handle("POST /v1/ack", func(r *http.Request) (any, error) { return nil, b.Ack(r.URL.Query().Get("revision")) })
	handle("POST /v1/release", func(r *http.Request) (any, error) { return nil, b.Release(r.URL.Query().Get("what")) })
	handle("POST /v1/leave", func(r *http.Request) (any, error) { return nil, b.SetLeaving(r.Context(), true) })
	handle("DELETE /v1/leave", func(r *http.Request) (any, error) { return nil, b.SetLeaving(r.Context(), false) })
	handle("POST /v1/actions/{name}", func(r *http.Request) (any, error) {
		return b.Act(r.Context(), r.PathValue("name"), r.URL.Query().Get("argument"))
	})

	// Each attempt may count against a limit of the authority.
	handle("POST /v1/certificates/retry", onlyRootCan("retry certificates", func(r *http.Request) (any, error) {
		return nil, b.RetryCertificates(r.Context(), r.URL.Query()["name"])
	}))
}

// handleLists adds the lists of the whole cluster.
func handleLists(b Backend, handle addRoute) {
	handle("GET /v1/pods", func(r *http.Request) (any, error) {
		q, err := ParseListQuery(r.URL.Query())
		if err != nil {
			return nil, err
		}
		return b.Pods(q)
	})
	handle("GET /v1/services", func(r *http.Request) (any, error) {
		q, err := ParseListQuery(r.URL.Query())
		if err != nil {
			return nil, err
		}
		return b.Services(r.Context(), q)
	})
}

// handleContainers adds the routes that plugins use.
func handleContainers(b Backend, handle addRoute) {
	handle("POST /v1/containers", fromRoot(func(r *http.Request) (any, error) {
		var c Attachment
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
	handle("PUT /v1/containers/{id}/labels/failure", fromRoot(func(r *http.Request) (any, error) {
		b.LabelsFailed(r.PathValue("id"), r.URL.Query().Get("cause"))
		return nil, nil
	}))
	handle("GET /v1/containers", func(r *http.Request) (any, error) { return b.Containers(r.URL.Query().Get("engine")) })
	handle("GET /v1/containers/{id}", func(r *http.Request) (any, error) { return b.ContainerNetwork(r.PathValue("id")) })
	handle("DELETE /v1/containers/{id}", fromRoot(func(r *http.Request) (any, error) { return nil, b.DetachContainer(r.PathValue("id")) }))
}

// failure is the body of an error response.
type failure struct {
	Error       string             `json:"error"`
	Diagnostics schema.Diagnostics `json:"diagnostics,omitempty"`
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

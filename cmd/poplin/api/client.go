package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"syscall"
)

// ErrUnreachable means that no daemon answers on the socket.
var ErrUnreachable = errors.New("the daemon is not reachable")

// Client is a client of the daemon's API. If the context of a call has no deadline, the call
// ends with ErrNoAnswer about 15 seconds after the daemon has stopped answering.
type Client struct{ http http.Client }

// NewClient returns a client for the socket in runDir. It connects on first use.
func NewClient(runDir string) *Client {
	path := filepath.Join(runDir, SocketName)
	return NewClientOver(func(ctx context.Context) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", path)
	})
}

// NewClientOver returns a client that connects with dial. Errors of dial are
// reported as ErrUnreachable.
func NewClientOver(dial func(context.Context) (net.Conn, error)) *Client {
	connect := func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := dial(ctx)
		if err != nil && !errors.As(err, new(*net.OpError)) {
			err = &net.OpError{Op: "dial", Net: "unix", Err: err}
		}
		return conn, err
	}
	return &Client{http.Client{Transport: &http.Transport{DialContext: connect}}}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Status returns the node's status.
func (c *Client) Status(ctx context.Context) (Status, error) {
	return get[Status](ctx, c, "/v1/status")
}

// StatusCounted returns the status with the frontends of services and their
// counters. Reading them is slow if there are many services.
func (c *Client) StatusCounted(ctx context.Context) (Status, error) {
	return getSlow[Status](ctx, c, "/v1/status?counters")
}

// Plan returns what would change on the node with the documents of tree or, if
// that is nil, with those in the daemon's directory.
func (c *Client) Plan(ctx context.Context, tree *Tree) (p Plan, err error) {
	var body any
	if tree != nil {
		body = tree
	}
	err = c.callSlow(ctx, http.MethodPost, "/v1/plan", body, &p)
	return p, err
}

// State decodes the node's state into a pointer. It is the document of `poplin state`, by which another host plans for the node.
func (c *Client) State(ctx context.Context, into any) error {
	return c.callSlow(ctx, http.MethodGet, "/v1/state", nil, into)
}

// ExplainService explains the frontends and endpoints of a service. The error is
// an *UnknownError if the service does not exist.
func (c *Client) ExplainService(ctx context.Context, namespace, name string) (ServiceExplanation, error) {
	return getSlow[ServiceExplanation](ctx, c, "/v1/explain/service/"+url.PathEscape(namespace)+"/"+url.PathEscape(name))
}

// ExplainPacket traces a packet through the node. The error is an *UnknownError
// if the sender or the name of the destination is unknown.
func (c *Client) ExplainPacket(ctx context.Context, q PacketQuery) (PacketExplanation, error) {
	query := url.Values{"from": {q.From}, "to": {q.destination()}}
	return getSlow[PacketExplanation](ctx, c, "/v1/explain/packet?"+query.Encode())
}

// Environment returns the service environment variables of a namespace.
func (c *Client) Environment(ctx context.Context, namespace string) (Environment, error) {
	return get[Environment](ctx, c, "/v1/environment/"+url.PathEscape(namespace))
}

func get[T any](ctx context.Context, c *Client, path string) (answer T, err error) {
	err = c.call(ctx, http.MethodGet, path, nil, &answer)
	return answer, err
}

// Reload makes the daemon read the documents again and start a round. It returns when the daemon has checked them.
func (c *Client) Reload(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/reload", nil, nil)
}

// Rekey replaces the node's WireGuard key. With node keys it only creates Status.NextKey.
func (c *Client) Rekey(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/rekey", nil, nil)
}

// Ack accepts a revision that is held back.
func (c *Client) Ack(ctx context.Context, revision string) error {
	return c.call(ctx, http.MethodPost, "/v1/ack?revision="+url.QueryEscape(revision), nil, nil)
}

// Release releases all claims of a node, or the claim of a subnet.
func (c *Client) Release(ctx context.Context, what string) error {
	return c.call(ctx, http.MethodPost, "/v1/release?what="+url.QueryEscape(what), nil, nil)
}

// SetLeaving announces that the host shuts down, or takes that back.
func (c *Client) SetLeaving(ctx context.Context, leaving bool) error {
	method := http.MethodDelete
	if leaving {
		method = http.MethodPost
	}
	return c.call(ctx, method, "/v1/leave", nil, nil)
}

// RetryCertificates makes the proxies repeat the failed orders of some names, or of all if there are none.
func (c *Client) RetryCertificates(ctx context.Context, names []string) error {
	return c.call(ctx, http.MethodPost, "/v1/certificates/retry?"+url.Values{"name": names}.Encode(), nil, nil)
}

// AttachContainer connects a container, and returns when its network is there.
func (c *Client) AttachContainer(ctx context.Context, a Attachment) (n ContainerNetwork, err error) {
	err = c.callSlow(ctx, http.MethodPost, "/v1/containers", a, &n)
	return n, err
}

// DetachContainer removes the network of a container. An unknown one is no error.
func (c *Client) DetachContainer(ctx context.Context, id string) error {
	return c.call(ctx, http.MethodDelete, "/v1/containers/"+url.PathEscape(id), nil, nil)
}

// LabelContainer adds labels to those with which a container was attached.
func (c *Client) LabelContainer(ctx context.Context, id string, labels map[string]string) error {
	return c.call(ctx, http.MethodPut, "/v1/containers/"+url.PathEscape(id)+"/labels", labels, nil)
}

// LabelsFailed tells the daemon why the engine did not tell the labels of a container.
func (c *Client) LabelsFailed(ctx context.Context, id, cause string) error {
	return c.call(ctx, http.MethodPut, "/v1/containers/"+url.PathEscape(id)+"/labels/failure?cause="+url.QueryEscape(cause), nil, nil)
}

// Containers returns the containers of an engine that AttachContainer has connected. It
// fails if AttachContainer would.
func (c *Client) Containers(ctx context.Context, engine string) ([]Attachment, error) {
	return get[[]Attachment](ctx, c, "/v1/containers?engine="+url.QueryEscape(engine))
}

// ContainerNetwork returns the network of a container. The error is an
// *UnknownError if the container is unknown.
func (c *Client) ContainerNetwork(ctx context.Context, id string) (ContainerNetwork, error) {
	return get[ContainerNetwork](ctx, c, "/v1/containers/"+url.PathEscape(id))
}

// call sends a request and reads the answer, within quickLimit unless ctx has a deadline.
func (c *Client) call(ctx context.Context, method, path string, body, answer any) error {
	ctx, cancel := withLimit(ctx, quickLimit)
	defer cancel()

	err := c.exchange(ctx, method, path, body, answer)
	switch cause := context.Cause(ctx); {
	case err == nil:
		return nil
	case errors.Is(cause, ErrNoAnswer):
		return cause
	case isBacklogFull(err):
		return errBacklogFull
	case cause == nil && (errors.As(err, new(*url.Error)) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)):
		return fmt.Errorf("the daemon has closed the connection before the end of its answer: %w", err)
	}
	return err
}

func (c *Client) exchange(ctx context.Context, method, path string, body, answer any) error {
	var content bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&content).Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://poplin"+path, &content)
	if err != nil {
		return err
	}
	response, err := c.http.Do(request)
	if err != nil {
		if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
			return fmt.Errorf("%w: %w", ErrUnreachable, dial)
		}
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		if answer == nil {
			return nil
		}
		return json.NewDecoder(response.Body).Decode(answer)
	}
	var f failure
	if err := json.NewDecoder(response.Body).Decode(&f); err != nil {
		if response.StatusCode == http.StatusNotFound {
			return fmt.Errorf("the daemon does not know %s, so it is older than this program; restart it with the new version",
				request.URL.Path)
		}
		return fmt.Errorf("the daemon answered %s", response.Status)
	}
	switch response.StatusCode {
	case http.StatusUnprocessableEntity:
		return &InvalidError{f.Diagnostics}
	case http.StatusBadRequest:
		return &QueryError{f.Error}
	case http.StatusNotFound:
		return &UnknownError{f.Error}
	}
	return errors.New(f.Error)
}

// ReadReport returns the report of a part of the daemon.
// A missing report is no *UnknownError, because the program has named it, and not its user.
func ReadReport[Report any](ctx context.Context, c *Client, name string) (Report, error) {
	report, err := get[Report](ctx, c, "/v1/reports/"+url.PathEscape(name))
	if unknown, ok := errors.AsType[*UnknownError](err); ok {
		return report, errors.New(unknown.Message)
	}
	return report, err
}

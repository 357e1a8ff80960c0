package api

import (
	"context"
	"net/http"
)

// Backend answers the requests of the socket.
type Backend interface {
	Status() Status
	// BriefStatus is Status without ServiceList.
	BriefStatus() Status
	// AddCounters adds the services' frontends and their counters to a status.
	AddCounters(ctx context.Context, s *Status) error
	History() History
	// Report returns a part's report by its name, as a value that is encoded as JSON. A new report needs no new type or
	// route in this package. The error is an *UnknownError if there is no report with the name.
	Report(ctx context.Context, name string) (any, error)

	// Pods and Services list those of the whole cluster. They neither wait for a round nor delay one.
	// Pods fails with a *QueryError if the selector is not valid.
	Pods(q ListQuery) (Pods, error)
	Services(ctx context.Context, q ListQuery) (Services, error)

	// Metrics returns the handler of scrapes by Prometheus.
	Metrics() http.Handler
	// Discovery returns the handler of /discovery/pods and /discovery/nodes.
	Discovery() http.Handler

	// Plan returns what would change with the documents of tree or, if that is
	// nil, with those in the daemon's directory.
	Plan(ctx context.Context, tree *Tree) (Plan, error)
	// State returns the document of `poplin state`, as a value that is encoded as JSON. Only a plan reads it.
	State(ctx context.Context) (any, error)
	// ExplainService explains the frontends and endpoints of a service. The
	// error is an *UnknownError if the service does not exist.
	ExplainService(ctx context.Context, namespace, name string) (ServiceExplanation, error)
	// BriefExplainService is ExplainService without Elements. It neither waits for a round nor delays one.
	BriefExplainService(ctx context.Context, namespace, name string) (ServiceExplanation, error)
	// ExplainPacket traces a packet through the node. The error is an
	// *UnknownError if the sender or the name of the destination is unknown.
	ExplainPacket(ctx context.Context, q PacketQuery) (PacketExplanation, error)
	// Environment returns the service environment variables of a namespace.
	Environment(namespace string) (Environment, error)

	// Act calls a part's action by its name. The error is an *UnknownError if there is none with the name.
	Act(ctx context.Context, name, argument string) (Progress, error)
	Reload(ctx context.Context) error
	Ack(revision string) error
	Release(what string) error
	// Rekey replaces the node's WireGuard key. With node keys it only creates Status.NextKey.
	Rekey() error
	// SetLeaving announces that the host shuts down, or takes that back. It returns when the other nodes have had the
	// time to take over.
	SetLeaving(ctx context.Context, leaving bool) error
	// RetryCertificates ends the back-off of some names, or of all if there are none. It does not wait for the orders.
	// The error is an *UnknownError if no class orders one of the names.
	RetryCertificates(ctx context.Context, names []string) error

	// AttachContainer connects a container, and returns when its network is there.
	AttachContainer(ctx context.Context, c Attachment) (ContainerNetwork, error)
	// DetachContainer removes the network of a container. An unknown one is no error.
	DetachContainer(id string) error
	// LabelContainer adds labels to those with which a container was attached.
	LabelContainer(id string, labels map[string]string) error
	// LabelsFailed records why the engine did not tell the labels of a container.
	LabelsFailed(id, cause string)
	// Containers returns the containers of an engine that AttachContainer has connected.
	// It fails if AttachContainer would.
	Containers(engine string) ([]Attachment, error)
	// ContainerNetwork returns the network of a container. The error is an
	// *UnknownError if the container is unknown.
	ContainerNetwork(id string) (ContainerNetwork, error)
}

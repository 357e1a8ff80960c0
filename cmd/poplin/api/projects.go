package api

import (
	"context"
	"net/http"
	"time"

	"github.com/poplin-net/poplin/schema"
)

// Projects are the compose projects of the whole cluster.
type Projects struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Node       string `json:"node"`
	// Revision is the confirmed revision of this node, which selects the hosts.
	Revision string    `json:"revision"`
	Projects []Project `json:"projects"`
}

// Project is a compose project that has a document, or that a host still runs.
type Project struct {
	Name schema.Name `json:"name"`
	// Path is "" if the project has no document.
	Path string `json:"path,omitempty"`
	// ComposeName is its name in Docker. It is "" if no host tells that of a project without a document.
	ComposeName string `json:"composeName,omitempty"`
	// Decrypt is spec.decrypt of its document.
	Decrypt bool          `json:"decrypt,omitempty"`
	Hosts   []ProjectHost `json:"hosts"`
	// Copies has the hosts on which a command has stopped the project, or has imported its data.
	Copies []ProjectCopy `json:"copies,omitempty"`
	// DataLeftOn has the nodes that are no longer selected, and still have data of the project.
	DataLeftOn []string `json:"dataLeftOn,omitempty"`
}

// ProjectHost is the state of a project on one host.
type ProjectHost struct {
	Node string `json:"node"`
	// Selected says that the documents want the project on this host.
	Selected bool         `json:"selected"`
	Drained  bool         `json:"drained,omitempty"`
	State    ProjectState `json:"state"`
	// Commit is the full ID of the commit to which State refers.
	Commit string `json:"commit,omitempty"`
	// WaitsFor says what keeps the host from its next step, such as a build, another host or a container.
	WaitsFor string `json:"waitsFor,omitempty"`
	// Error stays after a failure until the project works again, so it may be that of an earlier commit.
	Error  string `json:"error,omitempty"`
	Remedy string `json:"remedy,omitempty"`
	// Images has the image of each compose service.
	Images map[string]string `json:"images,omitempty"`
	// Ports are those that its containers publish on the host, such as 8080:80/tcp.
	Ports []string `json:"ports,omitempty"`
	// Services are the Services that select one of its pods, also while that is down.
	Services []schema.Name `json:"services,omitempty"`
	// Deployed is when its newest container was created.
	Deployed time.Time `json:"deployed,omitzero"`
	// Kept are the committed files that were changed only on the host.
	Kept []string `json:"kept,omitempty"`
	// Warnings stop nothing, so a project that has some can be ok.
	Warnings []ProjectWarning `json:"warnings,omitempty"`
}

// ProjectCopy is data of a project that no container uses.
type ProjectCopy struct {
	Node string `json:"node"`
	// State is stopped, moving, moved, importing, imported, purging or purged. Later releases may add states.
	State string `json:"state"`
	// Peer is the other host of a move, or the one that has exported the data.
	Peer   string `json:"peer,omitempty"`
	What   string `json:"what"`
	Remedy string `json:"remedy,omitempty"`
}

// ProjectWarning says what may not run as the author of a project means it.
type ProjectWarning struct {
	What   string `json:"what"`
	Remedy string `json:"remedy,omitempty"`
}

// ProjectState is how far a project is on a host. Later releases may add states.
type ProjectState string

// The states.
const (
	ProjectOK         ProjectState = "ok"
	ProjectPending    ProjectState = "pending" // the deployer has not taken a commit with the project yet
	ProjectPreparing  ProjectState = "preparing"
	ProjectWaiting    ProjectState = "waiting"
	ProjectDeploying  ProjectState = "deploying"
	ProjectMoving     ProjectState = "moving" // the host runs the project until a new one has prepared it
	ProjectRemoving   ProjectState = "removing"
	ProjectPaused     ProjectState = "paused"  // for an export
	ProjectStopped    ProjectState = "stopped" // by a command, as for a move
	ProjectRefused    ProjectState = "refused"
	ProjectFailed     ProjectState = "failed"
	ProjectStuck      ProjectState = "stuck" // the deployer takes no commits
	ProjectNoDeployer ProjectState = "no-deployer"
	ProjectUnknown    ProjectState = "unknown" // the node does not answer
)

// ProjectCounts sums up the projects for the status of a node.
type ProjectCounts struct {
	// Total counts the Project documents.
	Total int `json:"total"`
	// Here counts the projects of this node by their states.
	Here map[ProjectState]int `json:"here,omitempty"`
}

// Projects returns the compose projects, for which the daemon asks the other nodes.
func (c *Client) Projects(ctx context.Context) (Projects, error) {
	var projects Projects
	err := c.call(ctx, http.MethodGet, "/v1/projects", nil, &projects)
	return projects, err
}

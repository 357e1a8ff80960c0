// Package docker reads the state of the host's Docker through its API, and changes it with the program docker.
//
// Reading is frequent, and must be cheap. The program has the logins to registries, and compose.
package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/poplin-net/poplin/reconciler/dockerapi"
	"github.com/poplin-net/poplin/schema/healthcheck"
)

const (
	socket  = "/var/run/docker.sock"
	pidFile = "/var/run/docker.pid"
)

// The labels of compose.
const (
	ProjectLabel = "com.docker.compose.project"
	ServiceLabel = "com.docker.compose.service"
	DirLabel     = "com.docker.compose.project.working_dir"
	FilesLabel   = "com.docker.compose.project.config_files"
	VersionLabel = "com.docker.compose.version"
	HookLabel    = "com.docker.compose.hook"
	oneOffLabel  = "com.docker.compose.oneoff"
)

// ImageLabel is on the containers that the deployer has made. It has the image as the compose file names it.
const ImageLabel = "net.poplin.deploy.image"

// Container has the fields of `docker inspect` that the deployer needs.
type Container struct {
	ID           string
	Name         string // with a leading slash
	Image        string // the ID
	Created      time.Time
	RestartCount int
	State        State
	Mounts       []Mount
	Config       struct {
		Image, Hostname, User string
		Env, Cmd              []string
		Labels                map[string]string
	}
	HostConfig struct {
		NetworkMode, IpcMode, PidMode string
		RestartPolicy                 RestartPolicy
		Mounts                        []MountRequest
		LogConfig                     struct{ Type string }
		PortBindings                  map[string][]Binding // as they were requested
	}
	NetworkSettings struct {
		Networks map[string]Endpoint
		Ports    map[string][]Binding // by the container's port, such as 80/tcp
	}
}

// State is the state of a container's process.
type State struct {
	Status     Status
	ExitCode   int
	Pid        int
	OOMKilled  bool
	StartedAt  time.Time
	FinishedAt time.Time // of the last run that has ended
	Error      string    // of the last start
	Health     struct{ Status Health }
}

// Status is a stage in the life of a container.
type Status string

// The stages that the deployer tells apart.
const (
	Created    Status = "created"
	Running    Status = "running"
	Restarting Status = "restarting"
	Paused     Status = "paused"
	Exited     Status = "exited"
)

// Health is the result of a container's health check, or "" if it has none.
type Health string

// The results other than success.
const (
	Starting  Health = "starting"
	Unhealthy Health = "unhealthy"
)

// Mount is a volume or a path of the host in a container.
type Mount struct {
	Type, Name, Source, Destination string
	RW                              bool
}

// MountRequest has what a Mount lacks.
type MountRequest struct {
	Target        string
	VolumeOptions struct{ Subpath string }
}

// RestartPolicy says when Docker starts a container again.
type RestartPolicy struct {
	Name              string
	MaximumRetryCount int
}

// String returns the policy as `docker update` takes it.
func (p RestartPolicy) String() string {
	if p.MaximumRetryCount > 0 {
		return fmt.Sprint(p.Name, ":", p.MaximumRetryCount)
	}
	return cmp.Or(p.Name, "no")
}

// Endpoint is the connection of a container to a network.
type Endpoint struct {
	NetworkID string
	Aliases   []string
}

// Binding is a published port.
type Binding struct{ HostIP, HostPort string }

// Resource is a network or a volume.
type Resource struct {
	ID, Name string
	Labels   map[string]string
	IPAM     struct{ Config []struct{ Subnet string } }

	// These matter only for a volume.
	Driver, Mountpoint string
	Options            map[string]string
}

// Client talks to the Docker of the host. The error for a missing object is fs.ErrNotExist.
type Client struct{ http http.Client }

// NewClient returns a client that connects when it is used.
func NewClient() *Client { return NewClientAt(socket) }

// NewClientAt is NewClient with another socket for the API.
func NewClientAt(path string) *Client {
	return &Client{http.Client{Transport: dockerapi.NewTransport(path), Timeout: 2 * time.Minute}}
}

// Containers returns the containers of a compose project, or all for "". It leaves out those of hooks and `docker compose run`.
func (c *Client) Containers(ctx context.Context, project string) ([]Container, error) {
	all, err := c.AllContainers(ctx, project)
	return slices.DeleteFunc(all, Container.IsOneOff), err
}

// AllContainers is like Containers, but leaves none out.
func (c *Client) AllContainers(ctx context.Context, project string) ([]Container, error) {
	query := url.Values{"all": {"1"}}
	if project != "" {
		query.Set("filters", fmt.Sprintf(`{"label":[%q]}`, ProjectLabel+"="+project))
	}
	listed, err := c.get[[]struct{ ID string }](ctx, "/containers/json", query)
	if err != nil {
		return nil, err
	}

	var out []Container
	for _, entry := range listed {
		container, err := c.Container(ctx, entry.ID)
		switch {
		case err == nil:
			out = append(out, container)
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	return out, nil
}

// Container returns the container with a name or an ID. Its health leaves out the checks that Freeze has prevented.
func (c *Client) Container(ctx context.Context, name string) (Container, error) {
	answer, err := c.get[json.RawMessage](ctx, "/containers/"+name+"/json", nil)
	if err != nil {
		return Container{}, err
	}

	var container Container
	var checks struct {
		State  struct{ Health healthcheck.State }
		Config struct{ Healthcheck healthcheck.Config }
	}
	err = cmp.Or(json.Unmarshal(answer, &container), json.Unmarshal(answer, &checks))

	container.State.Health.Status = Health(checks.State.Health.WithoutPause(checks.Config.Healthcheck))
	return container, err
}

// Image returns the image with a reference or an ID.
func (c *Client) Image(ctx context.Context, name string) (Image, error) {
	return c.get[Image](ctx, "/images/"+name+"/json", nil)
}

// Images returns the IDs and tags of the images whose references match a pattern, or of all for "".
func (c *Client) Images(ctx context.Context, pattern string) ([]Image, error) {
	if pattern == "" {
		return c.get[[]Image](ctx, "/images/json", url.Values{"all": {"1"}})
	}
	return c.get[[]Image](ctx, "/images/json", url.Values{"filters": {fmt.Sprintf(`{"reference":[%q]}`, pattern)}})
}

// Networks returns all networks.
func (c *Client) Networks(ctx context.Context) ([]Resource, error) {
	return c.get[[]Resource](ctx, "/networks", nil)
}

// Volumes returns all volumes.
func (c *Client) Volumes(ctx context.Context) ([]Resource, error) {
	answer, err := c.get[struct{ Volumes []Resource }](ctx, "/volumes", nil)
	return answer.Volumes, err
}

// HasStartInterval reports whether health checks can have a start_interval, as from Docker 25.
func (c *Client) HasStartInterval(ctx context.Context) (bool, error) {
	answer, err := c.get[struct{ APIVersion string }](ctx, "/version", nil)
	return answer.APIVersion >= "1.44", err
}

// WasSignalled reports whether Docker has sent a container a signal in the last minute, as for `docker stop`, or cannot tell.
func (c *Client) WasSignalled(ctx context.Context, id string) bool {
	_, err := c.get[struct{}](ctx, "/events", eventsSince(time.Now().Add(-time.Minute), id, "kill"))
	return !errors.Is(err, io.EOF)
}

// LastRunSucceeded reports whether a restarted container had ended with exit code 0. Only the event still has that code.
func (c *Client) LastRunSucceeded(ctx context.Context, container Container) bool {
	type event struct {
		Actor struct{ Attributes map[string]string }
	}

	e, err := c.get[event](ctx, "/events", eventsSince(container.State.FinishedAt, container.ID, "die"))
	return err == nil && e.Actor.Attributes["exitCode"] == "0"
}

// eventsSince returns the query for the past events of a container.
func eventsSince(since time.Time, id, action string) url.Values {
	now := time.Now()
	return url.Values{
		"since":   {fmt.Sprint(since.Unix())},
		"until":   {fmt.Sprintf("%d.%09d", now.Unix(), now.Nanosecond())},
		"filters": {fmt.Sprintf(`{"container":[%q],"event":[%q]}`, id, action)},
	}
}

// Instance returns a text that changes when the host boots or Docker restarts.
func (*Client) Instance() string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	info, err := os.Stat(pidFile)
	if err != nil {
		return fmt.Sprintf("%.36s", boot)
	}
	return fmt.Sprintf("%.36s %d", boot, info.ModTime().UnixNano())
}

func (c *Client) get[T any](ctx context.Context, path string, query url.Values) (T, error) {
	return c.call[T](ctx, http.MethodGet, path, query, nil)
}

func (c *Client) call[T any](ctx context.Context, method, path string, query url.Values, body io.Reader) (value T, err error) {
	response, err := c.send(ctx, method, path, query, body)
	if err != nil {
		return value, err
	}
	defer response.Body.Close()

	err = json.NewDecoder(response.Body).Decode(&value)
	return value, err
}

// send sends a request. The caller closes the body of the response.
func (c *Client) send(ctx context.Context, method, path string, query url.Values, body io.Reader) (*http.Response, error) {
	address := url.URL{Path: path, RawQuery: query.Encode()}
	response, err := dockerapi.Send(ctx, &c.http, method, address.RequestURI(), body)

	switch refusal, hasAnswered := errors.AsType[dockerapi.Refusal](err); {
	case err == nil:
		return response, nil
	case dockerapi.IsNotFound(err):
		return nil, fmt.Errorf("%s in Docker: %w", path, fs.ErrNotExist)
	case hasAnswered:
		return nil, commandErrorOf(refusal)
	}
	return nil, fmt.Errorf("cannot reach Docker: %v", err) // a missing socket is no missing object
}

// commandErrorOf marks a refusal as a text that may have passwords.
func commandErrorOf(refusal dockerapi.Refusal) error {
	return &CommandError{Message: "Docker answers: " + refusal.Message}
}

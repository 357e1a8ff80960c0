// Package project prepares, deploys, watches and removes one compose project on this host.
//
// Prepare does all that can fail without stopping a container, and returns a plan. Its phases are in the packages version, checks,
// images and planning. Deploy compares the plan with the containers that exist, so it can be interrupted at any point and run again.
// Nothing here deletes a volume.
package project

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/checks"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/queue"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// Engine is a docker.Client.
type Engine interface {
	inventory.LayerReader
	Run(ctx context.Context, dir string, args ...string) (docker.Output, error)
	Exec(ctx context.Context, container string, p docker.Process) (int, error)
	Containers(ctx context.Context, project string) ([]docker.Container, error)
	Container(ctx context.Context, name string) (docker.Container, error)
	Image(ctx context.Context, name string) (docker.Image, error)
	Images(ctx context.Context, pattern string) ([]docker.Image, error)
	Networks(ctx context.Context) ([]docker.Resource, error)
	Volumes(ctx context.Context) ([]docker.Resource, error)
	HasStartInterval(ctx context.Context) (bool, error)
	WasSignalled(ctx context.Context, id string) bool
	LastRunSucceeded(ctx context.Context, c docker.Container) bool
	Instance() string
}

// Host is what the projects of a host share.
type Host struct {
	Docker Engine
	Log    *slog.Logger
	// StateDir and ProjectsDir have a directory for each project. ConfigDir is the link to the checkout of `poplin sync`.
	StateDir, ProjectsDir, ConfigDir string
	// KeyFile has the key for encrypted files.
	KeyFile string

	// Settle is how long a new container must be ready.
	Settle time.Duration
	// StartTimeout is how long it may take to get ready, beyond the times of its health check.
	StartTimeout time.Duration
	JobTimeout   time.Duration

	queue      queue.Queue
	reserved   checks.Reservations
	ledgerLock sync.Mutex
}

// Balancer is the daemon as one project sees it.
type Balancer interface {
	// Drain replaces the list of the project's drained containers.
	Drain(ids []string)
	// Pods returns the daemon's next answer. That covers all earlier calls of Drain.
	Pods(ctx context.Context) (map[string]deploy.Pod, error)
	// WaitFor sets deploy.Status.WaitsFor.
	WaitFor(what string)
	// LastFeed returns its last answer, which is empty if it does not answer.
	LastFeed() deploy.Feed
	// IsObstructed reports whether the last answer that has arrived has a deploy.Feed.Obstacle.
	IsObstructed() bool
}

// Project is one compose project. Only one goroutine may use it.
type Project struct {
	host     *Host
	name     string // in Docker
	balancer Balancer
	log      *slog.Logger

	state   state.State
	history state.History
	record  inventory.Record
	unsaved bool // the state has to be saved when the disk has room again
	secrets compose.Secrets
	watcher watcher
	runs    map[string]lastRun // by container

	// replaceable is files.Dir.Replaceable, from a preparation until its turn begins.
	replaceable map[string][]byte
}

// dir returns the directory from which the project runs.
func (p *Project) dir() files.Dir {
	dir := p.paths().Dir()
	dir.Replaceable = p.replaceable
	return dir
}

// commandTimeout ends a command that hangs. Builds, pulls and the stop of a database can all take long.
const commandTimeout = time.Hour

// run runs docker. Its error has neither secrets nor the paths of the private copy.
func (p *Project) run(ctx context.Context, dir string, args ...string) (docker.Output, error) {
	if _, isLimited := ctx.Deadline(); !isLimited {
		limited, cancel := context.WithTimeoutCause(ctx, commandTimeout, errors.New("docker has not ended within an hour"))
		defer cancel()
		ctx = limited
	}

	out, err := p.host.Docker.Run(ctx, dir, args...)
	if failure, ok := errors.AsType[*docker.CommandError](err); ok {
		return out, errors.New(p.secrets.Hide(p.paths().WithoutPrivatePaths(failure.Message)))
	}
	return out, err
}

func (p *Project) docker(ctx context.Context, args ...string) error {
	_, err := p.run(ctx, "/", args...)
	return err
}

// Package project prepares, deploys, watches and removes one compose project on this host.
//
// Prepare does all that can fail without stopping a container, and returns a Plan. Deploy compares the plan with the containers that
// exist, so it can be interrupted at any point and run again. Nothing here deletes a volume.
package project

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/schema"
)

// The labels of the containers that the deployer has made.
const (
	digestLabel = deploy.DigestLabel
	imageLabel  = "net.poplin.deploy.image" // as the compose file names it
)

// Engine is a docker.Client.
type Engine interface {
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

	mu       sync.Mutex
	prepared map[string]dnsNames       // of the projects whose containers may not exist yet
	claimed  map[string][]places.Mount // their mounts
	tasks    []*task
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

// Target is what a commit wants of a project.
type Target struct {
	Project deploy.Project `json:"project"`
	Files   files.List     `json:"files"`
	// Encrypted has the files of the commit in whose place a preparation has put decrypted ones into Files.
	Encrypted files.List `json:"encrypted,omitempty"`
	// Network and DNS are those of the deploy.Feed. DNS is set only for a project with pods.
	Network string       `json:"network,omitempty"`
	DNS     []netip.Addr `json:"dns,omitempty"`
	// Secrets is neither saved nor in the digest. Only Prepare and Begin use it.
	Secrets schema.ProjectSecrets `json:"-"`
}

// Digest returns the deploy.Status.Digest. Other hosts see it, so it covers no decrypted file.
func (t *Target) Digest() string { return digest(t.asCommitted()) }

// Request is what a person has asked for.
type Request struct {
	Pull  bool `json:"pull,omitempty"`  // take the newest image of each reference
	Adopt bool `json:"adopt,omitempty"` // take over containers that run from another directory
	Keep  bool `json:"keep,omitempty"`  // keep the files that the host has changed and git has deleted

	// Restart replaces the containers of Service, or of all servers if that is "".
	Restart bool   `json:"restart,omitempty"`
	Service string `json:"service,omitempty"`

	// Empty starts services without the data that they had. Resume starts the source of a move, whatever other hosts have.
	Empty  bool `json:"empty,omitempty"`
	Resume bool `json:"resume,omitempty"`
}

// ErrConflict marks a refusal that the deployment of another project may resolve.
var ErrConflict = errors.New("conflict with another project")

// Project is one compose project. Only one goroutine may use it.
type Project struct {
	host     *Host
	name     string // in Docker
	balancer Balancer
	log      *slog.Logger

	state   state
	history history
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
	return files.Dir{Path: filepath.Join(p.host.ProjectsDir, p.name), Inventory: p.path(inventoryFile), Replaceable: p.replaceable}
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
		return out, errors.New(p.secrets.Hide(p.withoutPrivatePaths(failure.Message)))
	}
	return out, err
}

func (p *Project) docker(ctx context.Context, args ...string) error {
	_, err := p.run(ctx, "/", args...)
	return err
}

// withoutPrivatePaths makes the paths in a text relative to the project.
func (p *Project) withoutPrivatePaths(text string) string {
	dir := p.workDir()
	for relative := "."; dir != p.path(privateDir); relative = filepath.Join(relative, "..") {
		text = strings.ReplaceAll(text, dir, relative)
		dir = filepath.Dir(dir)
	}
	return text
}

func conflict(what, remedy string) error {
	return errors.Join(deploy.Error{What: what, Remedy: remedy}, ErrConflict)
}

func digest[T any](value T) string {
	text, _ := json.Marshal(value) // all callers pass plain values
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}

// below returns a path relative to a directory, if it is that directory or in it.
func below(dir, path string) (string, bool) {
	relative, err := filepath.Rel(dir, path)
	return relative, err == nil && filepath.IsLocal(relative)
}

func ids(containers []docker.Container) (out []string) {
	for _, c := range containers {
		out = append(out, c.ID)
	}
	return out
}

func nameOf(c docker.Container) string { return strings.TrimPrefix(c.Name, "/") }

// isOurs reports whether the deployer has made a container.
func isOurs(c docker.Container) bool { return c.Config.Labels[digestLabel] != "" }

// Package transfer is one host's part of the commands that handle the data of a project: export, import, move, stop, start and purge.
//
// Each runs in the process of its command, so a restart of the deployer does not disturb it. Package hold keeps the deployer away.
// Each step is saved before it is taken, so a command can be killed at any point, and repeated.
package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	pollInterval = 100 * time.Millisecond
	// noteInterval is the time between two signs of life, such as lines of progress.
	noteInterval = 5 * time.Second
	// lockTimeout is how long another command may take to end. One whose connection has closed needs seconds.
	lockTimeout = 15 * time.Second
)

// Engine is a docker.Client.
type Engine interface {
	Run(ctx context.Context, dir string, args ...string) (docker.Output, error)
	AllContainers(ctx context.Context, project string) ([]docker.Container, error)
	Volumes(ctx context.Context) ([]docker.Resource, error)
	CreateVolume(ctx context.Context, name string, labels map[string]string) (docker.Resource, error)
	UserRange(ctx context.Context) (string, error)
	inventory.LayerReader

	Freeze(context.Context, docker.Container) error
	Thaw(context.Context, docker.Container) error
	IsFrozen(docker.Container) bool
}

// Host is what the commands work on.
type Host struct {
	Docker   Engine
	Projects *project.Host
	Holds    hold.Dir
	// CheckDeployer returns an error unless the deployer runs.
	CheckDeployer func(context.Context) error
	// StallTimeout ends a transfer that makes no progress.
	StallTimeout time.Duration
}

// Streams are those of a command. Note writes a line for its user.
type Streams struct {
	In   io.Reader
	Out  io.Writer
	Note func(text string)
}

// job is the work for one order.
type job struct {
	*Host
	Streams
	order deploy.Order

	hold        hold.Record
	lock, claim io.Closer
	// hasAgreed says that this is the target of a move, and has told the source to stop.
	hasAgreed bool
	// keepAlive is called while the job waits for the deployer.
	keepAlive func() error
}

// Run carries out an order.
func (h *Host) Run(ctx context.Context, order deploy.Order, s Streams) error {
	j := &job{Host: h, Streams: s, order: order, keepAlive: func() error { return nil }}
	defer j.close()

	// An import takes its lock when the archive begins, which may be long from now.
	if order.Verb == deploy.Import || order.Verb == deploy.Receive {
		return j.receive(ctx)
	}

	work := map[deploy.Verb]func(context.Context) error{
		deploy.Export: j.export, deploy.Move: j.move, deploy.CallOff: j.callOff,
		deploy.Stop: j.stopForUser, deploy.Start: j.start, deploy.Purge: j.purge,
	}[order.Verb]
	if work == nil {
		return fmt.Errorf("the host's release of Poplin does not know %q", order.Verb)
	}

	if err := j.open(ctx); err != nil {
		return err
	}
	return work(ctx)
}

// GiveBack resumes a project whose command has died.
func (h *Host) GiveBack(ctx context.Context, name string) error {
	j := &job{Host: h, order: deploy.Order{Project: h.Holds.Read(name).Name, ComposeName: name}}
	defer j.close()

	return j.open(ctx)
}

// open takes the lock, reads the hold, and finishes what a dead command has left.
func (j *job) open(ctx context.Context) (err error) {
	deadline := time.Now().Add(lockTimeout)
	for j.lock, err = j.Holds.Lock(j.name()); errors.Is(err, hold.ErrTaken); j.lock, err = j.Holds.Lock(j.name()) {
		if time.Now().After(deadline) || !wake.Wait(ctx, time.After(pollInterval)) {
			return deploy.Error{What: err.Error(), Remedy: "wait for it. If it has lost its connection, it ends within a minute"}
		}
	}
	if err != nil {
		return err
	}

	j.hold = j.Holds.Read(j.name())
	j.hold.Name = j.order.Project
	return j.giveBack(ctx)
}

func (j *job) close() {
	j.dropClaim()
	if j.lock != nil {
		j.lock.Close()
	}
}

func (j *job) name() string { return j.order.ComposeName }

func (j *job) dir() string { return filepath.Join(j.Projects.ProjectsDir, j.name()) }

func (j *job) stateDir() string { return deploy.ProjectStateDir(j.Projects.StateDir, j.name()) }

// command returns a command for this copy of the project, for a remedy.
func (j *job) command(verb deploy.Verb, flags ...string) string {
	return deploy.Command(verb, j.order.Project, append([]string{"--node", j.order.Node}, flags...)...)
}

// setReason saves a new reason. What belonged to the former one is dropped.
func (j *job) setReason(reason deploy.Reason, peer string) error {
	j.hold.Reason = reason
	j.hold.Peer = peer

	if !reason.HasLeft() && reason != deploy.Imported {
		j.hold.MoveID = ""
	}
	if !reason.IsIncomplete() && reason != deploy.Imported {
		j.hold.Volumes = nil
	}
	return j.Holds.Save(j.hold)
}

// takeClaim returns when the deployer has let go of the project. It finishes a running turn first.
func (j *job) takeClaim(ctx context.Context) (err error) {
	noted := time.Now()

	for hasTold := false; j.claim == nil; {
		if j.claim, err = j.Holds.Claim(j.name()); !errors.Is(err, hold.ErrTaken) {
			return err
		}

		if time.Since(noted) >= noteInterval {
			if !hasTold {
				j.Note("waiting for the deployer, which ends its turn, drains or stops containers")
			}
			if err := j.keepAlive(); err != nil {
				return err
			}
			hasTold = true
			noted = time.Now()
		}

		if !wake.Wait(ctx, time.After(pollInterval)) {
			return context.Cause(ctx)
		}
	}
	return nil
}

func (j *job) dropClaim() {
	if j.claim != nil {
		j.claim.Close()
		j.claim = nil
	}
}

// whileBorrowed runs a function while the deployer leaves the project alone.
func (j *job) whileBorrowed(ctx context.Context, work func() error) error {
	j.hold.IsBorrowed = true
	if err := j.Holds.Save(j.hold); err != nil {
		return err
	}

	err := j.takeClaim(ctx)
	if err == nil {
		err = work()
	}
	return cmp.Or(err, j.giveBack(context.WithoutCancel(ctx)))
}

// giveBack resumes the containers of a borrowed project, and returns it to the deployer.
func (j *job) giveBack(ctx context.Context) error {
	if !j.hold.IsBorrowed {
		return nil
	}
	if err := j.resume(ctx); err != nil {
		return fmt.Errorf("cannot resume the project: %w", err)
	}

	j.hold.IsBorrowed = false
	return j.Holds.Save(j.hold)
}

func (j *job) docker(ctx context.Context, args ...string) error {
	_, err := j.Docker.Run(ctx, "/", args...)
	return err
}

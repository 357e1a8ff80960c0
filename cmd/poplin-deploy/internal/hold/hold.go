// Package hold lets the commands of `poplin project` take a project from the deployer: for a while, or until further notice.
//
// A command locks the project against other commands, saves a Record, and then claims the project. The deployer's worker has that
// claim while it works. It reads the record, drains or removes the containers, and lets go. So a command that is killed at any
// point leaves a record that says what it has done, and the locks of the kernel tell that it has gone.
package hold

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
)

const version = 1

// The files of a project.
const (
	recordSuffix = ".json"
	lockSuffix   = ".command"
	claimSuffix  = ".worker"
)

// Record is the hold of one project. The zero value is none.
type Record struct {
	Version int `json:"version"`
	deploy.Hold
	// IsBorrowed says that a command uses the data. If that has ended, the deployer gives the project back.
	IsBorrowed bool `json:"borrowed,omitempty"`
	// Paused and Interrupted have the containers that an export has paused, and those that it keeps from restarting.
	Paused      []string `json:"paused,omitempty"`
	Interrupted []string `json:"interrupted,omitempty"`

	// MoveID is the same on both hosts of a move, for as long as the data of the source cannot change.
	MoveID string `json:"moveID,omitempty"`
	// Volumes are those that an import has created, or is about to.
	Volumes []string `json:"volumes,omitempty"`
}

// Versions implements jsonfile.Versioned.
func (r *Record) Versions() (saved, newest int) { return r.Version, version }

// Blocks reports whether the deployer must leave the project alone.
func (r Record) Blocks() bool { return r.IsBorrowed || r.Reason.Stops() }

// Dir has the holds of a host, by the names of the projects in Docker.
type Dir string

// In returns the holds below the state directory of the deployer.
func In(stateDir string) Dir { return Dir(filepath.Join(stateDir, "holds")) }

func (d Dir) path(name, suffix string) string { return filepath.Join(string(d), name+suffix) }

// Read returns the hold of a project. One that cannot be read stops the project, because its data may have moved.
func (d Dir) Read(name string) Record {
	var r Record
	if _, err := jsonfile.Load(d.path(name, recordSuffix), &r); err != nil {
		r = Record{Hold: deploy.Hold{Name: schema.Name{Namespace: "default", Name: name}, Reason: deploy.StoppedByUser}}
	}

	r.ComposeName = name
	return r
}

// List returns all holds, with IsBusy.
func (d Dir) List() (all []Record) {
	entries, _ := os.ReadDir(string(d)) // each worker reads its own record, and notices an error
	for _, entry := range entries {
		if name, isRecord := strings.CutSuffix(entry.Name(), recordSuffix); isRecord && deploy.IsPlainName(name) {
			all = append(all, d.Inspect(name))
		}
	}
	return all
}

// Inspect is like Read, and also sets IsBusy.
func (d Dir) Inspect(name string) Record {
	r := d.Read(name)
	if r.Version > 0 {
		probe, err := d.lock(name, lockSuffix, syscall.LOCK_SH)
		if r.IsBusy = errors.Is(err, ErrTaken); err == nil {
			probe.Close()
		}
	}
	return r
}

// Save writes a hold durably, or removes one that has no effect. The caller has the Lock.
func (d Dir) Save(r Record) error {
	path := d.path(r.ComposeName, recordSuffix)
	if r.Reason != "" || r.IsBorrowed {
		r.Version = version
		r.IsBusy = false
		return jsonfile.Save(path, r)
	}

	// A hold that came back after a power cut would call used data unused.
	dir, err := os.Open(string(d))
	if err != nil {
		return err
	}
	return cmp.Or(durable.Remove(path), dir.Sync(), dir.Close())
}

// ErrTaken means that somebody else has a lock or a claim. Inspect takes the lock for a moment, so try again.
var ErrTaken = errors.New("another command uses the project on this host")

// Lock gives the right to change the hold of a project.
func (d Dir) Lock(name string) (io.Closer, error) { return d.lock(name, lockSuffix, syscall.LOCK_EX) }

// Claim gives the right to use the containers, the data and the state of a project.
func (d Dir) Claim(name string) (io.Closer, error) { return d.lock(name, claimSuffix, syscall.LOCK_EX) }

func (d Dir) lock(name, suffix string, mode int) (io.Closer, error) {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(d.path(name, suffix), os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}

	if err = syscall.Flock(int(f.Fd()), mode|syscall.LOCK_NB); err == nil {
		return f, nil
	}

	f.Close()
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, ErrTaken
	}
	return nil, err
}

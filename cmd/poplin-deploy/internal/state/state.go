// Package state defines what the deployer saves about a project, and where: its target, the plan and the outcome of its last turn,
// and the history that preparations need. Preparations and turns share these types.
package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// FileVersion is the version of File. Version 1 lacks only the keys of a Project that decrypts files, so it needs no migration.
const FileVersion = 2

// State is the content of File. It outlives the removal of the Project, so that a revert finds all volumes and images.
type State struct {
	Version int `json:"version"`
	Outcome
	// Adopted says that containers from another directory may be replaced.
	Adopted bool `json:"adopted,omitempty"`
	// Instance is that of the Docker in which the containers were started.
	Instance string `json:"instance,omitempty"`
	// Recovered is the digest that has had a second turn, because its culprit had recovered.
	Recovered string `json:"recovered,omitempty"`
	// Drain has the containers that a failed turn has left drained.
	Drain []string `json:"drain,omitempty"`

	// Salt is in the digests of services once the project has decrypted files. Monitoring tools export the labels of containers.
	Salt string `json:"salt,omitempty"`

	// Images has the Plan.Images of the last successful turns, the newest first.
	Images []map[string]string `json:"images,omitempty"`
	// Completed has the digests with which each job has succeeded.
	Completed map[string][]string `json:"completed"`
	// Proven has the last digest with which each server has settled.
	Proven map[string]string `json:"proven"`
	// Volumes has the anonymous volumes of each service, by their paths in the container.
	Volumes map[string]map[string]string `json:"volumes"`
	// Definitions has the Plan.Definitions of the last turn, if it has created them.
	Definitions map[string]string `json:"definitions"`
}

// Versions implements jsonfile.Versioned.
func (st *State) Versions() (saved, newest int) { return st.Version, FileVersion }

// Outcome is how far the last turn has got.
type Outcome struct {
	// Plan is nil if there was no turn, or if the project was removed.
	Plan *Plan `json:"plan,omitempty"`
	// Unfinished says that the turn runs, or was interrupted.
	Unfinished bool `json:"unfinished,omitempty"`
	// Removing says that a removal has begun since.
	Removing bool `json:"removing,omitempty"`
	// Lost says that containers were missing when Docker started, as on a restored host, or have lost a namespace.
	Lost bool `json:"lost,omitempty"`
	// Broken is the digest of the last turn that has ended, if that has failed.
	Broken string       `json:"broken,omitempty"`
	Error  deploy.Error `json:"error,omitzero"`
	// Culprit is the service whose container has failed the turn. Only a turn without one is tried again by itself.
	Culprit string `json:"culprit,omitempty"`
	// Down says what has stopped working since the turn.
	Down deploy.Error `json:"down,omitzero"`
	// Stopped and Imported are those of the inventory.Record.
	Stopped  bool `json:"-"`
	Imported bool `json:"-"`
}

// Failure returns the digest that does not work on this host, and why.
func (o Outcome) Failure() (string, deploy.Error) {
	if o.Broken == "" && o.Down.What != "" {
		return o.Plan.Target.Digest(), o.Down
	}
	return o.Broken, o.Error
}

// IsCompleted reports whether this version of a job has succeeded.
func (st *State) IsCompleted(s Service) bool {
	return s.Kind != Server && slices.Contains(st.Completed[s.Name], s.Digest)
}

// Servers returns the services that should run.
func (st *State) Servers() []Service {
	return lists.Filter(st.Plan.Services, func(s Service) bool { return s.Kind != Job && !st.IsCompleted(s) })
}

// maxCompleted limits the digests that are remembered for a job.
const maxCompleted = 100

// RecordCompletion notes that this version of a job has succeeded.
func (st *State) RecordCompletion(s Service) {
	completed := append(st.Completed[s.Name], s.Digest)
	st.Completed[s.Name] = completed[max(len(completed)-maxCompleted, 0):]
	delete(st.Proven, s.Name)
}

// RecordVolumes notes the anonymous volumes of containers.
// Those of a running container come first, and those of one that has never run are empty.
func (st *State) RecordVolumes(containers []docker.Container) {
	started := lists.Filter(containers, func(c docker.Container) bool { return c.State.Status != docker.Created })

	for _, c := range append(started, lists.Filter(containers, docker.Container.Runs)...) {
		for _, m := range lists.Filter(c.Mounts, docker.Mount.IsAnonymous) {
			if st.Volumes[c.Service()] == nil {
				st.Volumes[c.Service()] = map[string]string{}
			}
			st.Volumes[c.Service()][m.Destination] = m.Name
		}
	}
}

// LoadJSON leaves the value as it is if the file is missing. Only the error for an unknown version is a deploy.Error.
func LoadJSON(path string, value jsonfile.Versioned) error {
	isRead, err := jsonfile.Load(path, value)
	if e, ok := errors.AsType[jsonfile.VersionError](err); ok {
		return deploy.Error{
			What:   fmt.Sprintf("%s has version %d, and this release reads version %d", path, e.Saved, e.Newest),
			Remedy: "install the newer release again",
		}
	}

	if isRead && err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return err
}

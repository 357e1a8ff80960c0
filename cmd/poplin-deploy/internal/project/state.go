package project

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/schema/lists"
)

// The entries of a project's state directory. Only privateDir has passwords, and a preparation makes it again.
const (
	stateFile     = "state.json"
	historyFile   = "history.json"
	recordFile    = "data.json"
	inventoryFile = "written"

	privateDir   = "private"
	sourcesDir   = "private/source" // has the files of the commit, in a directory named by their digest
	decryptedDir = "private/source/decrypted"
	resolvedFile = "private/compose.yaml"
	volumesFile  = "private/volumes.json"
	dotEnvFile   = "private/env"
	secretsFile  = "private/secrets.json"
	buildLogFile = "private/build.log"
	hookFile     = "private/hook"
	workTree     = "private/work"
)

// replacedDir is beside them, and has the files that reverts have replaced. They are data, and may have passwords too.
const replacedDir = "replaced"

// stateVersion is the version of stateFile. Version 1 lacks only the keys of a Project that decrypts files, so it needs no migration.
const stateVersion = 2

// state is the content of stateFile. It outlives the removal of the Project, so that a revert finds all volumes and images.
type state struct {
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

func (s *state) Versions() (saved, newest int) { return s.Version, stateVersion }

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

// Names returns the projects that have a state.
func (h *Host) Names() (names []string, err error) {
	entries, err := os.ReadDir(h.stateDirOf(""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	for _, entry := range lists.Filter(entries, fs.DirEntry.IsDir) {
		names = append(names, entry.Name())
	}
	return names, err
}

// Open returns the project with a name in Docker. It writes nothing.
func (h *Host) Open(name string, b Balancer) (*Project, error) {
	p, err := h.load(name)
	if err != nil {
		return nil, err
	}

	p.balancer = b
	p.watcher = newWatcher()
	p.watcher.hasCrashed = p.state.Down.What != ""
	b.Drain(p.state.Drain)
	return p, nil
}

// load reads the files of a project.
func (h *Host) load(name string) (*Project, error) {
	p := &Project{host: h, name: name, log: h.Log.With("project", name)}
	p.history = history{Version: historyVersion, Digests: map[string]string{}, Origins: map[string]string{}, Pulled: map[string]bool{}}
	p.history.Decrypted = files.List{}
	p.state = state{
		Version: stateVersion, Completed: map[string][]string{}, Proven: map[string]string{},
		Volumes: map[string]map[string]string{},
	}

	err := errors.Join(
		loadJSON(p.path(stateFile), &p.state), loadJSON(p.path(historyFile), &p.history), readJSON(p.path(secretsFile), &p.secrets),
		p.loadRecord(),
	)
	if unknown, ok := errors.AsType[deploy.Error](err); ok {
		return p, unknown
	}
	if err != nil {
		err = deploy.Error{What: err.Error(), Remedy: "restore the file from a backup, or remove it; then jobs may run again"}
	}
	return p, err
}

// loadJSON leaves the value as it is if the file is missing. Only the error for an unknown version is a deploy.Error.
func loadJSON(path string, value jsonfile.Versioned) error {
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

// Outcome returns the outcome of the last turn.
func (p *Project) Outcome() Outcome {
	o := p.state.Outcome
	o.Stopped = p.record.IsStopped
	o.Imported = p.record.IsImported
	return o
}

func (h *Host) stateDirOf(project string) string {
	return deploy.ProjectStateDir(h.StateDir, project)
}

func (p *Project) path(entry string) string { return filepath.Join(p.host.stateDirOf(p.name), entry) }

// workDir returns the directory in which compose reads the commit and the host's env files. It lies deep in workTree,
// so that a path with "../" stays in there, and can be told from an absolute one.
func (p *Project) workDir() string {
	return filepath.Join(p.path(workTree), "_/_/_/_/_/_/_/_/.project")
}

func (p *Project) save() error {
	p.state.Version = stateVersion
	return jsonfile.Replace(p.path(stateFile), p.state)
}

// readJSON leaves the value as it is if the file is missing.
func readJSON[T any](path string, value *T) error {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	if err := json.Unmarshal(content, value); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

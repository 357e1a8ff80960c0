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
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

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
	p.history = state.History{
		Version: state.HistoryVersion, Digests: map[string]string{}, Origins: map[string]string{}, Pulled: map[string]bool{},
		Decrypted: files.List{},
	}
	p.state = state.State{
		Version: state.FileVersion, Completed: map[string][]string{}, Proven: map[string]string{},
		Volumes: map[string]map[string]string{},
	}

	err := errors.Join(
		state.LoadJSON(p.path(state.File), &p.state), state.LoadJSON(p.path(state.HistoryFile), &p.history),
		readJSON(p.path(state.SecretsFile), &p.secrets), p.loadRecord(),
	)
	if unknown, ok := errors.AsType[deploy.Error](err); ok {
		return p, unknown
	}
	if err != nil {
		err = deploy.Error{What: err.Error(), Remedy: "restore the file from a backup, or remove it; then jobs may run again"}
	}
	return p, err
}

// Outcome returns the outcome of the last turn.
func (p *Project) Outcome() state.Outcome {
	o := p.state.Outcome
	o.Stopped = p.record.IsStopped
	o.Imported = p.record.IsImported
	return o
}

func (h *Host) stateDirOf(project string) string {
	return deploy.ProjectStateDir(h.StateDir, project)
}

func (p *Project) paths() state.Paths {
	return state.Paths{Home: filepath.Join(p.host.ProjectsDir, p.name), StateDir: p.host.stateDirOf(p.name)}
}

func (p *Project) path(entry string) string { return p.paths().Entry(entry) }

func (p *Project) past() state.Past { return state.Past{State: &p.state, History: &p.history} }

func (p *Project) save() error {
	p.state.Version = state.FileVersion
	return jsonfile.Replace(p.path(state.File), p.state)
}

func (p *Project) saveHistory() error { return jsonfile.Replace(p.path(state.HistoryFile), p.history) }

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

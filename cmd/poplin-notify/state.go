package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/tracker"
)

// stateVersion is the layout of state.json. Version 1 lacks settingsTime, and in a queue retry, refused, givenUp and missed.
const stateVersion = 2

// savedState is the content of state.json. It has no URL.
type savedState struct {
	Version int                      `json:"version"`
	Targets map[string]tracker.State `json:"targets"`
	// SettingsTime is the modification time of the settings. The pauses in Targets apply only to those URLs.
	SettingsTime time.Time `json:"settingsTime,omitzero"`
}

func (s *savedState) Versions() (saved, newest int) { return s.Version, stateVersion }

// stateFile keeps the open alerts and the queues across restarts. Messages must leave without it, since a full disk
// is one of the things that they tell.
type stateFile struct {
	path string
	log  *slog.Logger

	written   []byte
	hasFailed bool
}

func newStateFile(dir string, log *slog.Logger) *stateFile {
	return &stateFile{path: filepath.Join(dir, "state.json"), log: log}
}

// load returns the saved state. It moves a file aside that it cannot use.
func (f *stateFile) load() savedState {
	var saved savedState
	if _, err := jsonfile.Load(f.path, &saved); err != nil {
		aside := fmt.Sprint(f.path, ".unused-", time.Now().UnixNano())
		err = errors.Join(err, os.Rename(f.path, aside))
		f.log.Warn("cannot use the saved state, so open alerts are told again", "kept", aside, "error", err)
		return savedState{}
	}
	return saved
}

// save writes the state if it has changed.
func (f *stateFile) save(state savedState) {
	state.Version = stateVersion
	content, err := json.Marshal(state)
	if err == nil && bytes.Equal(content, f.written) {
		return
	}

	if err == nil {
		err = jsonfile.Save(f.path, state)
	}

	if err == nil {
		f.written = content
	} else if !f.hasFailed {
		f.log.Warn("cannot save the state; after a restart, messages may be repeated or lost", "error", err)
	}
	f.hasFailed = err != nil
}

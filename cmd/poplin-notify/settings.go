package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/targets"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
)

// heartbeatName stands for the heartbeat where commands take the name of a target.
const heartbeatName = "heartbeat"

// settings are the content of settings.json. They are secret, so no error quotes them.
type settings struct {
	Targets   []targetSettings `json:"targets,omitempty"`
	Heartbeat string           `json:"heartbeat,omitempty"`
}

type targetSettings struct {
	Name string `json:"name"`
	URL  string `json:"url"`
	// Commits says that the target also hears of each commit that all nodes have applied.
	Commits bool `json:"commits,omitempty"`
}

func settingsPath(dir string) string { return filepath.Join(dir, "settings.json") }

func (s settings) isEmpty() bool { return len(s.Targets) == 0 && s.Heartbeat == "" }

var errNoSettings = errors.New("this host has no target; run `poplin-notify setup`")

// loadSettings returns empty settings if there is no file.
func loadSettings(dir string) (settings, error) {
	var s settings
	content, err := os.ReadFile(settingsPath(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}

	decoder := json.NewDecoder(bytes.NewReader(content))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&s) != nil || decoder.More() {
		return settings{}, fmt.Errorf("%s is not JSON with the keys heartbeat and targets (name, url, commits); correct or delete it",
			settingsPath(dir))
	}

	if err := s.check(); err != nil {
		return settings{}, fmt.Errorf("%s: %w", settingsPath(dir), err)
	}
	return s, nil
}

func (s settings) check() error {
	if len(s.Targets) > record.MaxSenders {
		return fmt.Errorf("a host can have at most %d targets", record.MaxSenders)
	}

	for i, t := range s.Targets {
		if err := checkName(t.Name); err != nil {
			return err
		}
		if slices.ContainsFunc(s.Targets[:i], func(o targetSettings) bool { return o.Name == t.Name }) {
			return fmt.Errorf("two targets have the name %s", t.Name)
		}
		if _, err := targets.Parse(t.URL); err != nil {
			return fmt.Errorf("target %s: %w", t.Name, err)
		}
	}

	if s.Heartbeat == "" {
		return nil
	}
	return targets.CheckHeartbeat(s.Heartbeat)
}

func checkName(name string) error {
	if !notify.IsTargetName(name) || name == heartbeatName {
		return errors.New("the name of a target has up to 32 lower-case letters, digits and hyphens, and is not " + heartbeatName)
	}
	return nil
}

// save writes the settings for their owner, and for the group of the account if there is one.
func (s settings) save(dir string, account *syscall.Credential) error {
	content, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	path := settingsPath(dir)
	if err := durable.WriteFile(path, append(content, '\n'), 0o600); err != nil || account == nil {
		return err
	}
	return errors.Join(os.Chown(path, -1, int(account.Gid)), os.Chmod(path, 0o640))
}

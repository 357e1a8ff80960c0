package certificates

import (
	"errors"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
)

const notesVersion = 1

// notes keep a restart from missing a correction of DNS, and from exceeding a limit. Unlike records, they are not for
// peers, and their loss costs at most one order for a name.
type notes struct {
	Version int             `json:"version"`
	Names   map[string]note `json:"names"`
}

func (n *notes) Versions() (saved, newest int) { return n.Version, notesVersion }

// note has the fields of the same names in attempts, watch and advice.
type note struct {
	Failures []time.Time  `json:"failures,omitempty"`
	Tried    *observation `json:"tried,omitempty"`
	Early    uint8        `json:"early,omitempty"`
}

func (m *Manager) notesPath() string { return filepath.Join(m.stateDir, "notes.json") }

func (m *Manager) loadNotes() map[string]note {
	var saved notes
	isRead, err := jsonfile.Load(m.notesPath(), &saved)
	if isRead && err == nil {
		return saved.Names
	}

	if err != nil {
		m.log.Warn("setting unreadable notes aside", "file", m.notesPath(), "error", errors.Join(err, setAside(m.notesPath())))
	}
	return map[string]note{}
}

// newEntry returns the entry of a name with what was saved about it. The caller holds m.mu.
func (m *Manager) newEntry(name string) *entry {
	n := m.notes[name]
	e := &entry{name: name, advice: advice{early: min(n.Early, maxEarly)}}

	e.attempts.failures = slices.DeleteFunc(slices.Clone(n.Failures), time.Now().Before)
	if n.Tried != nil {
		e.attempts.watch = newWatch(*n.Tried)
	}
	return e
}

// saveNotes writes the notes if they have changed.
func (m *Manager) saveNotes() {
	names := map[string]note{}

	m.mu.Lock()
	for name, e := range m.entries {
		n := note{Early: e.advice.early}
		if w := e.attempts.watch; w != nil {
			n.Failures = slices.Clone(e.attempts.failures)
			n.Tried = new(w.tried)
		}
		if n.Early > 0 || n.Tried != nil {
			names[name] = n
		}
	}

	hasChanged := m.table.Class != "" && !reflect.DeepEqual(names, m.notes)
	if hasChanged {
		m.notes = names
	}
	m.mu.Unlock()

	if hasChanged {
		if err := jsonfile.Replace(m.notesPath(), notes{Version: notesVersion, Names: names}); err != nil {
			m.log.Warn("cannot save the notes about orders", "error", err)
		}
	}
}

package certificates

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
)

// recordVersion is the version of the format of records.
const recordVersion = 1

// record is all that a proxy remembers about a name. It is saved as one file, and sent to peers as one value.
// What it points to is never changed.
type record struct {
	Version     int      `json:"version"`
	Name        string   `json:"name"`
	Certificate *issued  `json:"certificate,omitempty"`
	Failure     *failure `json:"failure,omitempty"`
}

func (m *Manager) recordDir() string { return filepath.Join(m.stateDir, "names") }

// recordPath has a digest of the name, because a name may be too long for a file.
func (m *Manager) recordPath(name string) string {
	readable := strings.NewReplacer("*", "_", "/", "_").Replace(name[:min(len(name), 100)])
	sum := sha256.Sum256([]byte(name))
	return filepath.Join(m.recordDir(), fmt.Sprintf("%s-%x.json", readable, sum[:8]))
}

// loadRecords skips damaged files. Their certificates are copied or ordered again.
func (m *Manager) loadRecords() error {
	files, err := os.ReadDir(m.recordDir())
	if err != nil {
		return err
	}

	for _, f := range files {
		if filepath.Ext(f.Name()) != ".json" {
			continue
		}

		path := filepath.Join(m.recordDir(), f.Name())
		r, err := readRecord(path)
		if err != nil {
			m.log.Warn("ignoring a saved certificate", "file", path, "error", err)
			continue
		}
		m.records[r.Name] = r
	}
	return nil
}

func readRecord(path string) (record, error) {
	var r record
	text, err := readRegular(path)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return r, err
	}

	if r.Version != recordVersion {
		return r, fmt.Errorf("unknown format version %d", r.Version)
	}
	if r.Certificate != nil {
		err = r.Certificate.parse(r.Name)
	}
	return r, err
}

// recordOf returns the record of a name, which may be empty. The caller holds m.mu.
func (m *Manager) recordOf(name string) record {
	r := m.records[name]
	r.Version, r.Name = recordVersion, name
	return r
}

// write saves a record. The caller is the task of its name, or holds m.mu while the name has no task.
func (m *Manager) write(r record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(m.recordDir(), 0o700); err != nil {
		return err
	}
	return durable.Replace(m.recordPath(r.Name), text)
}

// keep saves a record and puts it to use. If it cannot be saved, it is used all the same, and tidy tries again.
func (m *Manager) keep(r record) {
	err := m.write(r)

	m.mu.Lock()
	defer m.mu.Unlock()

	m.records[r.Name] = r
	delete(m.unsaved, r.Name)
	if err != nil {
		m.unsaved[r.Name] = err
	}
}

// tidy saves what keep could not. It forgets a name that has left the table only when its certificate has expired and
// its back-off is over, because a revert may bring the name back. It drops failures from a time when the clock was
// ahead. The caller holds m.mu.
func (m *Manager) tidy(now time.Time) {
	if m.outage.isInFuture(now) {
		m.outage = nil
	}

	for name, r := range m.records {
		expired := r.Certificate == nil || now.After(r.Certificate.end())
		retryOver := r.Failure == nil || now.After(r.Failure.Retry.Add(time.Hour))

		switch {
		case m.tasks[name] != nil:
		case m.entries[name] == nil && m.table.Class != "" && expired && retryOver:
			if durable.Remove(m.recordPath(name)) == nil {
				delete(m.records, name)
				delete(m.unsaved, name)
			}
		case r.Failure.isInFuture(now):
			r.Failure = nil
			m.records[name] = r
			_ = m.write(r) // the next process would drop it again
		case m.unsaved[name] != nil && m.write(r) == nil:
			delete(m.unsaved, name)
		}
	}
}

func (m *Manager) saveTrouble(err error) trouble {
	return trouble{
		Failure: fmt.Sprintf("cannot save the certificate: %v", err),
		Remedy:  fmt.Sprintf("check the free space and the owner of %s", m.stateDir),
	}
}

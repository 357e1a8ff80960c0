package certificates

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/overlay/durable"
)

func (m *Manager) recordDir() string { return filepath.Join(m.stateDir, "names") }

// recordPath has a digest of the name, because a name may be too long for a file.
func (m *Manager) recordPath(name string) string {
	readable := strings.NewReplacer("*", "_", "/", "_").Replace(name[:min(len(name), 100)])
	sum := sha256.Sum256([]byte(name))
	return filepath.Join(m.recordDir(), fmt.Sprintf("%s-%x.json", readable, sum[:8]))
}

// asideMark follows the former name of a file that setAside has renamed.
const asideMark = ".kept-"

// setAside renames a file, so that nothing overwrites it.
func setAside(path string) error { return os.Rename(path, path+asideMark+rand.Text()[:8]) }

// loadRecords reads all records. It sets unreadable files aside: they may only have the wrong owner, or be of a later release.
// Their certificates are copied or ordered again. Until that succeeds, each start tries these files again.
func (m *Manager) loadRecords() error {
	files, err := os.ReadDir(m.recordDir()) // sorted, so a record comes before its files that were set aside
	if err != nil {
		return err
	}

	for _, f := range files {
		isAside := strings.HasPrefix(filepath.Ext(f.Name()), asideMark)
		if !isAside && filepath.Ext(f.Name()) != ".json" {
			continue
		}

		path := filepath.Join(m.recordDir(), f.Name())
		switch r, err := readRecord(path); {
		case err != nil && !isAside:
			m.log.Warn("setting an unreadable certificate aside", "file", path, "error", errors.Join(err, setAside(path)))
		case err != nil:
			m.log.Warn("ignoring a saved certificate", "file", path, "error", err)
		case !isAside || (r.Certificate != nil && m.records[r.Name].Certificate == nil):
			m.records[r.Name] = r
		}
	}
	return nil
}

func readRecord(path string) (record, error) {
	var r record
	text, err := readRegular(path)
	if err != nil {
		return r, err
	}
	if err := jsonfile.Decode(text, &r); err != nil {
		return r, err
	}

	if slices.Contains(r.Spares, nil) {
		return r, errors.New("a spare certificate is empty")
	}

	for _, c := range r.all() {
		err = errors.Join(err, c.parse(r.Name))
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
	r.Version = historyVersion
	return jsonfile.Save(m.recordPath(r.Name), r)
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

// tidy saves what keep could not. It forgets a name that has left the table only when its certificates have expired and
// its back-off is over, because a revert may bring the name back. It drops expired spares, and failures from a time when
// the clock was ahead. The caller holds m.mu.
func (m *Manager) tidy(now time.Time) {
	if m.outage.isInFuture(now) {
		m.outage = nil
	}

	proven := m.provenTime(now)
	hasExpired := func(c *issued) bool { return proven.After(c.end()) }

	for name, r := range m.records {
		expired := len(slices.DeleteFunc(r.all(), hasExpired)) == 0
		retryOver := r.Failure == nil || now.After(r.Failure.Retry.Add(time.Hour))

		switch {
		case m.tasks[name] != nil:
		case m.entries[name] == nil && m.table.Class != "" && expired && retryOver:
			if durable.Remove(m.recordPath(name)) == nil {
				delete(m.records, name)
				delete(m.unsaved, name)
			}
		case slices.ContainsFunc(r.Spares, hasExpired):
			r.Spares = slices.DeleteFunc(slices.Clone(r.Spares), hasExpired)
			m.records[name] = r
			_ = m.write(r) // the next process would drop them again
		case r.Failure.isInFuture(now):
			r.Failure = nil
			m.records[name] = r
			_ = m.write(r) // the next process would drop it again
		case m.unsaved[name] != nil && m.write(r) == nil:
			delete(m.unsaved, name)
		}
	}
}

// provenTime returns a time that has passed even if the host's clock is ahead: the start of a certificate, which its
// server has dated, plus the time for which this process has had it. It is never after now. The caller holds m.mu.
func (m *Manager) provenTime(now time.Time) time.Time {
	var proven time.Time
	for _, r := range m.records {
		for _, c := range r.all() {
			proven = latest(proven, c.pair.Leaf.NotBefore.Add(time.Since(c.parsed)))
		}
	}

	return earliest(now, proven)
}

func (m *Manager) saveTrouble(err error) trouble {
	return trouble{
		Failure: fmt.Sprintf("cannot save the certificate: %v", err),
		Remedy:  fmt.Sprintf("check the free space and the owner of %s", m.stateDir),
	}
}

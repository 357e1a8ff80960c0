// Package syncstate is all that the daemon and `poplin sync` share: a status file that the daemon
// reads, and a socket on which it asks for a fetch. Both are beside the link to the documents.
// The daemon runs as root, so it treats the file as untrusted input.
package syncstate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/schema/lists"
)

// The entries of the directory of `poplin sync`.
const (
	Link       = "current"     // symbolic link to the documents
	StatusFile = "status.json" // a Status, replaced atomically
	HintSocket = "hint.sock"   // datagram socket; see Hint
)

// Status is the outcome of the last fetch. No field contains credentials.
type Status struct {
	Source string `json:"source"` // for display
	// Endpoints are the host:port that a fetch connects to.
	Endpoints []string `json:"endpoints,omitempty"`
	// Revision is the commit or digest to which Link points, or "".
	Revision string `json:"revision,omitempty"`
	// Fetched is when the source last answered, or zero.
	Fetched time.Time `json:"fetched,omitzero"`
	// StaleAfter is the time after which a running `poplin sync` would have written a newer status.
	StaleAfter time.Time `json:"staleAfter,omitzero"`
	// Error says why the last fetch failed, or is "".
	Error string `json:"error,omitempty"`
	// Refused is set while the newest revision of the source is refused.
	Refused *Refusal `json:"refused,omitempty"`
	// Commits are the last commits that were fetched from git, the newest first.
	Commits []Commit `json:"commits,omitempty"`
	// Warnings are about Revision, the connection to Source, and the checkouts.
	Warnings []Warning `json:"warnings,omitempty"`
}

// WarningCode is the code of the problem as which the daemon reports a Warning.
type WarningCode string

// The codes of warnings.
const (
	Incomplete  WarningCode = "sync-incomplete"  // a clone has files that this host does not get
	Unencrypted WarningCode = "sync-unencrypted" // the source is reached with plain HTTP
	StrayFiles  WarningCode = "sync-stray-files" // a checkout has files that the agent did not write
)

// Warning is a flaw that does not stop a revision.
type Warning struct {
	Code   WarningCode `json:"code"`
	What   string      `json:"what"`
	Remedy string      `json:"remedy"`
}

// Commit describes a commit for people.
type Commit struct {
	ID      string `json:"id"`
	Subject string `json:"subject"` // the first line of its message, shortened
}

// maxCommits is more than the history of a node has.
const maxCommits = 12

// AddCommit makes c the newest of the commits. That of Revision stays, however old it is.
func (s *Status) AddCommit(c Commit) {
	commits := []Commit{c}
	for _, older := range s.Commits {
		if older.ID != c.ID && (len(commits) < maxCommits || older.ID == s.Revision) {
			commits = append(commits, older)
		}
	}
	s.Commits = commits
}

// Subject returns the subject of the commit with a label such as 4f2c9e1 or main@4f2c9e1, or "". s may be nil.
func (s *Status) Subject(label string) string {
	const shortID = 7

	id := label[strings.LastIndexByte(label, '@')+1:]
	if s == nil || len(id) < shortID {
		return ""
	}

	return lists.First(s.Commits, func(c Commit) bool { return strings.HasPrefix(c.ID, id) }).Subject
}

// Refusal is a revision that `poplin sync` does not pass on to the daemon.
type Refusal struct {
	Revision string `json:"revision"` // the full commit, if it is known
	Reason   string `json:"reason"`   // one line, such as "it is not signed"
	Remedy   string `json:"remedy,omitempty"`
}

// Find returns the directory of `poplin sync` if configDir is its Link or a symbolic link to
// that, or "". The script in examples/sync has the same layout, but no StatusFile.
func Find(configDir string) string {
	path := filepath.Clean(configDir)
	if target, err := os.Readlink(path); err == nil && filepath.Base(target) == Link {
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		path = target
	}

	if filepath.Base(path) != Link {
		return ""
	}
	return filepath.Dir(path)
}

const maxStatusSize = 64 << 10

// Read returns the status in a directory, or nil if there is none.
func Read(dir string) (*Status, error) {
	f, err := os.OpenFile(filepath.Join(dir, StatusFile), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", f.Name())
	}

	var s Status
	if err := json.NewDecoder(io.LimitReader(f, maxStatusSize)).Decode(&s); err != nil {
		return nil, fmt.Errorf("%s: %w", f.Name(), err)
	}
	return &s, nil
}

// Hint tells `poplin sync` that a peer has another revision. label is that revision as status shows
// it, such as 4f2c9e1 or sha256:0123456789ab. It comes from gossip, and decides only whether to fetch.
func Hint(dir, label string) error {
	conn, err := net.Dial("unixgram", filepath.Join(dir, HintSocket))
	if err != nil {
		return err
	}
	defer conn.Close()

	if err := conn.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
		return err
	}
	_, err = conn.Write([]byte(label))
	return err
}

// Label abbreviates a commit or a digest as `poplin status` does.
func Label(id string) string {
	length := 7
	if strings.HasPrefix(id, "sha256:") {
		length = len("sha256:") + 12
	}
	return id[:min(length, len(id))]
}

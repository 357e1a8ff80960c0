package gitsync

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// staleMargin is how much later than after two intervals the status counts as stale.
	staleMargin = 10 * time.Second
	// maxMessage limits text that comes from a server or from documents, in bytes.
	maxMessage = 500
)

// RefusedError is a revision that was fetched, but must not reach the daemon.
type RefusedError struct{ syncstate.Refusal }

func (e *RefusedError) Error() string {
	return fmt.Sprintf("refused %s: %s\nRemedy: %s", syncstate.Label(e.Revision), e.Reason, e.Remedy)
}

func refuse(id, reason, remedy string) error {
	return &RefusedError{syncstate.Refusal{Revision: id, Reason: reason, Remedy: remedy}}
}

func refuseMissingPath(id string, s Settings) error {
	return refuse(id, "it has no directory "+s.subdirectory(), "restore the directory, or run `poplin sync setup` with another --path")
}

// reporter writes the status file, and logs changes of the status. All text from other programs passes through clean.
type reporter struct {
	file     string
	remote   remote
	lifetime time.Duration // of a status
	log      *slog.Logger

	mu      sync.Mutex
	status  syncstate.Status
	logged  string              // the last problem
	warned  []syncstate.Warning // those of the last fetch
	strays  []syncstate.Warning // for the next record
	failing bool                // the file cannot be written
}

// newReporter continues with the status of an earlier agent for the same source, if that is readable.
func newReporter(dir string, o Options, r remote) *reporter {
	status := syncstate.Status{Source: o.describe(r)}
	if former, _ := syncstate.Read(dir); former != nil && former.Source == status.Source {
		status = *former
	}

	lifetime := 2*cmp.Or(o.Interval, DefaultInterval) + staleMargin
	return &reporter{file: filepath.Join(dir, syncstate.StatusFile), remote: r, lifetime: lifetime, log: o.Log, status: status}
}

func (r *reporter) current() syncstate.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

// newest returns the last revision that the source has offered, whether it was refused or not.
func (r *reporter) newest() string {
	s := r.current()
	if s.Refused != nil {
		return s.Refused.Revision
	}
	return s.Revision
}

// update changes the status, and writes it. It does not wait for the disk, because the next agent replaces a damaged file.
func (r *reporter) update(change func(*syncstate.Status)) {
	r.mu.Lock()
	defer r.mu.Unlock()

	change(&r.status)
	r.status.StaleAfter = time.Now().Add(r.lifetime)

	content, err := json.Marshal(r.status)
	if err == nil {
		err = os.WriteFile(r.file+".new", append(content, '\n'), 0o644)
	}
	if err == nil {
		err = os.Rename(r.file+".new", r.file)
	}

	if err != nil && !r.failing {
		r.log.Error("cannot write the status", "error", err)
	}
	r.failing = err != nil
}

// record reports the result of a fetch. linked is the revision behind the link, and installed is nil unless the fetch has
// succeeded. A refusal stays while the source is unreachable.
func (r *reporter) record(linked string, source fetcher, installed *revision, switched bool, err error) Outcome {
	refused, isRefusal := errors.AsType[*RefusedError](err)
	r.update(func(s *syncstate.Status) {
		s.Revision = linked
		if tip := source.lastCommit(); tip.ID != "" {
			s.AddCommit(syncstate.Commit{ID: tip.ID, Subject: r.clean(tip.Subject)})
		}

		// The warnings about the linked revision stay until another one is installed.
		s.Warnings = slices.DeleteFunc(slices.Clone(s.Warnings), func(w syncstate.Warning) bool { return w.Code != syncstate.Incomplete })
		if installed != nil {
			s.Warnings = r.cleanWarnings(installed.warnings)
		}
		s.Warnings = slices.Concat(s.Warnings, r.cleanWarnings(source.warnings()), r.cleanWarnings(r.strays))

		if err != nil && !isRefusal {
			s.Error = r.clean(err.Error())
			return
		}

		s.Fetched = time.Now()
		s.Error = ""
		s.Refused = nil
		if isRefusal {
			s.Refused = &syncstate.Refusal{Revision: refused.Revision, Reason: r.clean(refused.Reason), Remedy: refused.Remedy}
		}
	})

	outcome := Outcome{Status: r.current(), Switched: switched, Cause: causeOf(err)}
	r.logChange(outcome)
	return outcome
}

// logChange logs a switch, and each problem or warning unless the previous fetch had the same one.
func (r *reporter) logChange(o Outcome) {
	problem := ""
	if err := o.Err(); err != nil {
		problem = err.Error()
	}

	switch {
	case o.Switched:
		r.log.Info("switched to a revision", "revision", o.Revision)
	case problem == r.logged:
	case o.Error != "":
		r.log.Error("cannot fetch", "source", o.Source, "error", o.Error)
	case o.Refused != nil:
		r.log.Error("refused a revision", "revision", o.Refused.Revision, "reason", o.Refused.Reason, "remedy", o.Refused.Remedy)
	default:
		r.log.Info("up to date again", "revision", o.Revision)
	}
	r.logged = problem

	for _, w := range o.Warnings {
		if !slices.Contains(r.warned, w) {
			r.log.Warn(w.What, "code", w.Code, "remedy", w.Remedy)
		}
	}
	r.warned = o.Warnings
}

// clean returns text as one short line, without credentials or control characters.
func (r *reporter) clean(text string) string { return cleanText(r.remote, text) }

// cleanWarnings returns a copy of warnings with clean text.
func (r *reporter) cleanWarnings(warnings []syncstate.Warning) []syncstate.Warning {
	var cleaned []syncstate.Warning
	for _, w := range warnings {
		cleaned = append(cleaned, syncstate.Warning{Code: w.Code, What: r.clean(w.What), Remedy: r.clean(w.Remedy)})
	}
	return cleaned
}

func cleanText(source remote, message string) string {
	return text.Clip(schema.Printable(strings.ReplaceAll(source.redact(message), "\n", "; ")), maxMessage)
}

package alerts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
)

const (
	// silence is the time without a report after which the notifier is down, and others take over.
	silence = 10 * notify.Interval
	// memory is how long the last report stays published, for them to see what it has told.
	memory = 10 * time.Minute
	// absence is how long an enabled notifier may stay away. systemd restarts it within seconds.
	absence = time.Minute

	maxReport  = 64 << 10
	maxFailure = 200
)

// notifier is what the daemon knows of the poplin-notify on its host.
type notifier struct {
	mu     sync.Mutex
	report notify.Report
	heard  time.Time
	// missed is when the notifier was first found enabled but silent, or zero.
	missed time.Time
}

func (n *notifier) receive(r notify.Report) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.report, n.heard = r, time.Now()
}

func (n *notifier) last() (r notify.Report, age time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()

	return n.report, time.Since(n.heard)
}

// isMissing reports whether the notifier is enabled, but has not reported for too long.
func (n *notifier) isMissing(root fs.FS) bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	if time.Since(n.heard) <= silence || !isEnabled(root) {
		n.missed = time.Time{}
		return false
	}

	n.missed = cmp.Or(n.missed, time.Now())
	return time.Since(n.missed) >= absence
}

// isEnabled reports whether systemd should run the notifier. A lab shares /etc with its machine, but has no systemd.
func isEnabled(root fs.FS) bool {
	if _, err := fs.Stat(root, "etc/systemd/system/multi-user.target.wants/"+notify.Program+".service"); err != nil {
		return false
	}

	_, err := fs.Stat(root, "run/systemd/system") // sd_booted(3)
	return err == nil
}

func (n *notifier) senders() []record.Sender {
	r, age := n.last()
	if age > memory {
		return nil
	}

	senders := slices.Clone(r.Senders)
	for i := range senders {
		senders[i].Down = age > silence
	}
	return senders
}

// Problems reports what keeps the messages of this node from arriving.
func (a *Alerts) Problems(round.Snapshot) []record.Problem {
	if a.notifier.isMissing(a.root) {
		return []record.Problem{{
			Code: "notifier-down", Subject: "notifier",
			What:   "poplin-notify is enabled, but does not run: this node sends no messages",
			Remedy: "journalctl -u poplin-notify; to do without it: systemctl disable --now poplin-notify",
		}}
	}

	r, age := a.notifier.last()

	var out []record.Problem
	for _, s := range r.Senders {
		if s.Failing && age <= silence {
			out = append(out, record.Problem{
				Code: "notify-failed", Subject: notify.TargetSubject(s.Target),
				What:   fmt.Sprintf("messages for the target %s wait in a queue: %.*s", s.Target, maxFailure, r.Failures[s.Target]),
				Remedy: "let that node reach the target, or change its URL with `poplin-notify setup`; `poplin-notify test` tries it",
			})
		} else if slices.Contains(r.Incomplete, s.Target) && age <= silence {
			out = append(out, record.Problem{
				Code: "notify-incomplete", Subject: notify.TargetSubject(s.Target),
				What:   fmt.Sprintf("some recipients of the target %s do not take its messages", s.Target),
				Remedy: "`poplin-notify test` shows the error; correct the recipients with `poplin-notify setup`",
			})
		}
	}
	return out
}

// Run serves the notifier until ctx ends. The network must work without it, so a failure is only logged.
func (a *Alerts) Run(ctx context.Context) error {
	if err := companion.Serve(ctx, a.o.RunDir, notify.Program, a.handler()); err != nil {
		a.o.Log.Error("cannot serve poplin-notify", "error", err)
	}
	return nil
}

// Cleanup removes the socket that a daemon has left behind.
func Cleanup(runDir string) error { return companion.Remove(runDir, notify.Program) }

// handler has all that a notifier can ask of the daemon.
func (a *Alerts) handler() http.Handler {
	mux := http.NewServeMux()

	// One feed at a time, so that many connections do not take all processors.
	var reading sync.Mutex
	mux.HandleFunc("GET "+notify.FeedPath, func(w http.ResponseWriter, _ *http.Request) {
		feed, isKnown := func() (notify.Feed, bool) {
			reading.Lock()
			defer reading.Unlock()

			c := a.read()
			return c.feed(), c.status.Ready || len(c.ownAlerts()) > 0
		}()

		if !isKnown {
			http.Error(w, "it is still starting", http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(feed) // fails only if the notifier has disconnected
	})

	mux.HandleFunc("PUT "+notify.ReportPath, func(w http.ResponseWriter, r *http.Request) {
		var report notify.Report
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxReport)).Decode(&report)
		if err == nil {
			err = checkReport(report)
		}

		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		a.notifier.receive(report)
	})

	return mux
}

func checkReport(r notify.Report) error {
	if len(r.Senders) > record.MaxSenders {
		return errors.New("too many targets")
	}
	if slices.ContainsFunc(r.Senders, func(s record.Sender) bool { return !notify.IsTargetName(s.Target) }) {
		return errors.New("invalid name of a target")
	}
	return nil
}

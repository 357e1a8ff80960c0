package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/targets"
	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/tracker"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	daemonTimeout = 5 * time.Second
	// stopGrace is how long a message that is on its way may take at the end. If it were cut off, it might arrive twice.
	stopGrace = 10 * time.Second
)

// service follows the daemon, and sends the messages.
type service struct {
	log    *slog.Logger
	daemon *companion.Client
	file   *stateFile
	clock  clock
	// settingsTime is when the settings were written.
	settingsTime time.Time

	// attempts has the goroutines that wait for a target, and background their context.
	attempts   sync.WaitGroup
	background context.Context

	mu      sync.Mutex
	outlets []*outlet
	// daemonError is the result of the last call of the daemon.
	daemonError error
}

// outlet is a target with its state.
type outlet struct {
	name    string
	target  *targets.Target
	tracker *tracker.Tracker
}

// run runs the service until ctx ends.
func run(ctx context.Context, o options, log *slog.Logger) error {
	settings, err := loadSettings(o.configDir)
	if err != nil {
		return err
	}
	if settings.isEmpty() {
		return errNoSettings
	}

	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()

	s := &service{
		log: log, daemon: companion.NewClient(o.runDir, notify.Program), file: newStateFile(o.stateDir, log), background: background,
	}
	if info, err := os.Stat(settingsPath(o.configDir)); err == nil {
		s.settingsTime = info.ModTime()
	}
	s.clock.readSkipFile()

	saved := s.file.load()
	for _, t := range settings.Targets {
		target, _ := targets.Parse(t.URL) // loadSettings has parsed it
		added := &outlet{t.Name, target, tracker.New(t.Name, t.Commits, saved.Targets[t.Name], s.clock.now())}
		if !saved.SettingsTime.Equal(s.settingsTime) {
			added.tracker.RetryNow()
		}
		s.outlets = append(s.outlets, added)
	}
	log.Info("started", "version", version(), "targets", len(s.outlets), "heartbeat", settings.Heartbeat != "")

	s.step(ctx)
	if settings.Heartbeat != "" {
		ping := func(ctx context.Context) error { return targets.Ping(ctx, settings.Heartbeat) }
		s.attempts.Go(func() { heartbeat{log: log, ping: ping, obstacle: s.obstacle}.run(ctx) })
	}
	for wake.Wait(ctx, time.After(notify.Interval)) {
		s.step(ctx)
	}

	defer time.AfterFunc(stopGrace, cancel).Stop()
	s.attempts.Wait()

	// The other notifiers must not repeat the last message.
	_, _ = s.exchange(background) // without a daemon, they cannot be told
	return nil
}

// step reads the alerts once, and starts the messages that are due.
func (s *service) step(ctx context.Context) {
	feed, err := s.exchange(ctx)
	if ctx.Err() != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case err != nil && s.daemonError == nil:
		s.log.Warn("the daemon does not answer", "error", err)
	case err == nil && s.daemonError != nil:
		s.log.Info("the daemon answers")
	}
	s.daemonError = err

	now := s.clock.now()
	for _, o := range s.outlets {
		if err == nil {
			o.tracker.Observe(*feed, now)
		} else {
			o.tracker.ObserveSilence(hostname(), err, now)
		}
		s.sendNext(o)
	}
	s.save()

	// A test skips time once it sees an alert. The trackers must have seen that alert before.
	s.clock.readSkipFile()
}

func (s *service) exchange(ctx context.Context) (*notify.Feed, error) {
	report := notify.Report{Failures: map[string]string{}}

	s.mu.Lock()
	for _, o := range s.outlets {
		report.Senders = append(report.Senders, o.tracker.Sender(s.clock.now()))
		report.Failures[o.name] = o.tracker.Failure()
		if o.tracker.MissesRecipients(s.clock.now()) {
			report.Incomplete = append(report.Incomplete, o.name)
		}
	}
	s.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, daemonTimeout)
	defer cancel()

	feed, err := notify.Exchange(ctx, s.daemon, report)
	if cause, found := errors.AsType[*net.OpError](err); found {
		err = cause // without the made-up URL of the socket
	}
	return feed, err
}

// sendNext starts the next message of a target, if one is due. The caller holds mu.
func (s *service) sendNext(o *outlet) {
	batch, found := o.tracker.Next(s.clock.now())
	if !found {
		return
	}

	s.attempts.Go(func() {
		message := compose(batch)
		err := o.target.Send(s.background, message)

		s.mu.Lock()
		defer s.mu.Unlock()

		before := o.tracker.Failure()
		switch outcome := o.tracker.Done(batch, err, s.clock.now()); {
		case err == nil:
			s.log.Info("sent a message", "target", o.name, "title", message.Title)
		case outcome == tracker.Sent:
			s.log.Warn("sent a message to some recipients; it waits for the others", "target", o.name, "title", message.Title, "error", err)
		case outcome == tracker.GivenUp:
			batch.Form = tracker.Full
			s.log.Error("gave up a message", "target", o.name, "title", compose(batch).Title, "error", err)
		case outcome == tracker.Shortened:
			s.log.Warn("cannot send a message; a shorter one follows", "target", o.name, "error", err)
		case err.Error() != before:
			s.log.Warn("cannot send a message; it waits in the queue", "target", o.name, "error", err)
		}
		s.save()
	})
}

// save writes the state. The caller holds mu.
func (s *service) save() {
	states := map[string]tracker.State{}
	for _, o := range s.outlets {
		states[o.name] = o.tracker.Saved()
	}
	s.file.save(savedState{Targets: states, SettingsTime: s.settingsTime})
}

// obstacle returns why this host could not deliver an alert, or nil. A host without targets answers only for its daemon.
func (s *service) obstacle() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.daemonError != nil:
		return errors.New("the daemon does not answer")
	case len(s.outlets) > 0 && !slices.ContainsFunc(s.outlets, func(o *outlet) bool { return o.tracker.Works(s.clock.now()) }):
		return errors.New("no target takes messages")
	}
	return nil
}

func hostname() string {
	name, err := os.Hostname()
	if err != nil {
		return "this host"
	}
	return name
}

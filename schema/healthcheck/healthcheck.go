// Package healthcheck judges the results of Docker's health checks. The daemon and the deployer must agree on them.
//
// An export freezes the cgroups of containers. Docker does not know that, and counts each check that runc refuses as a failure.
// The container is then unhealthy until its next check, which may be minutes away.
package healthcheck

import (
	"cmp"
	"slices"
	"strings"
)

// The values of State.Status.
const (
	Starting  = "starting"
	Healthy   = "healthy"
	Unhealthy = "unhealthy"
)

// Constants of Docker.
const (
	defaultRetries = 3
	maxLog         = 5
)

// State is State.Health of `docker inspect`.
type State struct {
	Status        string
	FailingStreak int
	Log           []Result // the newest one is last
}

// Config is Config.Healthcheck of `docker inspect`.
type Config struct{ Retries int }

// Result is the outcome of one check.
type Result struct {
	ExitCode int // -1 if the command has not run to its end
	Output   string
}

func (r Result) isRefused() bool {
	return r.ExitCode == -1 && strings.Contains(r.Output, "cannot exec in a paused container")
}

// WithoutPause returns the status that the container had before a freeze, if no check has run since. Otherwise it returns Status.
//
// The log has only five results. If all were refused, the container counts as healthy, even if it was not before.
func (s State) WithoutPause(c Config) string {
	if s.Status != Unhealthy || len(s.Log) == 0 || !s.Log[len(s.Log)-1].isRefused() {
		return s.Status
	}

	failures := s.FailingStreak
	for i, r := range s.Log[max(len(s.Log)-s.FailingStreak, 0):] {
		switch {
		case !r.isRefused():
		case i == 0: // the pause may also have caused the failures that the log has dropped
			failures = min(failures, len(s.Log)) - 1
		default:
			failures--
		}
	}

	switch {
	case failures >= cmp.Or(c.Retries, defaultRetries):
		return Unhealthy
	case len(s.Log) < maxLog && !slices.ContainsFunc(s.Log, func(r Result) bool { return r.ExitCode == 0 }):
		return Starting
	}
	return Healthy
}

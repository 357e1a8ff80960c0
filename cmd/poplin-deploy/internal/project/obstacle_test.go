package project

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// The obstacle appears after each command of a turn that removes a service, replaces one, and starts one beside its old version.
func TestObstacleInterruptsATurn(t *testing.T) {
	for _, stopsCache := range []bool{false, true} {
		for commands, isReached := 0, true; isReached; commands++ {
			simulate(t, func(t *testing.T, f *fake) {
				isReached = f.deployWithObstacle(commands, stopsCache)

				if o := f.Outcome(); o.Broken != "" || o.Unfinished || len(f.containers) != 3 {
					t.Errorf("after %d commands: %+v", commands, o)
				}
				if hasWaited := !f.IsObstructed(); hasWaited && !f.of("cache")[0].Runs() {
					t.Errorf("after %d commands: the unchanged service stays down", commands)
				}
			})
		}
	}
}

// deployWithObstacle reports whether the turn has so many commands. With stopsCache, the unchanged service also stops, as at a
// restart of Docker.
func (f *fake) deployWithObstacle(commands int, stopsCache bool) (isReached bool) {
	const unchanged = "cache: {image: cache, restart: always}, "
	f.deploy("{"+unchanged+"old: {image: old}, db: {image: db}, web: {image: web"+startFirst+"}}", "")
	f.begin("{"+unchanged+"db: {image: db2}, web: {image: web2"+startFirst+"}}", Request{})

	done := 0
	f.afterCommand = func() {
		isStop := func(event string) bool { return strings.HasPrefix(event, "stop") }
		if f.IsObstructed() && slices.ContainsFunc(f.events, isStop) {
			f.t.Fatalf("after %d commands: %q", commands, f.events)
		}

		if done == commands {
			f.obstructedUntil = time.Now().Add(time.Hour)
		}
		if done == commands && stopsCache {
			f.act("stop", f.of("cache")[0])
		}

		done++
		f.events = nil
	}

	f.afterCommand()
	f.Deploy(f.t.Context())
	return done > commands
}

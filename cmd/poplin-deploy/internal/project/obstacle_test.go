package project

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// The obstacle appears after each command of a turn. Its repair stops the unchanged service, as a restart of Docker does.
func TestObstacleInterruptsATurn(t *testing.T) {
	const unchanged = "cache: {image: cache}, "

	for commands, hasEnded := 0, false; !hasEnded; commands++ {
		simulate(t, func(t *testing.T, f *fake) {
			f.deploy("{"+unchanged+"old: {image: old}, db: {image: db}, web: {image: web, depends_on: {db: {condition: service_started}}}}", "")
			f.begin("{"+unchanged+"db: {image: db2}, web: {image: web2, depends_on: {db: {condition: service_started}}}}", Request{})

			left := commands
			f.afterCommand = func() {
				isStop := func(event string) bool { return strings.HasPrefix(event, "stop") }
				if f.IsObstructed() && slices.ContainsFunc(f.events, isStop) {
					t.Fatalf("after %d commands: %q", commands, f.events)
				}

				if left--; left == -1 {
					f.obstructedUntil = time.Now().Add(time.Hour)
					f.act("stop", f.of("cache")[0])
				}
				f.events = nil
			}

			f.afterCommand()
			f.Deploy(t.Context())
			hasEnded = left >= 0

			if o := f.Outcome(); o.Broken != "" || o.Unfinished || len(f.containers) != 3 {
				t.Errorf("after %d commands: %+v", commands, o)
			}
			if hasWaited := !f.IsObstructed(); hasWaited && !f.of("cache")[0].Runs() {
				t.Errorf("after %d commands: the unchanged service stays down", commands)
			}
		})
	}
}

package project

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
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
	f.begin("{"+unchanged+"db: {image: db2}, web: {image: web2"+startFirst+"}}", state.Request{})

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

// A changed network and a removal both stop all containers after one drain.
func TestObstacleDuringADrainStopsNothing(t *testing.T) {
	const file = "{web: {image: web}, db: {image: db}}\nnetworks: {n: {name: default, internal: %t}}"

	for _, removes := range []bool{false, true} {
		simulate(t, func(t *testing.T, f *fake) {
			f.networks = append(f.networks, docker.Resource{ID: "n", Name: "default", Labels: map[string]string{docker.ProjectLabel: "shop"}})
			f.deploy(fmt.Sprintf(file, false), "")
			f.balancer = drainObserver{f, func([]string) { f.obstructedUntil = time.Now().Add(time.Hour) }}

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			if !removes {
				f.begin(fmt.Sprintf(file, true), state.Request{})
				f.Deploy(ctx)
			} else if f.Remove(ctx) == nil {
				t.Error("the removal has succeeded")
			}

			if len(f.draining) == 0 || len(f.containers) != 2 || !f.containers[0].Runs() || !f.containers[1].Runs() {
				t.Errorf("removes: %t, drained: %q, events: %q", removes, f.draining, f.events)
			}
		})
	}
}

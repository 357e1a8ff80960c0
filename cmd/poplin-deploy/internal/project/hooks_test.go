package project

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// recordHooks adds the pre_start hooks that the deployer runs to the events. Their commands are those of Exec.
func (f *fake) recordHooks() {
	f.intercept(func(ctx context.Context, args []string, out *docker.Output) error {
		file, _ := os.ReadFile(f.path("private/hook"))

		switch {
		case slices.Contains(args, "run"):
			f.events = append(f.events, "pre_start")
			if strings.Contains(string(file), "typo") {
				return &docker.CommandError{Message: "not found"}
			}
		case args[0] == "wait" && strings.Contains(string(file), "hang"):
			<-ctx.Done()
			return context.Cause(ctx)
		case args[0] == "wait" && strings.Contains(string(file), "fail"):
			out.Stdout = "7\n"
		case args[0] == "wait":
			out.Stdout = "0\n"
		}
		return nil
	})
}

func TestHooksRunWithStartFirst(t *testing.T) {
	const project = "{web: {image: %s, pre_start: [{command: [%s]}], pre_stop: [{command: [echo, $$A]}]" + startFirst + "}}"

	simulate(t, func(t *testing.T, f *fake) {
		f.recordHooks()
		f.deploy(fmt.Sprintf(project, "v1", "migrate"), "")
		f.wantEvents("start v1") // compose runs the first hook

		f.deploy(fmt.Sprintf(project, "v2", "migrate"), "")
		f.wantEvents("pre_start", "start v2", "exec $A", "stop v1")

		for command, want := range map[string]string{
			"fail": "its hook pre_start[0] has exited with code 7", "hang": "a hook has not ended after 1h0m0s",
			"typo": "its hook pre_start[0] cannot run: not found",
		} {
			f.deploy(fmt.Sprintf(project, "v3", command), "service web cannot start: "+want)
			f.wantEvents("pre_start")
			if f.Outcome().Culprit != "web" {
				t.Error("the host would repeat the hook by itself")
			}

			f.deploy(fmt.Sprintf(project, "v2", "migrate"), "")
			f.wantEvents()
		}

		f.must(f.Remove(t.Context()))
		f.wantEvents("exec $A", "stop v2")
	})
}

func TestUnfinishedPostStartRunsAgain(t *testing.T) {
	const project = "{app: {image: app, post_start: [{command: [register]}]}}"

	simulate(t, func(t *testing.T, f *fake) {
		ctx, kill := context.WithCancel(t.Context())
		defer kill()
		f.intercept(func(ctx context.Context, args []string, _ *docker.Output) error {
			if slices.Contains(args, "--detach") {
				kill()
			}
			return ctx.Err()
		})

		f.begin(project, state.Request{})
		f.Deploy(ctx)
		f.open("shop")
		f.Deploy(t.Context())
		f.wantEvents("start app", "stop app", "start app")

		f.deploy(project, "")
		f.wantEvents()
	})
}

func TestHangingPreStopDoesNotBlockARevert(t *testing.T) {
	const project = "{app: {image: %s, pre_stop: [{command: [hang]}]}}"

	simulate(t, func(t *testing.T, f *fake) {
		f.recordHooks()
		f.deploy(fmt.Sprintf(project, "sick"), "service app fails its health check")

		began := time.Now()
		if f.deploy(fmt.Sprintf(project, "good"), ""); time.Since(began) > 2*f.host.StartTimeout {
			t.Errorf("the repair took %s", time.Since(began))
		}
	})
}

func TestImagesOfHooksAndMountsArePrepared(t *testing.T) {
	for _, field := range []string{"pre_start: [{image: tool}]", "volumes: [{type: image, source: tool, target: /t}]"} {
		simulate(t, func(t *testing.T, f *fake) {
			project := "{app: {image: app, " + field + "}}"
			s := f.withStore()
			s.push("app", "app1")
			f.refuses(project, state.Request{}, "cannot get the image tool")

			s.push("tool", "tool1")
			f.deploy(project, "")
			s.push("tool", "tool2")
			s.prune()
			f.deploy(project, "")
			f.wantEvents()
			s.wantImages("app1", "tool1")

			f.begin(project, state.Request{Pull: true})
			f.Deploy(t.Context())
			f.wantEvents("stop app1", "start app1")
		})
	}
}

func TestKeysThatCannotRun(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.refuses("{app: {image: a, pre_start: [{per_replica: true}]}}", state.Request{}, "for each replica")
		f.refuses("{app: {provider: {type: cloud}}}", state.Request{}, "has a provider")

		f.deploy("{app: {image: a, pull_policy: daily, future: {a: b}}}\njobs: {backup: {image: a}}", "")
		f.wantWarning("despite `pull_policy: daily`")
		f.wantWarning("does not run the section `jobs`")
	})
}

func TestPostStartRunsIfComposeIgnoresIt(t *testing.T) {
	for version, want := range map[string][]string{"2.26.1": {"start app", "exec register"}, "2.30.0": {"start app"}, "": {"start app"}} {
		simulate(t, func(_ *testing.T, f *fake) {
			f.recordHooks()
			f.afterCommand = func() {
				for _, c := range f.containers {
					c.Config.Labels[docker.VersionLabel] = version
				}
			}

			f.deploy("{app: {image: app, post_start: [{command: [register]}]}}", "")
			f.wantEvents(want...)
		})
	}
}

func TestFailedPostStartIsNotRepeatedByItself(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.afterCommand = func() {
			for _, c := range f.containers {
				c.Config.Labels[docker.VersionLabel] = "2.26.1"
			}
		}

		f.deploy("{app: {image: app, post_start: [{command: [fail]}]}}",
			"service app cannot start: its hook post_start[0] has exited with code 7")
		if f.wantDown(2*quietTime, ""); f.Outcome().Culprit != "app" {
			t.Error("the project asks for another turn")
		}

		f.intercept(func(context.Context, []string, *docker.Output) error {
			time.Sleep(5 * time.Second)
			return nil
		})
		f.deploy("{app: {image: crash, post_start: [{command: [fail]}]}}", "service app has exited with code 3")
	})
}

func TestPreStopOfARemovedServiceRuns(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.deploy("{app: {image: app}, old: {image: old, scale: 2, pre_stop: [{command: [flush]}]}}", "")

		_, err := f.prepare("{app: {image: superseded}}", state.Request{})
		f.must(err)
		f.deploy("{app: {image: app}}", "")
		f.wantEvents("exec flush", "exec flush", "stop old", "stop old")
	})
}

func TestFailedPreStopIsAWarning(t *testing.T) {
	const project = "{app: {image: %s, pre_stop: [{command: [fail]}]}}"

	simulate(t, func(_ *testing.T, f *fake) {
		f.deploy(fmt.Sprintf(project, "v1"), "")
		f.deploy(fmt.Sprintf(project, "v2"), "")
		f.open("shop")
		f.wantWarning("shop-app was stopped, although its hook pre_stop[0] has exited with code 7")

		f.deploy(fmt.Sprintf(project, "v2"), "")
		f.wantWarning("")
	})
}

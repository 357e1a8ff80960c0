package project

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

const builtOrPulled = "{app: {image: shop, build: {context: ./app, dockerfile: Dockerfile}}}"

func TestBuildDoesNotFallBackToItsImage(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		s := f.withStore()
		s.imageOf = map[string]string{"app": "shop"}
		s.push("shop", "upstream")
		f.deploy(builtOrPulled, "")
		f.wantEvents("start upstream")
		f.open("shop")
		f.wantWarning("runs the image shop without a build, because the commit has no app/Dockerfile")

		f.committed = map[string]string{"app/Dockerfile": "FROM scratch"}
		f.deploy(builtOrPulled, "")
		f.wantEvents("stop upstream", "start app1")
		f.wantWarning("")

		f.committed = map[string]string{"app/docker/Dockerfile": "FROM scratch"}
		f.refuses(builtOrPulled, state.Request{}, "the commit has no app/Dockerfile")
		f.refuses("{renamed: {image: shop, build: {context: ./app, dockerfile: Dockerfile}}}", state.Request{}, "has no app/Dockerfile")

		f.committed = nil
		f.deploy(builtOrPulled, "")
		f.wantEvents("stop app1", "start upstream")
	})
}

func TestImageIsPulledWhenItsBuildIsRemoved(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		s := f.withStore()
		s.imageOf = map[string]string{"app": "shop"}
		f.committed = map[string]string{"app/Dockerfile": "FROM scratch"}
		f.deploy(builtOrPulled, "")

		for _, other := range []string{"job1", "job2", "job3"} {
			s.push(other, other)
			f.deploy("{app: {image: shop}, other: {image: "+other+"}}", "")
			f.wantWarning("the last build of shop still runs")
		}

		s.push("shop", "upstream")
		f.deploy("{app: {image: shop}}", "")
		f.wantEvents("stop app1", "start upstream")
	})
}

func TestChangedBaseIsBuiltFirst(t *testing.T) {
	for _, c := range []struct{ recipe, fields string }{
		{"FROM b", ", additional_contexts: {b: 'service:base'}"},
		{"from --platform=$P \\\n shop-base:latest AS b", ""},
		{"FROM scratch\nCOPY --from=shop-base / /", ""},
		{"ARG B\nFROM $B", ", args: {B: shop-base}"},
	} {
		simulate(t, func(t *testing.T, f *fake) {
			s := f.withStore()
			var order []string
			f.intercept(func(_ context.Context, args []string, _ *docker.Output) error {
				if slices.Contains(args, "build") {
					order = append(order, args[len(args)-1])
				}
				return nil
			})

			project := `
  app: {build: {context: ./app, dockerfile: Dockerfile` + c.fields + `}}
  base: {build: {context: ./base, dockerfile: Dockerfile}, scale: 0}
  other: {build: {context: ./other, dockerfile_inline: "FROM debian:$V"}}
  unused: {build: {context: ./base, dockerfile: Dockerfile}, scale: 0}`
			f.committed = map[string]string{"app/Dockerfile": c.recipe, "base/Dockerfile": "FROM debian:12"}
			f.deploy(project, "")

			order = nil
			f.committed["base/Dockerfile"] = "FROM debian:13 AS shop-app\nFROM my/shop-app\nCOPY --from=shop-app /shop-other /"
			f.deploy(project, "")
			f.wantEvents("stop app1", "start app2")

			s.prune()
			f.deploy(project, "")
			if !slices.Equal(order, []string{"base", "app"}) {
				t.Errorf("%q: built %q", c.recipe, order)
			}
		})
	}
}

func TestEndlessBuildsHoldUpNoRevert(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		s := f.withStore()
		s.imageOf = map[string]string{"app": "shop"}
		f.committed = map[string]string{"app/Dockerfile": "FROM scratch"}
		f.intercept(func(ctx context.Context, args []string, _ *docker.Output) error {
			if slices.Contains(args, "build") && args[2] != "shop" {
				<-ctx.Done()
			}
			return ctx.Err()
		})

		s.push("bad", "crash")
		f.deploy(builtOrPulled, "")
		f.deploy("{app: {image: bad}}", "service app has exited with code 3")
		s.prune()

		// Only one goroutine at a time may use the fake, so each begins at a time of its own.
		start := func(name, project string) *fake {
			other := *f
			other.waits = nil
			other.open(name)

			done := make(chan struct{})
			t.Cleanup(func() { <-done })
			go func() {
				defer close(done)
				_, _ = other.prepare(project, state.Request{})
			}()

			time.Sleep(time.Millisecond)
			synctest.Wait()
			return &other
		}
		wantWait := func(of *fake, want string) {
			t.Helper()
			if synctest.Wait(); of.waits[len(of.waits)-1] != want {
				t.Errorf("%s waits for %q, want %q", of.name, of.waits, want)
			}
		}

		const ownTag = "{site: {build: {context: ./app, dockerfile: Dockerfile}}}"
		wantWait(start("staging", builtOrPulled), "its build of app")
		wantWait(start("blog", ownTag), "its build of site")
		wiki := start("wiki", ownTag)
		wantWait(wiki, "the build of the project staging or blog")

		began := time.Now()
		_, err := f.prepare(builtOrPulled, state.Request{})
		if err != nil || time.Since(began) > 0 {
			t.Errorf("the revert has waited for %s: %v", time.Since(began), err)
		}
	})
}

func TestRebuiltJobRunsOnlyWithANewServer(t *testing.T) {
	const project = "{app: {build: {context: ./, dockerfile: Dockerfile}}, job: {build: {context: ./, dockerfile: Dockerfile}}}"

	simulate(t, func(t *testing.T, f *fake) {
		s := f.withStore()
		f.committed = map[string]string{"Dockerfile": "FROM upstream"}
		f.deploy(project, "")
		s.prune()
		f.deploy(project, "")

		s.builds["job"]-- // its next build is cached
		f.begin(project, state.Request{Pull: true})
		f.Deploy(t.Context())
		f.wantEvents("stop app1", "start app2", "start job2")

		f.committed["source"] = ""
		f.deploy(project, "")
		s.prune()
		delete(f.committed, "source")
		f.deploy(project, "")
		f.wantEvents("stop app3", "start app4")
	})
}

func TestBuildsDoNotPileUp(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		s := f.withStore()
		for version := range 8 {
			s.imageOf = map[string]string{"app": fmt.Sprint("shop:", version)}
			f.committed = map[string]string{"app/Dockerfile": fmt.Sprint("FROM debian:", version/2)}
			f.deploy(fmt.Sprintf("{app: {image: 'shop:%d', build: {context: ./app, dockerfile: Dockerfile}}}", version), "")
		}
		s.wantImages("app3", "app4")

		for range 3 {
			f.refuses("{next: {build: {context: ./app, dockerfile: Dockerfile}}, db: {image: typo}}", state.Request{},
				"cannot get the image")
		}
		s.wantImages("app3", "app4", "next3")
	})
}

func TestBaseOfAnInactiveProfileIsNamed(t *testing.T) {
	const project = "\n  app: {build: {context: ./, dockerfile_inline: FROM base}}"

	simulate(t, func(_ *testing.T, f *fake) {
		s := f.withStore()
		f.intercept(func(_ context.Context, args []string, out *docker.Output) error {
			if slices.Contains(args, "--profile=*") {
				out.Stdout += "\n  tools: {image: base, build: {context: /base}}"
			}
			return nil
		})

		f.deploy(project, "")
		f.wantWarning("")

		s.load("base", "by hand")
		f.deploy(project, "")
		f.wantWarning("service tools is inactive")
	})
}

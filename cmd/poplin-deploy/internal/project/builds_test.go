package project

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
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
		f.refuses(builtOrPulled, Request{}, "the commit has no app/Dockerfile")
		f.refuses("{renamed: {image: shop, build: {context: ./app, dockerfile: Dockerfile}}}", Request{}, "has no app/Dockerfile")

		f.committed = nil
		f.deploy(builtOrPulled, "")
		f.wantEvents("stop app1", "start upstream")
	})
}

func TestImageIsPulledWhenItsBuildIsRemoved(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		s := f.withStore()
		s.imageOf = map[string]string{"app": "shop"}
		s.push("shop", "upstream")
		f.committed = map[string]string{"app/Dockerfile": "FROM scratch"}

		f.deploy(builtOrPulled, "")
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
			f.withStore()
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
			f.committed["base/Dockerfile"] = "FROM debian:13"
			f.deploy(project, "")
			f.wantEvents("stop app1", "start app2")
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
				_, _ = other.prepare(project, Request{})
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
		_, err := f.prepare(builtOrPulled, Request{})
		if err != nil || time.Since(began) > 0 {
			t.Errorf("the revert has waited for %s: %v", time.Since(began), err)
		}
	})
}

package project

import (
	"fmt"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

func TestRegistryDoesNotReplaceAnImageOfTheHost(t *testing.T) {
	const project = "{a: {image: mine}, b: {image: namesake}, c: {image: pulled}}"

	for _, containerd := range []bool{false, true} {
		simulate(t, func(t *testing.T, f *fake) {
			s := f.withStore()
			s.containerd = containerd
			s.load("mine", "mine1")
			s.load("namesake", "own")
			s.push("namesake", "foreign")
			s.push("pulled", "old")
			f.must(f.docker(t.Context(), "pull", "pulled"))
			s.push("pulled", "new")

			f.deploy(project, "")
			f.wantEvents("start mine1", "start own", "start new")

			delete(s.remote, s.origin("pulled", "new"))
			s.push("pulled", "newest")
			f.begin(project, state.Request{Pull: true})
			f.Deploy(t.Context())
			f.wantEvents("stop new", "start newest")
		})
	}
}

func TestOnlyImagesThatTheDeployerBroughtAreRemoved(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		s := f.withStore()
		run := func(id, wantError string) {
			s.push("app:"+id, id)
			f.deploy(fmt.Sprintf("{app: {image: 'app:%s', restart: always}}", id), wantError)
		}

		f.open("blog")
		run("removed", "")
		s.prune()
		f.must(f.Remove(t.Context()))

		f.open("shop")
		s.load("app:hosts", "hosts")
		run("hosts", "")
		delete(s.tags, "app:hosts") // only the deployer's tag is left
		run("removed", "")
		run("tagged", "")
		s.tags["backup"] = "tagged"

		for _, id := range []string{"v1", "v2", "v3", "v4"} {
			run(id, "")
			f.open("shop")
		}
		s.wantImages("hosts", "removed", "tagged", "v3", "v4")

		run("sick", "service app fails its health check")
		run("crash", "service app has exited with code 3")
		s.wantImages("crash", "hosts", "removed", "tagged", "v3", "v4")

		s.push("next", "prepared")
		_, err := f.prepare("{app: {image: next}}", state.Request{})
		f.must(err)
		f.open("blog")
		run("v4", "")
		s.wantImages("crash", "hosts", "prepared", "removed", "tagged", "v3", "v4")
	})
}

func TestPruneRepeatsNoJobAndMovesNoTag(t *testing.T) {
	const project = "{app: {build: {context: ./, dockerfile: Dockerfile}}, job: {build: {context: ./, dockerfile: Dockerfile}}, " +
		"seed: {image: seed}, gone: {image: gone}}"

	simulate(t, func(t *testing.T, f *fake) {
		s := f.withStore()
		f.committed = map[string]string{"Dockerfile": "FROM scratch"}
		s.push("seed", "job-a")
		s.push("gone", "job-b")
		f.deploy(project, "")

		s.push("seed", "job-a2")
		s.push("gone", "job-b2")
		delete(s.remote, s.origin("gone", "job-b"))

		for i := range 2 {
			s.prune()
			f.open("shop")
			f.deploy(fmt.Sprint(project, " # ", i), "")
			f.wantEvents()
		}
		s.wantImages("app1", "job-a", "job-b2", "job3")

		f.begin("{gone: {image: gone}}", state.Request{Pull: true})
		f.Deploy(t.Context())
		f.wantEvents("stop app1", "start job-b2")
	})
}

func TestRevertAfterAPruneGetsTheSameImage(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		s := f.withStore()
		s.push("app:1", "first")
		s.push("app:2", "second")
		f.deploy("{app: {image: 'app:1'}}", "")
		f.deploy("{app: {image: 'app:2'}}", "")

		s.prune()
		s.push("app:1", "moved")
		f.deploy("{app: {image: 'app:1'}}", "")
		f.wantEvents("stop second", "start first")
	})
}

func TestRevertNeedsNoRegistry(t *testing.T) {
	const project = "{app: {image: 'app:%d', pull_policy: always}}"

	simulate(t, func(_ *testing.T, f *fake) {
		s := f.withStore()
		s.push("app:1", "good")
		s.push("app:2", "crash")
		f.deploy(fmt.Sprintf(project, 1), "")
		f.deploy(fmt.Sprintf(project, 2), "service app has exited with code 3")

		clear(s.remote)
		f.deploy(fmt.Sprintf(project, 1), "")
		f.wantWarning("the revert takes the host's copy of app:1")

		f.refuses(fmt.Sprintf(project, 1)+" # no revert", state.Request{}, "cannot get the image")
		f.refuses("{app: {image: other, pull_policy: never}}", state.Request{}, "the host lacks the image other")
	})
}

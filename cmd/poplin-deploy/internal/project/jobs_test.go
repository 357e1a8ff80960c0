package project

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
)

func TestJobRunsAgainIfItsResultsAreGone(t *testing.T) {
	const project = "{db: {image: %s, volumes: [%s]}, init: {image: job, depends_on: {db: {condition: service_started}}}}"
	const first, second = "{type: bind, source: ./one, target: /d}", "{type: bind, source: ./two, target: /d}"
	const settings = "{type: bind, source: ./compose.yaml, target: /settings}"

	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(fmt.Sprintf(project, "db1", first), "")
		f.deploy(fmt.Sprintf(project, "db2", first), "")
		f.wantEvents("stop db1", "start db2")

		f.deploy(fmt.Sprintf(project, "db2", second), "")
		f.wantEvents("stop db2", "start db2", "start job")
		f.deploy(fmt.Sprintf(project, "db2", first), "")
		f.wantEvents("stop db2", "start db2")

		f.deploy(fmt.Sprintf(project, "db1", settings), "")
		f.deploy(fmt.Sprintf(project, "db2", settings), "")
		f.wantEvents("stop db1", "start db2", "start job")
		f.deploy(fmt.Sprintf(project, "db1", settings), "")
		f.wantEvents("stop db2", "start db1", "start job")

		f.deploy(fmt.Sprintf(project, "db1", settings), "")
		f.wantEvents()
	})
}

func TestJobMayWaitForAServiceThatNeedsItsHealth(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.afterCommand = func() {
			if len(f.of("app")) > 0 && f.of("setup")[0].Runs() {
				t.Error("app has not waited for the end of the job")
			}
		}
		f.deploy(`
  setup: {image: setup}
  db: {image: db, depends_on: {setup: {condition: service_healthy}}}
  app: {image: app, depends_on: {setup: {condition: service_completed_successfully}}}`, "")
		f.wantEvents("start setup", "start db", "start app")

		f.act("stop", f.of("db")[0])
		f.instance = "after a reboot"
		f.Watch(t.Context())
		f.wantEvents("stop db", "start db")
	})
}

func TestSlowJobIsNamed(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "slow job", "web"), "")

		want := []string{"", "shop-migrate, which has not ended; it may take 1h0m0s, and `docker kill shop-migrate` ends the turn", ""}
		if !slices.Equal(f.waits, want) {
			t.Errorf("got %q", f.waits)
		}
	})
}

func TestWorkerMayEndAndRestart(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		for version := range 10 {
			f.deploy(fmt.Sprintf("{worker: {image: periodic, restart: always}, web: {image: v%d}}", version), "")
		}
		f.wantDown(2*freshTime, "")

		f.deploy("{web: {image: periodic, restart: always}}", "")
		f.wantDown(freshTime, "service web has exited and restarted")
	})
}

func TestJobThatEndsJustBeforeATurnIsNotRepeated(t *testing.T) {
	const project = "{import: {image: import}, web: {image: %s}}"

	for name, restartsDocker := range map[string]bool{"by itself": false, "with Docker": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(_ *testing.T, f *fake) {
				f.deploy(fmt.Sprintf(project, "web1"), "")
				f.wantDown(time.Minute, "")

				// The deployer does not look at the containers while it prepares a commit, and waits for its turn.
				f.of("import")[0].State.Status = docker.Exited
				if restartsDocker {
					f.instance += " again"
				}

				f.deploy(fmt.Sprintf(project, "web2"), "")
				if got := slices.Contains(f.events, "start import"); got != restartsDocker {
					t.Errorf("the events are %q", f.events)
				}
			})
		})
	}
}

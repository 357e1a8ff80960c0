package project

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/overlay/durable"
)

const startFirst = ", deploy: {update_config: {order: start-first}}"

// stack returns three services with these images. More fields may follow an image.
func stack(db, migrate, web string) string {
	return fmt.Sprintf(`
  db: {image: %s, volumes: [{type: volume, target: /data}]}
  migrate: {image: %s, depends_on: {db: {condition: service_started}}}
  web: {image: %s, depends_on: {migrate: {condition: service_completed_successfully}}}`, db, migrate, web)
}

func TestOnlyChangedServicesAreReplaced(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "job1", "web1"), "")
		f.wantEvents("start db", "start job1", "start web1")

		f.deploy(stack("db", "job1", "web1")+"\nx-remark: new", "")
		f.wantEvents()

		f.deploy(stack("db", "job2", "web2"), "")
		f.wantEvents("start job2", "stop web1", "start web2")

		f.deploy(stack("db", "job2", "web3"+startFirst), "")
		f.wantEvents("start web3", "stop web2")

		if len(f.draining) > 0 || len(f.containers) != 3 {
			t.Errorf("%d containers, drained: %q", len(f.containers), f.draining)
		}
	})
}

func TestFailedMigrationStopsNoServer(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "job", "web1")+"\n  cron: {image: cron1}", "")

		f.deploy(stack("db", "crash", "web2")+"\n  cron: {image: cron2}", "job migrate has exited with code 3")
		f.wantEvents("start crash")
		if len(f.draining) > 0 {
			t.Errorf("drained: %q", f.draining)
		}

		f.deploy(stack("db", "job", "web1")+"\n  cron: {image: cron1}", "")
		f.wantEvents()
	})
}

func TestBadVersionsFail(t *testing.T) {
	for image, want := range map[string]string{
		"crash": "has exited with code 3", "job": "has exited with code 0", "loop": "has exited and restarted",
		"sick": "fails its health check", "deaf": "is not ready (port closed) after 1m0s",
	} {
		simulate(t, func(t *testing.T, f *fake) {
			f.deploy("{web: {image: good}}", "")
			good := f.containers[0]

			f.deploy("{web: {image: "+image+startFirst+"}}", "service web "+want)
			if !good.Runs() || f.containers[1].Runs() || len(f.draining) > 0 {
				t.Errorf("%s: start-first has not left the old container alone: %q", image, f.events)
			}
			f.deploy("{web: {image: good}}", "")
			f.wantEvents()

			f.deploy("{web: {image: "+image+"}}", "service web "+want)
			f.open("shop")
			if f.Outcome().Culprit != "web" || !slices.Equal(f.draining, []string{f.containers[0].ID}) {
				t.Errorf("%s after a restart: %+v, drained: %q", image, f.Outcome(), f.draining)
			}
			f.deploy("{web: {image: good}}", "")
		})
	}
}

func TestServiceMayRestartUntilItsDatabaseAnswers(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy("{app: {image: impatient}, db: {image: db1}}", "")
		f.deploy("{app: {image: loop}, db: {image: db2}}", "service app has exited and restarted")
	})
}

func TestRenamedServiceNeverRunsTwice(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy("{db: {image: old}}", "")
		f.deploy("{postgres: {image: new}}", "")
		f.wantEvents("stop old", "start new")
	})
}

func TestTurnResumesAfterEachCommand(t *testing.T) {
	for _, order := range []string{"", startFirst} {
		for limit, wasInterrupted := 1, true; wasInterrupted && !t.Failed(); limit++ {
			simulate(t, func(t *testing.T, f *fake) {
				f.deploy(stack("db1", "job1", "web1"), "")
				volume := f.of("db")[0].Mounts[0].Name
				f.begin(stack("db2", "job2", "web2"+order), state.Request{})

				ctx, kill := context.WithCancel(t.Context())
				defer kill()
				commands := 0
				f.afterCommand = func() {
					if commands++; commands == limit {
						kill()
					}
				}
				f.Deploy(ctx)

				f.open("shop")
				if wasInterrupted = f.Outcome().Unfinished; wasInterrupted {
					f.Deploy(t.Context())
				}

				slices.Sort(f.events)
				f.wantEvents("start db2", "start job2", "start web2", "stop db1", "stop web1")
				if f.Outcome().Broken != "" || len(f.containers) != 3 || f.of("db")[0].Mounts[0].Name != volume {
					t.Errorf("killed after %d commands: %+v, %+v", limit, f.Outcome(), f.of("db")[0])
				}
			})
		}
	}
}

func TestRemovalKeepsData(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "job", "web"), "")
		volume := f.of("db")[0].Mounts[0].Name
		f.write(filepath.Join(f.dir().Path, "data/rows"), "rows")
		f.events = nil

		f.must(f.Remove(t.Context()))
		f.wantEvents("stop web", "stop db")
		if !durable.Exists(filepath.Join(f.dir().Path, "data/rows")) || durable.Exists(f.path(state.PrivateDir)) || len(f.containers) > 0 {
			t.Error("want the data, and neither containers nor passwords")
		}

		f.open("shop")
		f.deploy(stack("db", "job", "web"), "")
		if got := f.of("db")[0].Mounts[0].Name; got != volume {
			t.Errorf("volume %s, want %s", got, volume)
		}
	})
}

func TestTagMovesOnlyOnRequest(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.registry["latest"] = "first"
		f.deploy("{web: {image: latest}}", "")
		f.registry["latest"] = "second"
		f.deploy("{web: {image: other}}", "")

		f.deploy("{web: {image: latest}}", "")
		f.wantEvents("stop other", "start first")

		f.begin("{web: {image: latest}}", state.Request{Pull: true})
		f.Deploy(t.Context())
		f.wantEvents("stop first", "start second")
	})
}

// wantDown watches for some time, and checks the last result.
func (f *fake) wantDown(after time.Duration, want string) {
	f.t.Helper()
	for range after / WatchInterval {
		f.Watch(f.t.Context())
		time.Sleep(WatchInterval)
	}

	f.Watch(f.t.Context())
	if got := f.Outcome().Down.What; got != want {
		f.t.Errorf("down: %q, want %q", got, want)
	}
}

func TestWatch(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy("{db: {image: db}, seed: {image: job}, import: {image: slow job}}", "")
		db := f.of("db")[0]
		f.wantDown(freshTime, "")

		db.RestartCount++
		f.wantDown(30*time.Second, "")
		f.wantDown(time.Minute, "")

		f.act("stop", db)
		f.wantDown(30*time.Second, "service db has exited with code 0")

		f.events = nil
		f.instance = "after a reboot"
		f.wantDown(WatchInterval, "")
		f.wantEvents("start db")

		f.deploy("{db: {image: leak}}", "")
		f.wantDown(35*time.Second, "service db has exited and restarted")

		// Neither a restart of the deployer nor a turn without a change ends the failure.
		f.open("shop")
		f.deploy("{db: {image: leak}}\nx-remark: new", "")
		f.wantDown(0, "service db has exited and restarted")

		f.deploy("{web: {image: web}}", "")
		f.wantDown(0, "")
		f.of("web")[0].Image = "deaf"
		f.registry["deaf"] = "web" // only its behaviour has changed
		f.wantDown(minFaultTime, "service web is not ready (port closed)")

		f.deploy("{web: {image: web}}", "")
		f.wantEvents("stop deaf", "start web")
	})
}

func TestRestoredStateOnAnEmptyHost(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		project := stack("db", "job", "web") + "\nvolumes: {v: {name: v}}"
		f.volumes = []docker.Resource{{Name: "v"}}
		f.deploy(project, "")

		f.containers = nil
		f.volumes = nil
		f.instance = "another host"
		if f.Watch(t.Context()); !f.Outcome().Lost {
			t.Error("the project asks for no turn")
		}

		f.deploy(project, "")
		f.wantEvents("start db", "start job", "start web")
	})
}

func TestUnchangedServiceCanFailTheTurn(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "job1", "web"), "")

		f.afterCommand = func() {
			if slices.Contains(f.events, "start job2") {
				f.of("web")[0].Image = "crash"
			}
		}
		f.deploy(stack("db", "job2", "web"), "service web has exited with code 3")
	})
}

func TestOldContainerStaysUntilAllServicesWork(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy("{web: {image: web1}, worker: {image: worker}}", "")
		f.deploy("{web: {image: web2"+startFirst+"}, worker: {image: loop}}", "service worker has exited and restarted")

		if web := f.of("web"); len(web) != 2 || !web[0].Runs() || web[1].Runs() {
			t.Errorf("events: %q", f.events)
		}
	})
}

func TestCulpritThatRecoversGetsOneMoreTurn(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		for _, want := range []string{"", "web"} {
			f.deploy("{web: {image: impatient}}", "service web has exited and restarted")
			f.wantDown(2*quietTime, "")

			if got := f.Outcome().Culprit; got != want {
				t.Errorf("culprit %q, want %q", got, want)
			}
			f.containers = nil
		}
	})
}

func TestServersFollowTheirDependencies(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		const project = `
  app: {image: %s, networks: {default: null}, volumes: [{type: volume, target: /data}]}
  seed: {image: job, depends_on: {app: {condition: service_started}}}
  web: {image: nginx, depends_on: {app: {condition: service_started}}}`

		f.deploy(fmt.Sprintf(project, "app1"), "")
		f.deploy(fmt.Sprintf(project, "app2"+sharedStartFirst), "")
		f.wantEvents("start app2", "stop app1", "stop nginx", "start nginx")

		const undeclared = "{app: {image: %s, networks: {default: null}}, web: {image: nginx}}"
		f.deploy(fmt.Sprintf(undeclared, "app2"+startFirst), "")
		f.deploy(fmt.Sprintf(undeclared, "app3"+startFirst), "")
		f.wantEvents("start app3", "stop app2", "stop nginx", "start nginx")
	})
}

func TestOldContainerStaysUntilTheNewOneHasServed(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy("{web: {image: web1}, worker: {image: worker1}}", "")
		f.deploy("{web: {image: fragile"+startFirst+"}, worker: {image: worker2}}", "service web has exited with code 3")

		if slices.Contains(f.events, "stop web1") {
			t.Errorf("events: %q", f.events)
		}
	})
}

func TestTurnWithoutAChangeEndsNoFailure(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "job1", "web"), "")
		f.of("web")[0].Image = "loop"
		f.registry["loop"] = "web" // only its behaviour has changed

		for range 2 {
			f.deploy(stack("db", "job2", "web"), "service web has exited and restarted")
		}
	})
}

func TestDependencyThatEndsIsNoJob(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "job", "web"), "")
		f.wantDown(freshTime, "")

		f.of("db")[0].Image = "job"
		f.wantDown(minFaultTime, "service db has exited with code 0")
	})
}

func TestTurnWritesTheLocalNamesOfPods(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		const project = `
  web: {image: web, networks: {front: null}, links: ["cache:memory"]}
  cache: {image: cache, container_name: Redis, networks: {front: {aliases: [store]}, back: null}}
  db: {image: db, networks: {%s: null}}`

		for _, c := range [][2]string{
			{"front", "map[web:[cache db memory redis store web]]"},
			{"back", "map[web:[cache memory redis store web]]"},
		} {
			f.deploy(fmt.Sprintf(project, c[0]), "")
			if got := fmt.Sprint(deploy.ReadLocalNames(f.host.StateDir, "shop")); got != c[1] {
				t.Errorf("got %s, want %s", got, c[1])
			}
		}
		f.wantEvents("stop db", "start db")
	})
}

func TestVolumeThatBindsCommittedFiles(t *testing.T) {
	const project = "{app: {image: a, volumes: [{type: volume, source: v, target: /d}]}}\nvolumes: {v: {driver_opts: {o: bind, device: ./}}}"

	simulate(t, func(_ *testing.T, f *fake) {
		f.deploy(project, "")
		f.deploy(project+"\nx-remark: new", "")
		f.wantEvents("stop a", "start a")
	})
}

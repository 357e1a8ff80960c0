package project

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// mounting returns a service with a mount at /data. The source is a path, the name of a volume, or "" for an anonymous one.
func mounting(service, source string, more ...string) string {
	const format = "{%s: {image: db, restart: always, volumes: [{type: %s, source: %q, target: /data}]%s}}"

	switch fields := strings.Join(more, ""); {
	case strings.HasPrefix(source, "."):
		return fmt.Sprintf(format, service, "bind", source, fields)
	case source == "":
		return fmt.Sprintf(format, service, "volume", source, fields)
	default:
		return fmt.Sprintf(format+"\nvolumes: {%[3]s: {name: %[3]s}}", service, "volume", source, fields)
	}
}

// fill deploys a project, writes a file into its first mount, and returns that directory.
func (f *fake) fill(project string) string {
	f.t.Helper()
	f.deploy(project, "")

	dir := f.containers[len(f.containers)-1].Mounts[0].Source
	f.write(filepath.Join(dir, "rows"), "precious")
	return dir
}

func (f *fake) prune() {
	for _, v := range f.volumes {
		f.must(os.RemoveAll(v.Mountpoint))
	}
	f.containers = nil
	f.volumes = nil
}

func TestEditsThatLoseDataAreRefused(t *testing.T) {
	for _, c := range []struct{ before, after, place string }{
		{mounting("db", "old"), mounting("db", "new"), "volume:old"},
		{mounting("db", "old"), mounting("server", "new"), "volume:old"},
		{mounting("db", "old"), mounting("db", "./data"), "volume:old"},
		{mounting("db", "./data"), mounting("db", "./store"), "path:DIR/data"},
		{mounting("db", ""), mounting("server", ""), "anonymous:shop/db:/data"},
		{mounting("db", ""), mounting("db", "new"), "anonymous:shop/db:/data"},
	} {
		simulate(t, func(t *testing.T, f *fake) {
			f.deploy(c.before, "")
			f.deploy(c.after, "") // it has no data yet

			place := places.Place(strings.Replace(c.place, "DIR", f.dir().Path, 1))
			dir := f.fill(c.before)
			f.refuses(c.after, state.Request{}, "without its data in "+string(place))

			f.leaveBehind = places.List{"volume:other", "node:alpha"}
			f.refuses(c.after, state.Request{}, "without its data")

			f.leaveBehind = places.List{place}
			if f.deploy(c.after, ""); !inventory.HasFiles(dir, nil) {
				t.Errorf("%s is empty", dir)
			}
		})
	}
}

func TestRemedyKeepsThePlacesThatAreGivenUp(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.fill(mounting("db", "old"))
		f.leaveBehind = places.List{"node:alpha"}

		_, err := f.prepare(mounting("db", "new"), state.Request{})
		if e, _ := errors.AsType[deploy.Error](err); !strings.Contains(e.Remedy, `leave-behind: "node:alpha, volume:old"`) {
			t.Errorf("got %v, with the remedy %q", err, e.Remedy)
		}
	})
}

func TestHarmlessEditsOfMountsPass(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.fill(mounting("db", "kept"))
		f.deploy(mounting("server", "kept"), "")
		f.deploy("{server: {image: db}}", "")
		f.deploy(mounting("server", "added"), "")
	})
}

func TestOnlyAWholeCopyOfStoppedDataCounts(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		from := f.fill(mounting("db", "old"))
		copyData := func() { f.must(exec.Command("cp", "-a", from+"/.", f.createVolume("new", nil)).Run()) }

		copyData()
		f.refuses(mounting("db", "new"), state.Request{}, "without its data")

		f.write(filepath.Join(from, "rows"), "precious, and more")
		f.must(f.Stop(t.Context()))
		f.refuses(mounting("db", "new"), state.Request{}, "without its data")

		copyData()
		f.deploy(mounting("db", "new"), "")
	})
}

func TestStopKeepsTheContainers(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.fill(mounting("db", ""))
		db := f.containers[0]

		for range 2 { // as for a move after a stop
			f.must(f.Stop(t.Context()))
			f.instance += " and a reboot"
			f.open("shop")
			f.Watch(t.Context())
		}
		if len(f.containers) != 1 || db.Runs() || db.Restarts() {
			t.Fatalf("after the stop: %+v", db)
		}

		f.deploy(mounting("db", ""), "")
		if !slices.Equal(f.containers, []*fakeContainer{db}) || !db.Runs() || db.HostConfig.RestartPolicy.Name != "always" {
			t.Errorf("after the start: %+v", db)
		}
	})
}

func TestMissingDataRefusesTheStart(t *testing.T) {
	for _, source := range []string{"", "named"} {
		simulate(t, func(t *testing.T, f *fake) {
			project := mounting("db", source)
			f.deploy(project, "")
			f.must(f.Stop(t.Context()))
			f.prune()

			f.fill(project) // an empty volume is no loss
			f.must(f.Stop(t.Context()))
			f.prune()
			f.open("shop")
			f.Measure(t.Context())
			f.refuses(project, state.Request{}, "which is missing")

			f.begin(project, state.Request{Empty: true})
			f.Deploy(t.Context())
			f.deploy(project, "")
		})
	}
}

func TestTwoProjectsDoNotWriteOneVolume(t *testing.T) {
	project := mounting("db", "pg")

	simulate(t, func(_ *testing.T, f *fake) {
		f.open("prod")
		_, err := f.prepare(project, state.Request{})
		f.must(err)

		f.open("staging")
		f.refuses(project, state.Request{}, "which the project prod writes too")

		f.open("prod")
		f.deploy(project, "")
		f.open("staging")
		f.refuses(project, state.Request{}, "which the project prod writes too")
		f.deploy(strings.Replace(project, "name: pg", "name: pg, external: true", 1), "")

		f.open("prod")
		f.deploy(mounting("server", "pg"), "")
	})
}

func TestStartFirstNeedsALabelForWritableMounts(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.deploy(mounting("db", "pg"), "")
		f.refuses(mounting("db", "pg", startFirst), state.Request{}, "two containers of service db would write to volume:pg")

		f.deploy(mounting("db", "pg", sharedStartFirst), "")
		f.wantEvents("start db", "stop db")
		f.deploy(strings.Replace(mounting("db", "pg", startFirst), "/data", "/data, read_only: true", 1), "")
	})
}

func TestRenamedProjectNeedsItsData(t *testing.T) {
	for _, c := range []struct {
		before, after string
		isRenamed     bool
		leaveBehind   places.List
		isRefused     bool
	}{
		{mounting("db", "./data"), mounting("db", "./data"), true, nil, true},
		{mounting("db", "./data"), mounting("db", "./data"), false, nil, true},
		{mounting("db", ""), "{db: {image: db}}", false, nil, true},
		{mounting("db", "./data"), mounting("db", "./data"), true, places.List{"project:wiki"}, false},
		{mounting("db", "./data"), mounting("unrelated", "./data"), false, nil, false},
		{mounting("db", "fixed"), mounting("db", "fixed"), true, nil, false},
	} {
		simulate(t, func(t *testing.T, f *fake) {
			f.open("wiki")
			f.fill(c.before)

			f.open("docs")
			f.leaveBehind = c.leaveBehind
			target, copyTo := f.commit(c.after)
			err := f.CheckRename(t.Context(), target, []Former{{"wiki", c.isRenamed}}, copyTo)

			if e, _ := errors.AsType[deploy.Error](err); strings.Contains(e.Remedy, "set spec.composeName to wiki") != c.isRefused {
				t.Errorf("%+v: got %v", c, err)
			}
		})
	}
}

// Release 0.5.0 has removed the containers of a stopped project, and has kept only their mounts.
func TestCompatibleStoppedCopy(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.write(f.path(state.File), `{"version": 1, "completed": {}, "proven": {}, "volumes": {}, "definitions": {}}`)
		f.write(f.path(state.HistoryFile),
			`{"version": 1, "mounts": [{"Type": "volume", "Name": "pg", "Destination": "/data", "RW": true}]}`)
		f.open("shop")
		f.refuses(mounting("db", "pg"), state.Request{}, "had data in volume:pg")

		f.write(filepath.Join(f.createVolume("pg", nil), "rows"), "precious")
		f.refuses(mounting("db", "other"), state.Request{}, "without its data in volume:pg")
		f.deploy(mounting("db", "pg"), "")
	})
}

func TestCompatibleRecord(t *testing.T) {
	for _, name := range []string{"data-1.json", "data-2.json"} {
		content, err := os.ReadFile(filepath.Join("testdata", name))
		want := strings.Replace(strings.TrimSpace(string(content)), `"version":1`, `"version":2`, 1)

		simulate(t, func(t *testing.T, f *fake) {
			f.must(err)
			f.write(f.path(state.RecordFile), string(content))
			f.open("shop")
			f.must(f.saveRecord())

			saved, err := os.ReadFile(f.path(state.RecordFile))
			if f.must(err); string(saved) != want || !f.Outcome().Stopped {
				t.Errorf("%s: got %s", name, saved)
			}
		})
	}
}

func TestChangedCommittedFileIsData(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.committed = map[string]string{"data/app.db": ""}
		f.deploy(mounting("db", "./data"), "")
		f.write(filepath.Join(f.dir().Path, "data/app.db"), "precious")

		f.committed["README"] = "a later commit"
		f.deploy(mounting("db", "./data"), "")
		f.open("shop")
		f.refuses(mounting("db", "./store"), state.Request{}, "without its data")
	})
}

func TestOnlyARunningServiceEmptiesItsDirectory(t *testing.T) {
	project := mounting("db", "./data")

	simulate(t, func(t *testing.T, f *fake) {
		rows := filepath.Join(f.fill(project), "rows")
		f.afterCommand = func() { _ = os.Remove(rows) }
		f.must(f.Remove(t.Context()))
		f.afterCommand = func() {}

		f.fill(project)
		f.Measure(t.Context())
		f.act("stop", f.containers[0])
		f.must(os.Remove(rows))
		f.refuses(project, state.Request{}, "missing or empty")
	})
}

func TestFailedStartKeepsTheContainer(t *testing.T) {
	const project = "{db: {image: crash}}"

	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(project, "service db has exited with code 3")
		db := f.containers[0]
		f.must(f.Stop(t.Context()))

		for range 2 {
			if f.deploy(project, "service db has exited with code 3"); f.containers[0] != db {
				t.Fatal("the container was replaced")
			}
		}
	})
}

func TestRenamedProjectKnowsItsDataBeforeItsFirstTurn(t *testing.T) {
	project := mounting("db", "fixed")

	simulate(t, func(t *testing.T, f *fake) {
		f.open("wiki")
		f.fill(project)

		f.open("docs")
		target, copyTo := f.commit(project)
		f.must(f.CheckRename(t.Context(), target, []Former{{"wiki", true}}, copyTo))

		f.open("wiki")
		f.must(f.Remove(t.Context()))
		if heir, _ := f.host.Recall("docs"); !heir.IsPresent() {
			t.Error("a purge of wiki would delete the volume")
		}

		f.prune()
		f.open("docs")
		f.refuses(project, state.Request{}, "had data in volume:fixed")
	})
}

func TestImageThatMovesItsDataIsRefused(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.fill(mounting("db", "pg"))
		f.refuses(strings.Replace(mounting("db", "pg"), "image: db", "image: 'postgres:18'", 1), state.Request{},
			"now keeps its data at /")
	})
}

func TestNewMountHidesNoData(t *testing.T) {
	const project = "{db: {image: db, volumes: [{type: bind, source: ./data, target: /data}, {type: bind, source: %s, target: /data/%s}]}}"

	simulate(t, func(_ *testing.T, f *fake) {
		f.write(filepath.Join(f.fill(mounting("db", "./data")), "uploads/photo"), "precious")
		f.refuses(fmt.Sprintf(project, "./uploads", "uploads"), state.Request{}, "without its data")
		f.deploy(fmt.Sprintf(project, "./cache", "cache"), "")
		f.deploy(fmt.Sprintf(project, "./data/uploads", "uploads"), "")
	})
}

func TestRemediesForReplacedPlacesWork(t *testing.T) {
	const file = "{db: {image: db, volumes: [{type: bind, source: ./data/rows, target: /data/rows}]}}"

	for _, c := range []struct{ before, after, says, step string }{
		{mounting("db", "./data"), mounting("db", "./data/db"), "move the files of", "mkdir data/db; mv data/rows data/db"},
		{file, mounting("db", "./store"), "/store/rows, and run", "mkdir store; cp -a data/rows store"},
		{mounting("db", "./data"), mounting("db", "./restored"), "/restored away", "rm -r restored; cp -r data restored"},
	} {
		simulate(t, func(t *testing.T, f *fake) {
			f.write(filepath.Join(f.dir().Path, "data/rows"), "precious")
			f.write(filepath.Join(f.dir().Path, "restored/rows"), "a backup")
			f.write(filepath.Join(f.dir().Path, "restored/more"), "")
			f.must(os.Chtimes(filepath.Join(f.dir().Path, "restored/rows"), time.Unix(1, 0), time.Unix(1, 0)))
			f.deploy(c.before, "")
			f.must(f.Stop(t.Context()))

			if _, err := f.prepare(c.after, state.Request{}); err == nil || !strings.Contains(Explain(err).Remedy, c.says) {
				t.Fatalf("%s: %#v", c.step, err)
			}
			f.must(exec.Command("sh", "-ec", `cd "$0"; `+c.step, f.dir().Path).Run())
			f.deploy(c.after, "")
		})
	}
}

func TestSocketsAreNoData(t *testing.T) {
	project := strings.Replace(mounting("db", "./sockets"), "/data", "/var/run/postgresql", 1)

	simulate(t, func(t *testing.T, f *fake) {
		lock := filepath.Join(f.fill(project), "rows")
		f.must(f.Stop(t.Context()))
		f.must(os.Remove(lock))
		f.deploy(project, "")
	})
}

package docker

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// quick is the timing of tests that wait for lists and deadlines.
var quick = timing{
	request: time.Second, list: 20 * time.Millisecond, network: 50 * time.Millisecond, shutdown: time.Hour, grace: time.Hour,
}

var faults = map[string]http.HandlerFunc{
	"error": func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"message": "disk failure"}`, http.StatusInternalServerError)
	},
	"hang":    func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	"garbage": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") },
}

func (d *fakeDocker) fault(path string) http.HandlerFunc {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.faults[path]
}

func (d *fakeDocker) setFault(path string, fault http.HandlerFunc) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults[path] = fault
}

func (d *fakeDocker) kill(id string, signal unix.Signal) {
	d.events <- fmt.Sprintf(`{"Type":"container","Action":"kill","Actor":{"ID":%q,"Attributes":{"signal":"%d"}}}`, id, signal)
}

// createFile creates a file in the directory of the socket, which stands for /run.
func (d *fakeDocker) createFile(name string) {
	path := filepath.Join(filepath.Dir(d.socket), name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		d.t.Fatal(err)
	}
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		d.t.Fatal(err)
	}
}

// change edits the summary and the details of a container, without an event.
func (d *fakeDocker) change(name string, edit func(summary, details map[string]any)) {
	id := d.id(name)
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, c := range d.answers["/containers/json"].([]any) {
		if c := c.(map[string]any); c["Id"] == id {
			edit(c, d.answers["/containers/"+id+"/json"].(map[string]any))
		}
	}
}

func (d *fakeDocker) health() string {
	if all := d.client.Containers(); len(all) > 0 {
		return all[0].Health
	}
	return "gone"
}

func (d *fakeDocker) await(names string) {
	d.t.Helper()
	eventually(d.t, "containers are "+names, func() bool { return d.names() == names })
}

func TestEndpoints(t *testing.T) {
	d := newFake(t, "testdata/docker-28.5.json")
	d.change("web-1", func(_, details map[string]any) {
		networks := details["NetworkSettings"].(map[string]any)["Networks"].(map[string]any)
		networks["shop_default"] = map[string]any{"IPAddress": "172.18.0.2", "Aliases": []string{"Web", "web-1"}}
	})
	d.start()
	d.run(&poplin)
	eventually(t, "both are known", func() bool { return len(d.client.Connected()) == 2 })

	var got []string
	for _, c := range d.client.Connected() {
		for _, e := range c.Endpoints {
			got = append(got, fmt.Sprint(c.Name, " ", e.Network, " ", e.Addresses, e.Names))
		}
	}
	want := []string{
		"other bridge [172.17.0.2] []",
		"web-1 poplin [10.244.59.2 fd00:10:244:59::2] [191b6ac2d88f web-1]",
		"web-1 shop_default [172.18.0.2] [web web-1]",
	}
	if !slices.Equal(got, want) {
		t.Errorf("endpoints %q", got)
	}
}

func TestLostEvents(t *testing.T) {
	d := newFake(t, "testdata/docker-26.1.json")
	d.timing = quick
	d.start()
	d.run(&poplin)
	d.await("web-1")

	d.change("web-1", func(summary, details map[string]any) {
		summary["Status"] = "Up 2 hours (unhealthy)"
		details["State"].(map[string]any)["Health"] = map[string]any{"Status": "unhealthy"}
	})
	eventually(t, "web-1 is unhealthy", func() bool { return d.health() == "unhealthy" })

	d.change("web-1", func(summary, details map[string]any) {
		for _, c := range []map[string]any{summary, details} {
			c["NetworkSettings"].(map[string]any)["Networks"].(map[string]any)["poplin"].(map[string]any)["EndpointID"] = "new"
		}
		details["NetworkSettings"].(map[string]any)["SandboxKey"] = "/new"
	})
	eventually(t, "web-1 has restarted", func() bool { return d.client.Containers()[0].Netns == "/new" })

	d.change("web-1", func(summary, details map[string]any) { summary["Names"], details["Name"] = []any{"/web-2"}, "/web-2" })
	d.await("web-2")

	d.change("web-2", func(summary, _ map[string]any) { summary["State"] = "paused" })
	d.await("")
	d.change("web-2", func(summary, _ map[string]any) { summary["State"] = "running" })
	d.await("web-2")

	d.set("/containers/json", []any{})
	d.await("")

	d.set("/networks/poplin", nil)
	eventually(t, "the network is created", func() bool { return len(d.sent("POST /networks/create")) > 0 })
}

// TestListsAreCheap checks that the recorded lists agree with the details, so that nothing is inspected twice.
func TestListsAreCheap(t *testing.T) {
	for _, version := range []string{"20.10", "26.1", "28.5"} {
		d := newFake(t, "testdata/docker-"+version+".json")
		d.timing = quick
		d.timing.request = time.Minute
		d.start()
		d.run(&poplin)

		eventually(t, "there are lists", func() bool { return len(d.sent("GET /containers/json")) > 5 })
		if got := d.sent("GET /containers/" + d.id("web-1")); len(got) > 1 {
			t.Errorf("Docker %s: %d inspections", version, len(got))
		}
	}
}

// TestFailingRequests checks that each fault is a problem while it lasts, and has no lasting effect.
func TestFailingRequests(t *testing.T) {
	t.Parallel()
	for name, fault := range faults {
		for _, request := range []string{"inspect", "list", "network"} {
			t.Run(request+" "+name, func(t *testing.T) {
				t.Parallel()
				d := newFake(t, "testdata/docker-26.1.json")
				d.timing = quick
				path := map[string]string{
					"inspect": "/containers/" + d.id("web-1") + "/json", "list": "/containers/json", "network": "/networks/poplin",
				}[request]
				want := map[string]string{
					"inspect": "container web-1 cannot join", "list": "does not list", "network": "cannot be checked",
				}[request]
				problems := func() string { return fmt.Sprint(d.client.Failures(), d.client.Problem().What) }

				d.setFault(path, fault)
				d.start()
				d.run(&poplin)
				eventually(t, "there is a problem", func() bool { return strings.Contains(problems(), want) })

				d.setFault(path, nil)
				d.await("web-1")
				eventually(t, "the problem is gone", func() bool { return problems() == "[]" })
				if created := d.sent("POST"); len(created) > 0 {
					t.Error(created)
				}
			})
		}
	}
}

func TestOneHangingContainerDelaysNothing(t *testing.T) {
	d := newFake(t, "testdata/docker-26.1.json")
	d.timing.request = time.Hour
	d.setFault("/containers/"+d.id("other")+"/json", faults["hang"])
	d.start()
	d.run(&poplin)
	d.await("web-1")

	d.emit("container", "die", d.id("web-1"), "web-1", "")
	d.await("")
	d.emit("container", "start", d.id("web-1"), "web-1", "")
	d.await("web-1")
}

func TestRefusedEvents(t *testing.T) {
	t.Parallel()
	d := newFake(t, "testdata/docker-26.1.json")
	d.setFault("/events", faults["error"])
	d.start()
	d.run(&poplin)
	eventually(t, "there is a problem", func() bool { return strings.Contains(fmt.Sprint(d.client.Failures()), "disk failure") })

	d.setFault("/events", nil)
	d.await("web-1")
	eventually(t, "the problem is gone", func() bool { return len(d.client.Failures()) == 0 })
}

func TestSignals(t *testing.T) {
	for _, test := range []struct {
		configured string
		signal     unix.Signal
		want       string
	}{
		{"", unix.SIGTERM, "stopping"}, {"", unix.SIGKILL, "stopping"}, {"", unix.SIGHUP, "starting"},
		{"", unix.SIGQUIT, "starting"}, {"", unix.SIGWINCH, "starting"}, {"", unix.SIGUSR1, "starting"},
		{"SIGUSR1", unix.SIGUSR1, "stopping"}, {"quit", unix.SIGQUIT, "stopping"}, {"28", unix.SIGWINCH, "stopping"},
		{"SIGRTMIN+3", 37, "stopping"}, {"RTMAX-1", 63, "stopping"}, {"SIGQUIT", unix.SIGTERM, "stopping"},
	} {
		t.Run(fmt.Sprintf("%s,%d", test.configured, test.signal), func(t *testing.T) {
			d := newFake(t, "testdata/docker-26.1.json")
			d.change("web-1", func(_, details map[string]any) { details["Config"].(map[string]any)["StopSignal"] = test.configured })
			d.start()
			d.run(&poplin)
			d.await("web-1")

			d.kill(d.id("web-1"), test.signal)
			d.emit("container", "health_status: starting", d.id("web-1"), "web-1", "")
			eventually(t, "both events have arrived", func() bool { return d.health() != "healthy" })
			if got := d.health(); got != test.want {
				t.Errorf("the container is %s", got)
			}
		})
	}
}

func TestSurvivorOfStopSignalComesBack(t *testing.T) {
	t.Parallel()
	d := newFake(t, "testdata/docker-26.1.json")
	d.timing = quick
	d.timing.grace = 2*time.Second - defaultStopTimeout
	d.start()
	d.run(&poplin)
	d.await("web-1")

	d.kill(d.id("web-1"), unix.SIGTERM)
	eventually(t, "web-1 is stopping", func() bool { return d.health() == "stopping" })
	eventually(t, "web-1 is healthy", func() bool { return d.health() == "healthy" })
}

func TestDockerWithoutPIDFile(t *testing.T) {
	for name, files := range map[string][]string{
		"no systemd":     nil,
		"no socket unit": {"systemd/system/snap.docker.dockerd.service"},
		"active service": {"systemd/system/docker.socket", "systemd/units/invocation:docker.service"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFake(t, "testdata/docker-28.5.json")
			for _, file := range files {
				d.createFile(file)
			}
			d.start()
			if err := os.Remove(strings.TrimSuffix(d.socket, ".sock") + ".pid"); err != nil {
				t.Fatal(err)
			}

			d.run(&poplin)
			d.await("web-1")
		})
	}
}

// TestListerDoesNotStartDocker checks that a closed connection is not replaced: Docker may be shutting down.
func TestListerDoesNotStartDocker(t *testing.T) {
	d := newFake(t, "testdata/docker-28.5.json")
	d.start()

	c := New(d.socket, nil, nil)
	l := newLister(c)
	if all, err := l.list(t.Context()); err != nil || len(all) != 3 {
		t.Fatal(all, err)
	}

	d.stop()
	systemd, err := net.Listen("unix", d.socket)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()

	var started atomic.Bool
	go func() {
		if conn, err := systemd.Accept(); err == nil {
			started.Store(true)
			conn.Close()
		}
	}()

	for range 3 {
		if _, err := l.list(t.Context()); err == nil || started.Load() {
			t.Fatalf("error %v, Docker started: %t", err, started.Load())
		}
	}
}

func TestListsResumeAfterClosedConnection(t *testing.T) {
	d := newFake(t, "testdata/docker-26.1.json")
	d.timing = quick
	d.timing.shutdown = 100 * time.Millisecond
	d.start()
	d.run(&poplin)
	d.await("web-1")

	d.set("/containers/json", []any{})
	d.setFault("/containers/json", func(http.ResponseWriter, *http.Request) {
		d.setFault("/containers/json", nil)
		panic(http.ErrAbortHandler)
	})
	eventually(t, "the connection is closed", func() bool { return d.fault("/containers/json") == nil })

	lists := len(d.sent("GET /containers/json"))
	eventually(t, "there is another list", func() bool { return len(d.sent("GET /containers/json")) > lists })
}

func TestRestartWithoutEventsEndsStopping(t *testing.T) {
	d := newFake(t, "testdata/docker-26.1.json")
	d.timing = quick
	d.start()
	d.run(&poplin)
	d.await("web-1")

	d.kill(d.id("web-1"), unix.SIGTERM)
	eventually(t, "web-1 is stopping", func() bool { return d.health() == "stopping" })

	d.change("web-1", func(summary, details map[string]any) {
		summary["NetworkSettings"].(map[string]any)["Networks"].(map[string]any)["poplin"].(map[string]any)["EndpointID"] = "new"
		details["State"].(map[string]any)["StartedAt"] = "2027-01-01T00:00:00Z"
	})
	eventually(t, "web-1 is healthy", func() bool { return d.health() == "healthy" })
}

// TestOnlyAListMakesTheCheckDue checks that the end of the last container causes no request: Docker may be shutting down.
func TestOnlyAListMakesTheCheckDue(t *testing.T) {
	d := newFake(t, "testdata/docker-28.5.json")
	d.timing.network = 0
	d.start()
	d.run(&poplin)
	d.await("web-1")
	web := d.id("web-1")

	d.kill(web, unix.SIGTERM)
	eventually(t, "web-1 is stopping", func() bool { return d.health() == "stopping" })
	d.emit("container", "die", web, "web-1", "")
	d.await("")
	d.emit("container", "start", web, "web-1", "")
	d.await("web-1")

	// One check is for the start, and one may follow the first list.
	if got := d.sent("GET /networks"); len(got) > 2 {
		t.Errorf("%d checks of the network", len(got))
	}
}

package transfer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

var (
	shop      = schema.Name{Namespace: "default", Name: "shop"}
	anonymous = strings.Repeat("a", 64)
)

// fake is a host with Docker. Its containers stop as soon as a hold stops the project. .ci/test-daily tests with the real programs.
type fake struct {
	*Host
	t          *testing.T
	node, root string

	mu         sync.Mutex
	containers []docker.Container
	volumes    []docker.Resource
	frozen     map[string]bool
	events     []string
	notes      strings.Builder
	userRange  string
	// layer has the sizes of the files that the container shop-db has written outside of its mounts.
	layer map[string]int64
}

func newFake(t *testing.T, node string) *fake {
	f := &fake{t: t, node: node, root: t.TempDir(), frozen: map[string]bool{}, userRange: docker.NoUserRange}
	projects := &project.Host{Log: slog.New(slog.DiscardHandler), StateDir: f.root + "/state", ProjectsDir: f.root + "/srv"}
	f.Host = &Host{
		Docker: f, Projects: projects, Holds: hold.In(projects.StateDir), StallTimeout: time.Minute,
		CheckDeployer: func(context.Context) error { return nil },
	}
	return f
}

// newSource returns a host that runs the shop.
func newSource(t *testing.T) *fake {
	f := newFake(t, "alpha")
	f.write("srv/shop/.env", "password")
	f.write("state/projects/shop/private/env", "password")
	f.write("state/projects/shop/state.json", `{"version": 1, "unfinished": true, "completed": {"migrate": ["v1"]},
		"volumes": {"db": {"/tmp": "`+anonymous+`", "/gone": "of_another_project"}}}`)

	f.addContainer("shop", "db", f.addVolume("shop_db", "shop"), f.addVolume(anonymous, ""), f.bind("srv/shop/data", true))
	f.addContainer("shop", "web", f.bind("etc/settings", false))
	f.addContainer("wiki", "db", f.addVolume("wiki_db", "wiki"))
	return f
}

func (f *fake) write(name, content string) {
	path := filepath.Join(f.root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o600)); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fake) read(name string) string {
	content, _ := os.ReadFile(filepath.Join(f.root, name))
	return string(content)
}

func (f *fake) bind(name string, isWritable bool) docker.Mount {
	f.write(name+"/rows", name)
	return docker.Mount{Type: "bind", Source: filepath.Join(f.root, name), Destination: "/" + name, RW: isWritable}
}

func (f *fake) addVolume(name, owner string) docker.Mount {
	v, _ := f.CreateVolume(f.t.Context(), name, map[string]string{docker.ProjectLabel: owner})
	f.write("volumes/"+name+"/rows", name)
	return docker.Mount{Type: "volume", Name: name, Source: v.Mountpoint, Destination: "/" + name, RW: true}
}

func (f *fake) addContainer(project, service string, mounts ...docker.Mount) {
	c := docker.Container{ID: project + "-" + service, Name: "/" + project + "-" + service, Mounts: mounts}
	c.State.Status = docker.Running
	c.Config.Labels = map[string]string{docker.ProjectLabel: project, docker.ServiceLabel: service}
	f.containers = append(f.containers, c)
}

func (f *fake) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fake) AllContainers(_ context.Context, project string) (out []docker.Container, _ error) {
	f.locked(func() {
		for i, c := range f.containers {
			if f.Holds.Read(c.Project()).Reason.Stops() {
				f.containers[i].State.Status = docker.Exited
			}
		}
		out = lists.Filter(f.containers, func(c docker.Container) bool { return project == "" || c.Project() == project })
	})
	return out, nil
}

func (f *fake) Volumes(context.Context) ([]docker.Resource, error) {
	return slices.Clone(f.volumes), nil
}

func (f *fake) CreateVolume(_ context.Context, name string, labels map[string]string) (docker.Resource, error) {
	v := docker.Resource{Name: name, Driver: "local", Labels: labels, Mountpoint: filepath.Join(f.root, "volumes", name)}
	f.volumes = append(f.volumes, v)
	return v, os.MkdirAll(v.Mountpoint, 0o755)
}

func (f *fake) UserRange(context.Context) (string, error) { return f.userRange, nil }

func (f *fake) Changes(_ context.Context, c docker.Container) ([]string, error) {
	if c.ID != "shop-db" {
		return nil, nil
	}
	return slices.Collect(maps.Keys(f.layer)), nil
}

func (f *fake) FileSize(_ context.Context, _ docker.Container, path string) (int64, error) {
	return f.layer[path], nil
}

func (f *fake) Run(_ context.Context, _ string, args ...string) (docker.Output, error) {
	last := args[len(args)-1]
	f.events = append(f.events, strings.Join(args, " "))

	for i, c := range f.containers {
		if c.ID == last {
			f.containers[i].State.Status = map[string]docker.Status{"stop": docker.Exited, "start": docker.Running}[args[0]]
		}
	}
	if args[0] == "rm" {
		f.containers = lists.Filter(f.containers, func(c docker.Container) bool { return c.ID != last })
	}
	f.volumes = lists.Filter(f.volumes, func(v docker.Resource) bool { return v.Name != last })
	return docker.Output{}, os.RemoveAll(filepath.Join(f.root, "volumes", last))
}

func (f *fake) setFrozen(c docker.Container, event string) error {
	f.locked(func() {
		f.frozen[c.ID] = event == "freeze"
		f.events = append(f.events, event+" "+c.ID)
	})
	return nil
}

func (f *fake) Freeze(_ context.Context, c docker.Container) error { return f.setFrozen(c, "freeze") }
func (f *fake) Thaw(_ context.Context, c docker.Container) error   { return f.setFrozen(c, "thaw") }

func (f *fake) IsFrozen(c docker.Container) (isFrozen bool) {
	f.locked(func() { isFrozen = f.frozen[c.ID] })
	return isFrozen
}

func (f *fake) run(o deploy.Order, in io.Reader, out io.Writer) error {
	o.Node = f.node
	o.Project = shop
	if o.ComposeName == "" {
		o.ComposeName = "shop"
	}

	note := func(text string) { f.locked(func() { f.notes.WriteString(text + "\n") }) }
	return f.Host.Run(f.t.Context(), o, Streams{In: in, Out: out, Note: note})
}

// want runs an order. It must fail with a text, or succeed if that is "".
func (f *fake) want(text string, o deploy.Order, input ...byte) []byte {
	f.t.Helper()
	var out bytes.Buffer
	wantError(f.t, f.run(o, bytes.NewReader(input), &out), text)
	return out.Bytes()
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || (err != nil && !strings.Contains(err.Error(), text)) {
		t.Fatalf("got %v, want %q", err, text)
	}
}

func (f *fake) wantHold(reason deploy.Reason) {
	f.t.Helper()
	if h := f.Holds.Read("shop"); h.Reason != reason || h.IsBorrowed {
		f.t.Fatalf("%s has the hold %+v, want %q", f.node, h, reason)
	}
}

func (f *fake) hasAllData() bool {
	return f.read("srv/shop/.env") == "password" && f.read("srv/shop/data/rows") != "" && f.read("volumes/shop_db/rows") == "shop_db" &&
		f.read("volumes/"+anonymous+"/rows") == anonymous && strings.Contains(f.read("state/projects/shop/state.json"), "migrate")
}

// leftovers lists all that the host has of the shop.
func (f *fake) leftovers() (paths []string) {
	for _, pattern := range []string{"srv/shop", "state/projects/shop", "volumes/shop*", "volumes/aaa*"} {
		found, _ := filepath.Glob(filepath.Join(f.root, pattern))
		paths = append(paths, found...)
	}
	return paths
}

// writerFunc calls a function before each write.
type writerFunc func(p []byte) (int, error)

func (w writerFunc) Write(p []byte) (int, error) { return w(p) }

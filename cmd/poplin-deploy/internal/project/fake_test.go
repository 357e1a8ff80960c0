package project

import (
	"cmp"
	"context"
	"crypto/sha1"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// fake is Docker, compose and the daemon. Its compose files are written as `docker compose config` prints them, but with "./".
// The name of an image says what its containers do: see Containers. .ci/test-idioms tests with the real programs.
type fake struct {
	t    *testing.T
	host *Host
	*Project

	containers        []*fakeContainer
	networks, volumes []docker.Resource
	registry          map[string]string // the IDs of moving tags
	instance          string
	serial            int
	// committed are the files beside the compose file.
	committed, links map[string]string
	configStderr     string
	decrypts         bool
	namesItself      bool // the Project has spec.composeName
	passwords        schema.ProjectSecrets
	leaveBehind      places.List
	target           *state.Target // of the last preparation
	layer            []string      // the changes of each container
	dns              []netip.Addr
	obstructedUntil  time.Time

	draining, drained, signalled []string
	events, waits                []string
	removedNetworks              []string
	// afterCommand is called after each change.
	afterCommand func()
}

type fakeContainer struct {
	docker.Container
	started time.Time
}

func simulate(t *testing.T, test func(*testing.T, *fake)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{t: t, networks: []docker.Resource{{Name: "poplin"}, {Name: "host"}}, registry: map[string]string{}, afterCommand: func() {}}
		f.host = &Host{
			Docker: f, Log: slog.New(slog.DiscardHandler), StateDir: t.TempDir(), ProjectsDir: t.TempDir(), ConfigDir: t.TempDir(),
			Settle: 10 * time.Second, StartTimeout: time.Minute, JobTimeout: time.Hour,
		}
		f.open("shop")
		test(t, f)
	})
}

func (f *fake) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fake) open(name string) {
	var err error
	f.Project, err = f.host.Open(name, f)
	f.must(err)
}

func (f *fake) write(path, content string) {
	f.must(os.MkdirAll(filepath.Dir(path), 0o755))
	f.must(os.WriteFile(path, []byte(content), 0o644))
}

func (f *fake) prepare(services string, r state.Request) (*state.Plan, error) {
	target, copyTo := f.commit(services)
	return f.Prepare(f.t.Context(), target, r, copyTo)
}

// commit takes the text after "services:". The service web is a pod.
func (f *fake) commit(services string) (*state.Target, func(dir string) error) {
	text := "services: " + services
	tree := map[string]string{"compose.yaml": text}
	maps.Copy(tree, f.committed)

	target := &state.Target{
		Project: deploy.Project{Name: schema.Name{Namespace: "default", Name: "shop"}, ComposeName: f.name, Path: "shop"},
		Files:   files.List{}, Network: "poplin",
	}
	for name, text := range tree {
		id := fmt.Sprintf("%x", sha1.Sum(fmt.Appendf(nil, "blob %d\x00%s", len(text), text)))
		target.Files[name] = files.Entry{ID: id, Mode: 0o644}
	}
	for name, to := range f.links {
		id := fmt.Sprintf("%x", sha1.Sum(fmt.Appendf(nil, "blob %d\x00%s", len(to), to)))
		target.Files[name] = files.Entry{ID: id, Mode: fs.ModeSymlink}
	}
	target.Project.Decrypt = f.decrypts
	target.Project.Named = f.namesItself
	target.Secrets = f.passwords
	target.Project.LeaveBehind = f.leaveBehind
	f.target = target
	if strings.Contains(text, "web: {image") {
		target.Project.Pods = []string{"web"}
	}

	return target, func(dir string) error {
		for name, text := range tree {
			f.write(filepath.Join(dir, name), text)
		}
		for name, to := range f.links {
			f.must(os.Symlink(to, filepath.Join(dir, name)))
		}
		return nil
	}
}

func (f *fake) begin(services string, r state.Request) {
	f.t.Helper()
	plan, err := f.prepare(services, r)
	f.must(err)
	f.must(f.Begin(f.t.Context(), plan))
	f.events = nil
}

// deploy runs a turn, and checks its error.
func (f *fake) deploy(services, wantError string) {
	f.t.Helper()
	f.begin(services, state.Request{})
	f.Deploy(f.t.Context())

	if o := f.Outcome(); o.Error.What != wantError || (o.Broken == "") != (wantError == "") {
		f.t.Fatalf("got %+v, want %q; events: %q", o, wantError, f.events)
	}
}

func (f *fake) refuses(services string, r state.Request, want string) {
	f.t.Helper()
	f.events = nil

	_, err := f.prepare(services, r)
	if e, _ := errors.AsType[deploy.Error](err); !strings.Contains(e.What, want) || e.Remedy == "" || len(f.events) > 0 {
		f.t.Errorf("got %v, want %q with a remedy; events: %q", err, want, f.events)
	}
}

func (f *fake) wantEvents(want ...string) {
	f.t.Helper()
	if !slices.Equal(f.events, want) {
		f.t.Errorf("events %q, want %q", f.events, want)
	}
	f.events = nil
}

func (f *fake) Drain(ids []string) { f.draining = slices.Clone(ids) }

func (f *fake) WaitFor(what string) { f.waits = slices.Compact(append(f.waits, what)) }

func (f *fake) IsObstructed() bool { return time.Now().Before(f.obstructedUntil) }

// Pods ends a drain at its second call.
func (f *fake) Pods(ctx context.Context) (map[string]deploy.Pod, error) {
	f.drained = lists.Filter(f.drained, func(id string) bool { return slices.Contains(f.draining, id) })

	pods := f.LastFeed().Pods
	f.drained = f.draining
	return pods, ctx.Err()
}

func (f *fake) LastFeed() deploy.Feed {
	pods := map[string]deploy.Pod{}
	for _, c := range f.containers {
		if c.Runs() && c.IsOn("poplin") {
			pods[c.ID] = deploy.Pod{Drained: slices.Contains(f.drained, c.ID), NotReady: map[string]string{"deaf": "port closed"}[c.Image]}
		}
	}
	return deploy.Feed{Pods: pods, DNS: f.dns, HostPorts: []schema.HostPort{{Port: 80, Protocol: schema.TCP}}}
}

func (f *fake) WasSignalled(_ context.Context, id string) bool {
	return slices.Contains(f.signalled, id)
}

func (f *fake) LastRunSucceeded(_ context.Context, c docker.Container) bool { return c.Image != "leak" }

func (f *fake) Containers(ctx context.Context, project string) (out []docker.Container, _ error) {
	for _, c := range f.containers {
		switch age := time.Since(c.started); {
		case !c.Runs() || age < 3*time.Second:
		case strings.HasPrefix(c.Image, "job"), c.Image == "slow job" && age > 30*time.Second,
			c.Image == "setup" && len(f.of("db")) > 0 && time.Since(f.of("db")[0].started) > 30*time.Second && f.of("db")[0].Runs():
			c.State.Status = docker.Exited
		case c.Image == "crash", c.Image == "fragile" && !slices.Contains(f.draining, c.ID):
			c.State = docker.State{Status: docker.Exited, ExitCode: 3}
		case c.Image == "sick":
			c.State.Health.Status = docker.Unhealthy
		case c.Image == "loop", c.Image == "impatient" && age < 20*time.Second:
			c.RestartCount = int(age / (3 * time.Second))
		case c.Image == "leak", c.Image == "periodic":
			c.RestartCount = int(age / (40 * time.Second))
			c.State.StartedAt = c.started.Add(age.Truncate(40 * time.Second))
			c.State.FinishedAt = c.State.StartedAt
		}

		if project == "" || c.Project() == project {
			out = append(out, c.Container)
		}
	}
	return out, ctx.Err()
}

// Exec does not end for the command hang, and fails for the command fail.
func (f *fake) Exec(ctx context.Context, _ string, p docker.Process) (int, error) {
	f.events = append(f.events, "exec "+p.Cmd[len(p.Cmd)-1])
	if p.Cmd[0] == "hang" {
		<-ctx.Done()
	}
	return map[string]int{"fail": 7}[p.Cmd[0]], ctx.Err()
}

func (f *fake) Container(_ context.Context, name string) (docker.Container, error) {
	for _, c := range f.containers {
		if c.ID == name || c.Name == name {
			return c.Container, nil
		}
	}
	return docker.Container{}, fs.ErrNotExist
}

func (f *fake) Image(_ context.Context, name string) (docker.Image, error) {
	if name == "typo" {
		return docker.Image{}, fs.ErrNotExist
	}

	i := docker.Image{ID: cmp.Or(f.registry[name], name)}
	if name == "postgres:18" {
		f.must(json.Unmarshal([]byte(`{"Volumes": {"/": {}}}`), &i.Config))
	}
	return i, nil
}

func (f *fake) Images(context.Context, string) ([]docker.Image, error) { return nil, nil }
func (f *fake) Networks(context.Context) ([]docker.Resource, error)    { return f.networks, nil }
func (f *fake) Volumes(context.Context) ([]docker.Resource, error)     { return f.volumes, nil }
func (f *fake) HasStartInterval(context.Context) (bool, error)         { return true, nil }
func (f *fake) Instance() string                                       { return f.instance }

func (f *fake) Run(ctx context.Context, dir string, args ...string) (docker.Output, error) {
	if ctx.Err() != nil {
		return docker.Output{}, ctx.Err()
	}
	defer f.afterCommand()

	switch {
	case slices.Contains(args, "config"):
		text, err := os.ReadFile(filepath.Join(dir, "compose.yaml"))
		resolved := strings.NewReplacer("../", filepath.Dir(dir)+"/", "./", dir+"/").Replace(string(text))
		return docker.Output{Stdout: resolved, Stderr: f.configStderr}, err
	case slices.Contains(args, "up"):
		f.up(args)
	case args[0] == "network" && args[1] == "rm":
		f.removedNetworks = append(f.removedNetworks, args[2:]...)
	case args[0] == "pull":
		return docker.Output{}, &docker.CommandError{Message: "denied for hunter2"}
	}

	for _, c := range lists.Filter(f.containers, func(c *fakeContainer) bool { return slices.Contains(args, c.ID) }) {
		f.act(args[0], c)
		if policy, isUpdate := strings.CutPrefix(args[1], "--restart="); isUpdate {
			c.HostConfig.RestartPolicy.Name = policy
		}
	}
	return docker.Output{}, nil
}

func (f *fake) act(command string, c *fakeContainer) {
	switch {
	case command == "network":
		c.NetworkSettings.Networks["poplin"] = docker.Endpoint{}
	case command == "restart":
		f.act("stop", c)
		f.act("start", c)
	case command == "rm":
		f.containers = lists.Filter(f.containers, func(other *fakeContainer) bool { return other != c })
	case command == "start" && !c.Runs():
		c.State = docker.State{Status: docker.Running, StartedAt: time.Now()}
		c.started = time.Now()
		f.events = append(f.events, "start "+c.Image)
	case command == "stop" && c.Runs():
		if c.IsOn("poplin") && !slices.Contains(f.drained, c.ID) {
			command = "stop without a drain"
		}
		c.State = docker.State{Status: docker.Exited}
		f.signalled = append(f.signalled, c.ID)
		f.events = append(f.events, command+" "+c.Image)
	}
}

func (f *fake) of(service string) []*fakeContainer {
	return lists.Filter(f.containers, func(c *fakeContainer) bool { return c.Project() == f.name && c.Service() == service })
}

func (f *fake) up(args []string) {
	service, number, _ := strings.Cut(args[slices.Index(args, "--scale")+1], "=")
	scale, _ := strconv.Atoi(number)

	for _, c := range f.of(service) {
		if slices.Contains(args, "--force-recreate") {
			f.act("stop", c)
			f.act("rm", c)
		} else if slices.Contains(args, "--detach") {
			f.act("start", c)
		}
	}

	var resolved compose.Config
	var override volumesOverride
	text, err := os.ReadFile(f.path(state.ResolvedFile))
	f.must(errors.Join(err, yaml.Unmarshal(text, &resolved), readJSON(f.path(state.VolumesFile), &override)))

	for s := resolved.Services[service]; len(f.of(service)) < scale; {
		c := f.add(service, s.Image, f.dir().Path)
		c.Name = cmp.Or(s.ContainerName, c.Name)
		maps.Copy(c.Config.Labels, s.Labels)
		c.HostConfig.RestartPolicy.Name = s.Restart
		if owner, err := f.Container(f.t.Context(), strings.TrimPrefix(s.NetworkMode, "container:")); err == nil {
			c.HostConfig.NetworkMode = "container:" + owner.ID
		}

		for _, m := range s.Volumes {
			volume := resolved.Volumes[m.Source]
			for _, pinned := range override.Services[service].Volumes {
				if name, target, _ := strings.Cut(pinned, ":"); target == m.Target {
					volume.Name = name
				}
			}

			mount := docker.Mount{Type: m.Type, Source: m.Source, Destination: m.Target, RW: !m.ReadOnly}
			if m.Type == "volume" {
				mount.Name = cmp.Or(volume.Name, fmt.Sprintf("%064x", f.serial))
				mount.Source = f.createVolume(mount.Name, volume.Options)
			}
			c.Mounts = append(c.Mounts, mount)
		}
	}
}

// createVolume returns the directory of a volume, which may exist.
func (f *fake) createVolume(name string, options map[string]string) string {
	dir := filepath.Join(f.host.ConfigDir, "volumes", name)
	if !docker.HasResource(f.volumes, name) {
		f.volumes = append(f.volumes, docker.Resource{Name: name, Driver: "local", Mountpoint: dir, Options: options})
		f.must(os.MkdirAll(dir, 0o755))
	}
	return dir
}

func (f *fake) add(service, image, dir string) *fakeContainer {
	f.serial++
	c := &fakeContainer{Container: docker.Container{ID: fmt.Sprint("id", f.serial), Name: f.name + "-" + service, Image: image}}
	c.State.Status = docker.Created
	c.Config.Labels = map[string]string{docker.ProjectLabel: f.name, docker.ServiceLabel: service, docker.DirLabel: dir}
	c.NetworkSettings.Networks = map[string]docker.Endpoint{"default": {Aliases: []string{service}}}

	f.containers = append(f.containers, c)
	return c
}

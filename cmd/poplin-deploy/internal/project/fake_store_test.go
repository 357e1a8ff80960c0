package project

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/images"
	"github.com/poplin-net/poplin/schema/lists"
)

// fakeStore gives the fake an image store and a registry. It has no build cache: service NAME gets the IDs NAME1, NAME2 and so on.
type fakeStore struct {
	*fake
	containerd bool
	tags       map[string]string
	origins    map[string]string // of all images, by ID; "" if the host has made it
	remote     map[string]string // the registry's tags and digests
	builds     map[string]int
	imageOf    map[string]string // of the built services that name one
}

func (f *fake) withStore() *fakeStore {
	s := &fakeStore{
		fake: f, tags: map[string]string{}, origins: map[string]string{}, remote: map[string]string{}, builds: map[string]int{},
	}
	f.host.Docker = s
	return s
}

func (s *fakeStore) origin(reference, id string) string {
	repository, _, _ := strings.Cut(strings.ReplaceAll(reference, "@", ":"), ":")
	if s.containerd {
		return repository + "@" + id
	}
	return repository + "@manifest-of-" + id
}

func (s *fakeStore) push(reference, id string) {
	s.remote[reference] = id
	s.remote[s.origin(reference, id)] = id
}

func (s *fakeStore) load(reference, id string) {
	s.tags[reference] = id
	s.origins[id] = ""
}

// prune is `docker system prune --all`.
func (s *fakeStore) prune() {
	s.containers = lists.Filter(s.containers, (*fakeContainer).Runs)
	isUnused := func(id string) bool {
		return !slices.ContainsFunc(s.containers, func(c *fakeContainer) bool { return c.Image == id })
	}

	maps.DeleteFunc(s.origins, func(id, _ string) bool { return isUnused(id) })
	maps.DeleteFunc(s.tags, func(tag, id string) bool { return isUnused(id) || strings.HasPrefix(tag, images.TagRepository) })
}

func (s *fakeStore) wantImages(want ...string) {
	s.t.Helper()
	if got := slices.Sorted(maps.Keys(s.origins)); !slices.Equal(got, want) {
		s.t.Errorf("images %q, want %q", got, want)
	}
}

func (s *fakeStore) Image(ctx context.Context, name string) (docker.Image, error) {
	all, _ := s.Images(ctx, "")
	for _, i := range all {
		if i.ID == name || slices.Contains(i.RepoTags, name) || slices.Contains(i.RepoDigests, name) {
			return i, nil
		}
	}
	return docker.Image{}, fs.ErrNotExist
}

func (s *fakeStore) Images(_ context.Context, pattern string) (out []docker.Image, _ error) {
	for id, origin := range s.origins {
		i := docker.Image{ID: id, RepoDigests: strings.Fields(origin)}
		isListed := pattern == ""

		for _, tag := range lists.Filter(slices.Collect(maps.Keys(s.tags)), func(tag string) bool { return s.tags[tag] == id }) {
			matches, _ := path.Match(pattern, tag)
			isListed = isListed || matches
			i.RepoTags = append(i.RepoTags, tag)
			if s.containerd {
				i.RepoDigests = append(i.RepoDigests, s.origin(tag, id))
			}
		}

		if isListed {
			out = append(out, i)
		}
	}
	return out, nil
}

func (s *fakeStore) Run(ctx context.Context, dir string, args ...string) (docker.Output, error) {
	switch name := args[len(args)-1]; {
	case args[0] == "pull" && s.remote[name] != "":
		s.origins[s.remote[name]] = s.origin(name, s.remote[name])
		if !strings.Contains(name, "@") {
			s.tags[name] = s.remote[name]
		}
	case args[0] == "tag":
		s.tags[name] = args[1]
	case args[0] == "image":
		if slices.Contains(args, "--force") {
			s.t.Errorf("docker %q", args)
		}

		id := s.tags[name]
		if delete(s.tags, name); !slices.Contains(slices.Collect(maps.Values(s.tags)), id) {
			delete(s.origins, id)
		}
	case slices.Contains(args, "build"):
		for _, service := range args[slices.Index(args, "--")+1:] {
			s.builds[service]++
			s.load(cmp.Or(s.imageOf[service], args[2]+"-"+service), fmt.Sprint(service, s.builds[service]))
		}
	default:
		return s.fake.Run(ctx, dir, args...)
	}
	return docker.Output{}, nil
}

// intercepted changes the results of commands.
type intercepted struct {
	Engine
	after func(ctx context.Context, args []string, out *docker.Output) error
}

func (f *fake) intercept(after func(ctx context.Context, args []string, out *docker.Output) error) {
	f.host.Docker = intercepted{f.host.Docker, after}
}

func (i intercepted) Run(ctx context.Context, dir string, args ...string) (docker.Output, error) {
	out, err := i.Engine.Run(ctx, dir, args...)
	err = cmp.Or(err, i.after(ctx, args, &out))
	return out, err
}

// wantWarning checks for a part of a warning or its remedy. "" stands for no warning at all.
func (f *fake) wantWarning(want string) {
	f.t.Helper()

	got := ""
	for _, w := range f.Watch(f.t.Context()).Warnings {
		got += w.What + "; " + w.Remedy + "\n"
	}
	if !strings.Contains(got, want) || (want == "" && got != "") {
		f.t.Errorf("warnings %q, want %q", got, want)
	}
}

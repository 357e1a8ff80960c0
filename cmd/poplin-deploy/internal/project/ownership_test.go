package project

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// addNamesake adds a container that a person runs from another directory, under the name of the project.
func (f *fake) addNamesake() *fakeContainer {
	c := f.add("backup", "backup", f.t.TempDir())
	f.act("start", c)
	f.events = nil
	return c
}

func TestRemovalLeavesWhatOthersOwn(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy("{db: {image: db}}", "")
		foreign := f.addNamesake()
		for _, project := range []string{"shop", "blog"} {
			f.networks = append(f.networks, docker.Resource{Name: project + "_default", Labels: map[string]string{docker.ProjectLabel: project}})
		}

		f.must(f.Remove(t.Context()))
		f.wantEvents("stop db")
		if !slices.Equal(f.containers, []*fakeContainer{foreign}) || !slices.Equal(f.removedNetworks, []string{"shop_default"}) {
			t.Errorf("%d containers are left, and the networks %q were removed", len(f.containers), f.removedNetworks)
		}
	})
}

func TestTurnRetiresOnlyItsOwnContainers(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy("{db: {image: db}, old: {image: old}}", "")
		f.begin("{db: {image: db}}", state.Request{})
		f.addNamesake()

		f.Deploy(t.Context())
		f.wantEvents("stop old")
	})
}

func TestAdoptionMovesNoSharedDirectory(t *testing.T) {
	for name, share := range map[string]func(f *fake, dir string){
		"in a clone": func(f *fake, dir string) { f.must(os.Mkdir(filepath.Join(dir, "../.git"), 0o755)) },
		"with another project": func(f *fake, dir string) {
			f.add("web", "web", filepath.Join(dir, "blog")).Config.Labels[docker.ProjectLabel] = "blog"
		},
	} {
		simulate(t, func(t *testing.T, f *fake) {
			dir := filepath.Join(t.TempDir(), "shop")
			f.addForeign(dir)
			share(f, dir)

			f.refuses(withData, state.Request{Adopt: true}, "may have more than this project")
			if info, err := os.Lstat(dir); err != nil || !info.IsDir() {
				t.Errorf("a directory %s was moved", name)
			}
		})
	}
}

func TestAdoptionLeavesNoRunningServiceOut(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		dir := t.TempDir()
		f.addForeign(dir)
		f.act("start", f.add("backup", "backup", dir))

		f.refuses(withData, state.Request{Adopt: true}, "no active service backup")
	})
}

func TestAdoptionNeedsAllComposeFiles(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.addForeign(t.TempDir())
		f.containers[0].Config.Labels[docker.FilesLabel] = "compose.yaml,live.yaml"

		f.refuses(withData, state.Request{Adopt: true}, "was made from more compose files")
	})
}

// After `docker compose down`, a project has only its volumes.
func TestNewProjectDoesNotStartBesideItsVolumes(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.volumes = []docker.Resource{{Name: "shop_data", Labels: map[string]string{docker.ProjectLabel: "shop"}}}

		f.open("live_shop")
		f.refuses(withData, state.Request{}, "would start beside it without its data")
	})
}

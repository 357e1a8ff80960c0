package project

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

func (f *fake) Changes(context.Context, docker.Container) ([]string, error) {
	return append([]string(nil), f.layer...), nil
}

func (f *fake) FileSize(context.Context, docker.Container, string) (int64, error) { return 1, nil }

func TestNewMountHidesNoFilesOfTheContainer(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		passes := func(project string) {
			_, err := f.prepare(project, state.Request{})
			f.must(err)
		}

		f.deploy("{db: {image: db, restart: always}}", "")
		f.layer = []string{"/etc/motd", "/data", "/data/cache", "/data/cache/page"}
		passes(mounting("db", "./data"))

		f.layer = append(f.layer, "/data/rows")
		f.refuses(mounting("db", "./data"), state.Request{}, "without the files that its container has in /data")
		f.refuses(mounting("db", "new"), state.Request{}, "without the files that its container has in /data")
		f.refuses(mounting("db", "new"), state.Request{Empty: true}, "without the files that its container has in /data")

		f.write(filepath.Join(f.dir().Path, "data/rows"), "a copy")
		passes(mounting("db", "./data"))

		f.leaveBehind = places.List{"container:db"}
		passes(mounting("db", "new"))
	})
}

package project

import (
	"path/filepath"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// takeDown leaves what `docker compose down` leaves of a project with a named and an anonymous volume.
func (f *fake) takeDown() {
	f.createVolume("named", nil)
	f.volumes[0].Labels = map[string]string{docker.ProjectLabel: f.name}
	f.createVolume("0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", nil)
	f.namesItself = true
}

func TestProjectThatWasTakenDownNeedsItsData(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.takeDown()
		f.refuses(mounting("db", "./data"), state.Request{}, "was taken down")
		f.refuses(mounting("db", ""), state.Request{}, "was taken down")

		_, err := f.prepare(mounting("db", "named"), state.Request{})
		f.must(err)

		f.leaveBehind = places.List{"anonymous:shop/db:/data"}
		_, err = f.prepare(mounting("db", ""), state.Request{})
		f.must(err)

		f.write(filepath.Join(f.dir().Path, "data/rows"), "precious")
		f.deploy(mounting("db", "./data"), "")
	})
}

package project

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
)

const (
	mountingPart  = "{web: {image: web, volumes: [{type: bind, source: ./www, target: /www, read_only: true}]}}"
	mountingWhole = "{web: {image: web, volumes: [{type: bind, source: ./, target: /app, read_only: true}]}}"
)

func (f *fake) setDirMode(dir string, mode fs.FileMode) {
	f.must(os.MkdirAll(dir, mode))
	f.must(os.Chmod(dir, mode))
}

func (f *fake) wantDirMode(dir string, want fs.FileMode) {
	f.t.Helper()
	info, err := os.Stat(dir)
	f.must(err)
	if got := info.Mode().Perm(); got != want {
		f.t.Errorf("%s has mode %o, want %o", dir, got, want)
	}
}

func (f *fake) wantReadable(want ...string) {
	f.t.Helper()
	if got := f.host.Readable(); !slices.Equal(got, want) {
		f.t.Errorf("readable projects: %v, want %v", got, want)
	}
}

func TestNewHostClosesAllProjectsAtOnce(t *testing.T) {
	for _, exists := range []bool{false, true} {
		simulate(t, func(t *testing.T, f *fake) {
			f.must(os.RemoveAll(f.host.ProjectsDir))
			if exists {
				f.setDirMode(f.host.ProjectsDir, 0o755)
				f.setDirMode(filepath.Join(f.host.ProjectsDir, "next"), 0o755) // for its .env
			}

			f.host.CloseProjectsDir()
			f.deploy(mountingWhole, "")
			f.wantDirMode(f.host.ProjectsDir, 0o750)
			f.wantDirMode(f.dir().Path, 0o755)
			f.wantReadable()
		})
	}
}

func TestNewProjectBesideOpenOnesIsClosed(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.setDirMode(f.host.ProjectsDir, 0o755)
		f.setDirMode(filepath.Join(f.host.ProjectsDir, "no-project"), 0o755)
		f.setDirMode(filepath.Join(f.host.ProjectsDir, "blog"), 0o755)
		f.setDirMode(deploy.ProjectStateDir(f.host.StateDir, "blog"), 0o700)
		f.host.CloseProjectsDir()
		f.wantDirMode(f.host.ProjectsDir, 0o755)

		f.committed = map[string]string{"www/index.html": "page"}
		f.deploy(mountingPart, "")
		f.wantDirMode(f.dir().Path, 0o750)
		f.wantDirMode(filepath.Join(f.dir().Path, "www"), 0o755)
		f.wantReadable("blog")

		f.open("shop")
		f.deploy(mountingWhole, "")
		f.wantDirMode(f.dir().Path, 0o755)
		f.wantReadable("blog", "shop")
	})
}

func TestExistingProjectKeepsItsMode(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.setDirMode(f.host.ProjectsDir, 0o755)
		f.committed = map[string]string{"www/index.html": "page"}
		f.deploy(mountingWhole, "")
		f.deploy(mountingPart, "")
		f.wantDirMode(f.dir().Path, 0o755)
		f.wantReadable("shop")

		f.setDirMode(f.dir().Path, 0o750)
		f.deploy(mountingWhole, "")
		f.wantDirMode(f.dir().Path, 0o750)

		f.setDirMode(f.dir().Path, 0o755)
		f.setDirMode(f.host.ProjectsDir, 0o750)
		f.wantReadable()
	})
}

func TestImportedProjectIsClosed(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.setDirMode(f.host.ProjectsDir, 0o750) // as on the former host
		f.deploy(mountingWhole, "")

		f.setDirMode(f.host.ProjectsDir, 0o755)
		f.must(f.host.Naturalize("shop", nil, false))
		f.wantReadable()

		f.open("shop")
		f.deploy(mountingWhole, "")
		f.wantDirMode(f.dir().Path, 0o755)
	})
}

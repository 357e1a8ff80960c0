package transfer

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

var stopOrder = deploy.Order{Verb: deploy.Stop}

func (f *fake) wantNote(text string) {
	f.t.Helper()
	if !strings.Contains(f.notes.String(), text) {
		f.t.Errorf("no note has %q:\n%s", text, &f.notes)
	}
}

func (f *fake) addVolumeWith(options map[string]string) docker.Mount {
	m := f.addVolume("shop_other", "shop")
	f.volumes[len(f.volumes)-1].Options = options
	return m
}

func TestExportFailsForGaps(t *testing.T) {
	for place, mount := range map[string]func(*fake) docker.Mount{
		"path:ROOT/opt/photos": func(f *fake) docker.Mount { return f.bind("opt/photos", true) },
		"path:ROOT/opt/disk": func(f *fake) docker.Mount {
			return f.addVolumeWith(map[string]string{"type": "none", "o": "bind", "device": f.bind("opt/disk", true).Source})
		},
		"path:ROOT/srv/shop/link": func(f *fake) docker.Mount {
			m := f.bind("opt/linked", true)
			wantError(t, os.Symlink(m.Source, f.root+"/srv/shop/link"), "")
			m.Source = f.root + "/srv/shop/link"
			return m
		},
		"volume:shop_other": func(f *fake) docker.Mount {
			return f.addVolumeWith(map[string]string{"type": "nfs", "o": "addr=192.0.2.7", "device": ":/shop"})
		},
		"volume:wiki_db": func(f *fake) docker.Mount { return f.containers[2].Mounts[0] },
	} {
		alpha, beta := newSource(t), newFake(t, "beta")
		alpha.addContainer("shop", "files", mount(alpha))

		if out := alpha.want("would not restore", exportOrder); len(out)+len(alpha.events) > 0 {
			t.Errorf("%s: a refused export has written %d bytes, after %q", place, len(out), alpha.events)
		}
		alpha.want("would not restore", deploy.Order{Verb: deploy.Export, Without: places.List{"volume:another"}})

		without := places.Parse(strings.Replace(place, "ROOT", alpha.root, 1))
		beta.want("", importOrder, alpha.want("", deploy.Order{Verb: deploy.Export, Without: without})...)
		beta.wantNote("leaves out")
	}
}

func TestRemedyKeepsTheAcceptedGaps(t *testing.T) {
	alpha := newSource(t)
	photos, videos := alpha.bind("opt/photos", true), alpha.bind("opt/videos", true)
	alpha.addContainer("shop", "files", photos, videos)

	err := alpha.run(deploy.Order{Verb: deploy.Export, Without: places.List{places.Path.Named(photos.Source)}}, nil, io.Discard)
	both := "path:" + photos.Source + ", path:" + videos.Source
	if e, _ := errors.AsType[deploy.Error](err); !strings.HasSuffix(e.Remedy, `"`+both+"\"`; or add --without '"+both+"'") {
		t.Errorf("got %v, with the remedy %q", err, e.Remedy)
	}
}

func TestExportIncludesVolumesThatOnlyTheProjectWrites(t *testing.T) {
	alpha, beta := newSource(t), newFake(t, "beta")
	renamed, external := alpha.addVolume("renamed", "former"), alpha.addVolume("external", "")
	empty := docker.Mount{Type: "bind", Source: t.TempDir(), Destination: "/empty", RW: true}
	alpha.addContainer("shop", "files", renamed, external, empty, docker.Mount{Type: "bind", Source: "/dev/null", RW: true})

	alpha.addContainer("", "once", external)
	alpha.containers[4].State.Status = docker.Exited

	beta.want("", importOrder, alpha.want("", exportOrder)...)
	if beta.read("volumes/renamed/rows") == "" || beta.read("volumes/external/rows") == "" {
		t.Errorf("beta has %v", beta.volumes)
	}
}

func TestFilesOutsideOfMounts(t *testing.T) {
	alpha := newSource(t)
	alpha.layer = map[string]int64{"/tmp/x": 1e9, "/root/.cache/pip/x": 1e9, "/shop_db/x": 1e9, "/var/lib/db": 0, "/var/lib/db/small": 9}
	alpha.want("", exportOrder)
	alpha.wantNote("outside of its mounts, in /var/lib/db\n")

	alpha.layer["/var/lib/db/table"] = 11e6
	wantMove(t, alpha, newFake(t, "beta"), "/var/lib/db")
	alpha.wantHold("")

	delete(alpha.layer, "/var/lib/db/table")
	delete(alpha.layer, "/shop_db/x")
	alpha.containers[0].Mounts = nil
	alpha.want("would not restore", exportOrder)
	wantMove(t, alpha, newFake(t, "beta"), "")
}

func TestMoveChecksTheTargetFirst(t *testing.T) {
	alpha, beta := newSource(t), newFake(t, "beta")
	shared := alpha.containers[2].Mounts[0]
	shared.RW = false
	alpha.addContainer("shop", "reader", shared)
	wantMove(t, alpha, beta, "reads volume:wiki_db")

	beta.addVolume("wiki_db", "wiki")
	beta.userRange = "100000.100000"
	wantMove(t, alpha, beta, "their root is 0.0 on alpha")
	alpha.wantHold("")

	beta.userRange = alpha.userRange
	wantMove(t, alpha, beta, "")
	alpha.want("", exportOrder)
	alpha.wantNote("may be out of date")
}

func TestPurgeKeepsTheVolumeOfAStoppedProject(t *testing.T) {
	alpha := newSource(t)
	alpha.want("", stopOrder)
	alpha.write("state/projects/docs/history.json", `{"version": 1, "mounts": [{"Type": "volume", "Name": "shop_db", "RW": true}]}`)
	wantError(t, alpha.Holds.Save(hold.Record{Hold: deploy.Hold{Name: shop, ComposeName: "docs", Reason: deploy.StoppedByUser}}), "")

	alpha.want("the project docs mounts the volume shop_db", purgeOrder)
	if !alpha.hasAllData() {
		t.Fatal("a refused purge has deleted data")
	}

	alpha.want("", deploy.Order{Verb: deploy.Purge, Force: true})
	if left := alpha.leftovers(); !slices.Equal(left, []string{filepath.Join(alpha.root, "volumes/shop_db")}) {
		t.Errorf("left: %q", left)
	}
}

func TestPurgeDeletesOnlyWhatItHasListed(t *testing.T) {
	alpha := newSource(t)
	alpha.want("", stopOrder)

	var listed []string
	wantError(t, json.Unmarshal(alpha.want("", deploy.Order{Verb: deploy.Purge, DryRun: true}), &listed), "")
	if !slices.Contains(listed, "the volume shop_db") || !slices.Contains(listed, alpha.root+"/srv/shop") {
		t.Errorf("it lists %q", listed)
	}

	alpha.addVolume("shop_later", "shop")
	alpha.want("did not list the volume shop_later", deploy.Order{Verb: deploy.Purge, Confirmed: listed})
	if !alpha.hasAllData() {
		t.Error("it has deleted data")
	}
}

func TestPurgeEntersNoMount(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	for _, point := range []string{"srv/shop/data/my photos", "volumes/shop_db/photos", "volumes/shop_db"} {
		alpha := newSource(t)
		alpha.want("", stopOrder)

		point = filepath.Join(alpha.root, point)
		wantError(t, os.MkdirAll(point, 0o755), "")
		wantError(t, unix.Mount(alpha.bind("home/photos", true).Source, point, "", unix.MS_BIND, ""), "")
		alpha.want("mounted at "+point, purgeOrder)
		wantError(t, unix.Unmount(point, 0), "")

		if alpha.wantHold(deploy.StoppedByUser); !alpha.hasAllData() || alpha.read("home/photos/rows") == "" {
			t.Errorf("%s: it has deleted data", point)
		}
	}
}

package transfer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	tarball "github.com/poplin-net/poplin/cmd/poplin-deploy/internal/archive"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
)

var (
	exportOrder = deploy.Order{Verb: deploy.Export}
	importOrder = deploy.Order{Verb: deploy.Import}
	purgeOrder  = deploy.Order{Verb: deploy.Purge}
)

func TestExportAndImport(t *testing.T) {
	alpha, beta := newSource(t), newFake(t, "beta")
	alpha.addContainer("shop", "worker", alpha.addVolume("external", ""), alpha.containers[2].Mounts[0], alpha.bind("mnt/disk", true))
	alpha.containers[3].State.Status = docker.Restarting
	beta.addContainer("blog", "db", beta.addVolume("blog_db", "blog"))

	without := places.List{"volume:wiki_db", places.Path.Named(alpha.root + "/mnt/disk")}
	archive := alpha.want("", deploy.Order{Verb: deploy.Export, Without: without})
	alpha.wantHold("")
	if want := []string{"freeze shop-db", "stop shop-worker", "thaw shop-db", "start shop-worker"}; !slices.Equal(alpha.events, want) {
		t.Errorf("events: %q", alpha.events)
	}
	for _, want := range []string{"pausing db, worker", "leaves out the volume wiki_db", "mnt/disk at /mnt/disk", "etc/settings at"} {
		if !strings.Contains(alpha.notes.String(), want) {
			t.Errorf("no note has %q:\n%s", want, &alpha.notes)
		}
	}

	beta.want("", importOrder, archive...)
	beta.wantHold(deploy.Imported)
	if !beta.hasAllData() || beta.read("volumes/external/rows") == "" || beta.read("volumes/wiki_db/rows") != "" {
		t.Errorf("beta has %q", beta.leftovers())
	}

	state := beta.read("state/projects/shop/state.json")
	if strings.Contains(state, "unfinished") || strings.Contains(state, "of_another_project") || bytes.Contains(archive, []byte("private")) {
		t.Errorf("the state is %s", state)
	}
}

func TestImportOverwritesNothing(t *testing.T) {
	archive := newSource(t).want("", exportOrder)

	for want, prepare := range map[string]func(*fake){
		"srv/shop":            func(f *fake) { f.write("srv/shop/.env", "mine") },
		"the volume shop_old": func(f *fake) { f.addVolume("shop_old", "shop") },
		"other volumes":       func(f *fake) { f.addVolume("shop_db", "blog") },
		"state/projects/shop": func(f *fake) { f.write("state/projects/shop/state.json", `{"version": 1}`) },
		"the project runs":    func(f *fake) { f.addContainer("shop", "db") },
	} {
		beta := newFake(t, "beta")
		prepare(beta)
		before := beta.leftovers()

		beta.want(want, importOrder, archive...)
		beta.wantHold("")
		if !slices.Equal(beta.leftovers(), before) || len(beta.events) > 0 {
			t.Errorf("%s: the host has %q after %q", want, beta.leftovers(), beta.events)
		}
	}

	beta := newFake(t, "beta")
	beta.want("Docker calls shop, and not store", deploy.Order{Verb: deploy.Import, ComposeName: "store"}, archive...)
	beta.want("", deploy.Order{Verb: deploy.Import, ComposeName: "store", IsUnlisted: true}, archive...)
	beta.want("in the way", importOrder, archive...)
}

func TestFailedImportLeavesNothing(t *testing.T) {
	archive := newSource(t).want("", exportOrder)
	beta := newFake(t, "beta")

	var huge bytes.Buffer
	_, err := tarball.NewWriter(&huge, tarball.Manifest{Project: shop, ComposeName: "shop", DirectorySize: 1 << 60})
	wantError(t, err, "")

	inputs := map[string][]byte{"cut off": archive[:len(archive)-1], "is cut": archive[:len(archive)/2], " free": huge.Bytes()}
	for want, input := range inputs {
		beta.want(want, importOrder, input...)
		beta.wantHold("")
		if left := beta.leftovers(); len(left) > 0 {
			t.Errorf("%s: %q", want, left)
		}
	}

	beta.want(" free", deploy.Order{Verb: deploy.Receive}, huge.Bytes()...)
	beta.wantHold("")
}

func TestPauseEndsWithoutProgress(t *testing.T) {
	alpha := newSource(t)
	alpha.StallTimeout = time.Second

	err := alpha.run(exportOrder, nil, writerFunc(func(p []byte) (int, error) {
		if alpha.IsFrozen(alpha.containers[0]) {
			<-t.Context().Done()
		}
		return len(p), nil
	}))

	wantError(t, err, "no data has passed")
	alpha.wantHold("")
	if alpha.IsFrozen(alpha.containers[0]) {
		t.Error("the database stays paused")
	}
}

func TestExportNoticesTheEndOfItsPause(t *testing.T) {
	alpha := newSource(t)
	var out bytes.Buffer

	err := alpha.run(exportOrder, nil, writerFunc(func(p []byte) (int, error) {
		alpha.locked(func() { clear(alpha.frozen) })
		return out.Write(p)
	}))

	wantError(t, err, "shop-db has run during the pause")
	newFake(t, "beta").want("cut off", importOrder, out.Bytes()...)
}

// This is the layout of version 1, as a killed export leaves it.
func TestCompatibleHold(t *testing.T) {
	alpha := newSource(t)
	alpha.write("state/holds/shop.json", `{"version": 1, "name": "default/shop", "composeName": "shop", "reason": "imported", "peer": "beta",
		"borrowed": true, "paused": ["shop-db"], "interrupted": ["shop-web"], "moveID": "one", "volumes": ["shop_db"]}`)

	wantError(t, alpha.GiveBack(t.Context(), "shop"), "")
	got := alpha.Holds.Read("shop")
	want := hold.Record{
		Version: 1, Hold: deploy.Hold{Name: shop, ComposeName: "shop", Reason: deploy.Imported, Peer: "beta"},
		MoveID: "one", Volumes: []string{"shop_db"},
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || !slices.Equal(alpha.events, []string{"thaw shop-db", "start shop-web"}) {
		t.Errorf("got %+v after %q", got, alpha.events)
	}
}

// move connects two hosts. The connection breaks in place of the write with a number, if that is not 0.
func move(from, to *fake, breakAt int, force bool) (hasBroken bool, err error) {
	dataOut, dataIn := io.Pipe()
	signalsOut, signalsIn := io.Pipe()
	closeAll := func() {
		dataIn.Close()
		signalsIn.Close()
	}

	line := func(out io.Writer) io.Writer {
		return writerFunc(func(p []byte) (int, error) {
			from.locked(func() {
				breakAt--
				if breakAt == 0 {
					hasBroken = true
					closeAll()
				}
			})

			if n, err := out.Write(p); err == nil {
				return n, nil
			}
			return 0, syscall.EPIPE
		})
	}

	received := make(chan error)
	go func() {
		err := to.run(deploy.Order{Verb: deploy.Receive}, dataOut, line(signalsIn))
		closeAll()
		received <- err
	}()

	err = from.run(deploy.Order{Verb: deploy.Move, Peer: to.node, Force: force}, signalsOut, line(dataIn))
	closeAll()
	err = errors.Join(err, <-received)
	return hasBroken, err
}

func wantMove(t *testing.T, from, to *fake, text string) {
	t.Helper()
	_, err := move(from, to, 0, false)
	wantError(t, err, text)
}

// TestInterruptedMove breaks the connection at each message. At most one host may start, and the move goes on or back.
func TestInterruptedMove(t *testing.T) {
	seen := map[string]bool{}

	for step, hasBroken := 1, true; hasBroken; step++ {
		for _, goesBack := range []bool{false, true} {
			alpha, beta := newSource(t), newFake(t, "beta")
			hasBroken, _ = move(alpha, beta, step, false)

			source, target := alpha.Holds.Read("shop").Reason, beta.Holds.Read("shop").Reason
			seen[string(source+"/"+target)] = true
			mayStartWrongly := (target == deploy.Imported && (!source.Stops() || !beta.hasAllData())) || (source != "" && target == "")
			if !alpha.hasAllData() || mayStartWrongly {
				t.Fatalf("step %d leaves %q and %q", step, source, target)
			}

			if goesBack {
				beta.want("", deploy.Order{Verb: deploy.CallOff, Peer: "alpha"})
				alpha.want("", deploy.Order{Verb: deploy.Start, Peer: "beta"})
				alpha.wantHold("")
				if target != "" {
					beta.want("incomplete", deploy.Order{Verb: deploy.Start})
				}
				alpha.write("volumes/shop_db/later", "row")
			}

			if source != deploy.MovedAway || goesBack {
				wantMove(t, alpha, beta, "")
			}
			alpha.wantHold(deploy.MovedAway)
			beta.wantHold(deploy.Imported)
			if !beta.hasAllData() || beta.read("volumes/shop_db/later") != alpha.read("volumes/shop_db/later") {
				t.Fatalf("step %d: beta lacks data", step)
			}
		}
	}

	for _, state := range []string{"/", "/importing", "moving/importing", "moving/imported", "moved/imported"} {
		if !seen[state] {
			t.Errorf("no step has left %s, only %v", state, seen)
		}
	}
}

func TestRefusedMoveStopsNothing(t *testing.T) {
	for want, prepare := range map[string]func(alpha, beta *fake){
		"in the way":            func(_, beta *fake) { beta.write("srv/shop/.env", "mine") },
		"mnt/disk at /mnt/disk": func(alpha, _ *fake) { alpha.addContainer("shop", "files", alpha.bind("mnt/disk", true)) },
		"container blog-db":     func(alpha, _ *fake) { alpha.addContainer("blog", "db", alpha.containers[0].Mounts[0]) },
		"other/disk at": func(alpha, _ *fake) {
			m := alpha.bind("other/disk", true)
			wantError(t, os.Symlink(m.Source, alpha.root+"/srv/shop/link"), "")
			m.Source = alpha.root + "/srv/shop/link"
			alpha.addContainer("shop", "files", m)
		},
	} {
		alpha, beta := newSource(t), newFake(t, "beta")
		prepare(alpha, beta)

		wantMove(t, alpha, beta, want)
		alpha.wantHold("")
		beta.wantHold("")

		if _, err := move(alpha, beta, 0, true); (err == nil) == (want == "in the way") {
			t.Errorf("%s, with --force: %v", want, err)
		}
	}
}

func TestMovedCopyYieldsToNewerData(t *testing.T) {
	alpha, beta := newSource(t), newFake(t, "beta")
	wantMove(t, alpha, beta, "")

	// The deployer starts the project.
	wantError(t, beta.Holds.Save(hold.Record{Hold: deploy.Hold{ComposeName: "shop"}}), "")
	beta.addContainer("shop", "db")

	wantMove(t, alpha, newFake(t, "gamma"), "has gone to beta")
	alpha.want("has gone to beta", deploy.Order{Verb: deploy.Start})
	alpha.want("", deploy.Order{Verb: deploy.Stop})
	alpha.wantHold(deploy.MovedAway)

	beta.want("newer data", deploy.Order{Verb: deploy.CallOff, Peer: "alpha"})
	beta.want("", deploy.Order{Verb: deploy.CallOff, Peer: "alpha", Force: true})
	beta.wantHold(deploy.MovedAway)
	if !beta.hasAllData() || slices.ContainsFunc(beta.containers, isInUse) {
		t.Errorf("beta has %q and %v", beta.leftovers(), beta.containers)
	}
}

func TestPurge(t *testing.T) {
	alpha := newSource(t)
	alpha.want("the project runs", purgeOrder)

	_, _ = move(alpha, newFake(t, "beta"), 4, false)
	alpha.wantHold(deploy.MovingAway)
	alpha.want("may be the only one", purgeOrder)

	alpha.addContainer("blog", "web", alpha.bind("srv/shop/data", false))
	alpha.want("blog-web mounts", deploy.Order{Verb: deploy.Purge, Force: true})
	if !alpha.hasAllData() {
		t.Fatal("a refused purge has deleted data")
	}

	alpha.containers = alpha.containers[:3]
	alpha.want("", deploy.Order{Verb: deploy.Purge, Force: true, IsSelected: true})
	alpha.wantHold(deploy.Purged)
	alpha.want("was deleted", deploy.Order{Verb: deploy.Start})
	if left := alpha.leftovers(); len(left) > 0 || alpha.read("volumes/wiki_db/rows") == "" {
		t.Errorf("left: %q", left)
	}

	alpha.want("", purgeOrder)
	alpha.wantHold("")
}

func TestExternalVolumes(t *testing.T) {
	alpha := newSource(t)
	alpha.containers = alpha.containers[2:]
	shared, own := alpha.addVolume("shared", ""), alpha.addVolume("own", "")
	wantError(t, os.MkdirAll(string(alpha.Holds), 0o700), "")
	alpha.write("state/projects/blog/history.json", `{"version": 1, "mounts": [{"Type": "volume", "Name": "shared", "RW": true}]}`)
	wantError(t, alpha.Holds.Save(hold.Record{Hold: deploy.Hold{Name: shop, ComposeName: "blog", Reason: deploy.StoppedByUser}}), "")

	mounts, err := json.Marshal([]docker.Mount{shared, own})
	wantError(t, err, "")
	alpha.write("state/projects/shop/history.json", `{"version": 1, "mounts": `+string(mounts)+`}`)

	archive := alpha.want("", deploy.Order{Verb: deploy.Export, Without: places.List{"volume:shared"}})
	if !bytes.Contains(archive, []byte("volumes/own/rows")) ||
		!strings.Contains(alpha.notes.String(), "leaves out the volume shared") {
		t.Errorf("the notes are %s", &alpha.notes)
	}

	alpha.want("", purgeOrder)
	if alpha.read("volumes/shared/rows") == "" || alpha.read("volumes/own/rows") == "" || len(alpha.leftovers()) > 0 {
		t.Errorf("events: %q", alpha.events)
	}
}

func TestMoveIsRepeatedAfterItWasCalledOff(t *testing.T) {
	alpha, beta := newSource(t), newFake(t, "beta")
	wantMove(t, alpha, beta, "")
	beta.want("", deploy.Order{Verb: deploy.CallOff, Peer: "alpha"})

	wantMove(t, alpha, beta, "")
	alpha.wantHold(deploy.MovedAway)
	beta.wantHold(deploy.Imported)
}

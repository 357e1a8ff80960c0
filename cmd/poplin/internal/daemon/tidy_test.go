package daemon

import (
	"log/slog"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/poplin-net/poplin/schema/wake"
)

func TestGarbageOfSmallChangeIsReturned(t *testing.T) {
	o := Options{ConfigDir: t.TempDir(), StateDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	synctest.Test(t, func(t *testing.T) {
		d := newDocuments(o, func() {}, func(string) {})
		go func() { _ = d.tidy(t.Context()) }()
		time.Sleep(2 * releaseInterval)

		change := new([64 << 10]byte)
		garbage := weak.Make(change)
		wake.Signal(d.deferredWork)
		time.Sleep(2 * releaseDelay)
		runtime.KeepAlive(change)

		time.Sleep(releaseInterval)
		if garbage.Value() != nil {
			t.Error("the garbage is still there after a quiet minute")
		}
	})
}

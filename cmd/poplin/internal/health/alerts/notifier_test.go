package alerts

import (
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
)

func TestEnabledNotifierMustRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const link = "etc/systemd/system/multi-user.target.wants/poplin-notify.service"
		root := fstest.MapFS{"run/systemd/system/unit": {}}
		f := newFixture(t)
		f.root = root

		expect := func(state string, after time.Duration, want bool) {
			for range after / time.Second {
				f.Problems(round.Snapshot{})
				time.Sleep(time.Second)
			}
			if got := f.Problems(round.Snapshot{}); (len(got) == 1 && got[0].WithSeverity().IsAlert()) != want {
				t.Errorf("%s: got %v", state, got)
			}
		}

		expect("never set up", 2*time.Minute, false)
		root[link] = &fstest.MapFile{}
		expect("starting", 30*time.Second, false)
		expect("never started", time.Minute, true)

		f.notifier.receive(notify.Report{})
		expect("restarting", 30*time.Second, false)
		expect("stopped", time.Minute, true)

		delete(root, link)
		expect("disabled", 0, false)
	})
}

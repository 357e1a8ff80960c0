package supervisor

import (
	"context"
	"sync"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"
)

const (
	// maxBusy is how long a check may wait for a daemon that works. With the timeout of
	// the unit, an endless loop ends after two minutes.
	maxBusy = 95 * time.Second
	// busyShare is the part of one processor, in percent, above which the daemon computes.
	busyShare = 20
)

// Run feeds the watchdog, if the unit has one, for as long as calls of check return.
// It sends STOPPING=1 when ctx ends.
func (n *Notifier) Run(ctx context.Context, check func()) error {
	timeout, _ := sd.SdWatchdogEnabled(false) // 0 without a watchdog: there are no ticks then
	interval := timeout / 4
	feed := func() { _, _ = sd.SdNotify(false, sd.SdNotifyWatchdog) }

	for ticks := time.Tick(interval); ; {
		select {
		case <-ticks:
			checked := make(chan struct{})
			var feeder sync.WaitGroup
			feeder.Go(func() { feedWhileBusy(checked, interval, readUsage, feed) })

			check()
			close(checked)
			feeder.Wait()
			feed()
		case <-ctx.Done():
			_, _ = sd.SdNotify(false, sd.SdNotifyStopping)
			return nil
		}
	}
}

// feedWhileBusy calls feed after each interval in which the process has computed or written, until done is closed.
// On a slow host or disk, a large round takes longer than the timeout, and might never end if it were restarted.
func feedWhileBusy(done <-chan struct{}, interval time.Duration, used func() usage, feed func()) {
	for start := time.Now(); time.Since(start) < maxBusy; {
		before := used()

		select {
		case <-done:
			return
		case <-time.After(interval):
		}

		if now := used(); now.processor-before.processor >= interval*busyShare/100 || now.written > before.written {
			feed()
		}
	}
}

// usage is the work that this process has done.
type usage struct {
	processor time.Duration
	written   uint64 // blocks of files
}

func readUsage() usage {
	var r unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &r) // after a failure, the process counts as idle
	return usage{time.Duration(r.Utime.Nano() + r.Stime.Nano()), uint64(r.Oublock)}
}

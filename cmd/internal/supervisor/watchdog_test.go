package supervisor

import (
	"context"
	"net"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// TestWatchdog checks that the watchdog is fed after a check, and not during one.
func TestWatchdog(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	manager, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "4000")
	t.Setenv("WATCHDOG_PID", "")
	ctx, cancel := context.WithCancel(t.Context())
	var n Notifier
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx, func() { n.Ready("checking"); cancel() }) }()
	_ = manager.SetReadDeadline(time.Now().Add(time.Minute))
	for _, want := range []string{"READY=1\nSTATUS=checking", "WATCHDOG=1"} {
		b := make([]byte, 100)
		if size, _, err := manager.ReadFrom(b); err != nil || string(b[:size]) != want {
			t.Fatalf("got %q, %v, want %q", b[:size], err, want)
		}
	}
	manager.Close()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestLongCheck checks for how long a daemon whose check does not return keeps the watchdog quiet.
func TestLongCheck(t *testing.T) {
	for name, c := range map[string]struct{ computes, writes, want time.Duration }{
		"blocked":            {0, 0, 0},
		"slow disk":          {0, time.Minute, time.Minute},
		"blocked after work": {30 * time.Second, 0, 30 * time.Second},
		"endless loop":       {time.Hour, 0, maxBusy},
	} {
		synctest.Test(t, func(t *testing.T) {
			start, lastFed := time.Now(), time.Duration(0)
			used := func() usage {
				age := time.Since(start)
				return usage{min(age, c.computes) + age/100, uint64(min(age, c.writes).Seconds())}
			}

			feedWhileBusy(nil, 5*time.Second, used, func() { lastFed = time.Since(start) })
			if lastFed != c.want {
				t.Errorf("%s: fed for %v, want %v", name, lastFed, c.want)
			}
		})
	}
}

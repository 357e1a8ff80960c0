package wake

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTicksCoincide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		time.Sleep(300 * time.Millisecond)
		early := NextTick(time.Second)
		time.Sleep(400 * time.Millisecond)

		if a, b := <-NextTick(time.Second), <-early; !a.Equal(b) || a.Sub(start) != time.Second {
			t.Errorf("ticks after %v and %v", a.Sub(start), b.Sub(start))
		}
		if next := <-NextTick(time.Second); next.Sub(start) != 2*time.Second {
			t.Errorf("the next tick is after %v", next.Sub(start))
		}
	})
}

func TestNextRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		time.Sleep(time.Second)

		if pause := time.Until(NextRun(start)); pause != 19*time.Second {
			t.Errorf("the pause after a second of work is %v", pause)
		}
	})
}

package lag

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestOneLateAnswerIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer Forget("a")
		ObserveRoundTrip("a", time.Second)
		before := RoundTrip("a")

		time.Sleep(2 * estimateAge) // of the simulated clock
		if before != time.Second || RoundTrip("a") != 0 || LongestRoundTrip() != 0 {
			t.Errorf("%v at first, then %v", before, LongestRoundTrip())
		}
	})
}

func TestManySlowPeersAreAnOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer func() { roundTrips.congestedAt = time.Time{} }() // the next simulation starts at the same time

		for i := range congestedPeers {
			if Overloaded() {
				t.Errorf("overloaded by %d slow peers", i)
			}

			defer Forget(strconv.Itoa(i))
			ObserveRoundTrip(strconv.Itoa(i), 2*time.Second)
		}

		during := Overloaded()
		time.Sleep(overloadedFor) // of the simulated clock
		if !during || Overloaded() || Allowance() != 0 {
			t.Errorf("overloaded: %t, and later %t; allowance %v", during, Overloaded(), Allowance())
		}
	})
}

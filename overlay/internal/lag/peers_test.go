package lag

import (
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

package monitor

import (
	"testing"
	"time"
)

func TestRoutedBridgesAreForgotten(t *testing.T) {
	var r RoutedBridges
	start := time.Now()

	for _, step := range []struct {
		after    time.Duration
		packets  uint64
		problems int
	}{{0, 0, 0}, {time.Minute, 3, 1}, {time.Hour, 3, 1}, {2 * time.Hour, 3, 0}, {3 * time.Hour, 4, 1}, {3 * time.Hour, 0, 0}} {
		if got := r.report(map[string]uint64{"br0": step.packets}, start.Add(step.after)); len(got) != step.problems {
			t.Errorf("%+v: the problems are %v", step, got)
		}
	}
}

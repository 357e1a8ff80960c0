package monitor

import (
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/linux"
)

func TestConntrackPressure(t *testing.T) {
	var p conntrackPressure
	start := time.Now()

	for _, step := range []struct {
		second, count          int
		refuses                bool
		wantFull, wantRefusing bool
	}{
		{0, 50, true, false, false},
		{1, 100, false, true, false}, // the kernel evicts unanswered connections
		{2, 100, true, true, true},
		{3, 96, false, true, true},
		{12, 50, false, true, true},
		{13, 50, false, false, false},
		{14, 96, false, true, false},
	} {
		usage, at := linux.ConntrackUsage{Count: step.count, Max: 100}, start.Add(time.Duration(step.second)*time.Second)
		if full, refusing := p.update(usage, func() bool { return step.refuses }, at); full != step.wantFull || refusing != step.wantRefusing {
			t.Errorf("second %d: full is %t, refusing %t", step.second, full, refusing)
		}
	}
}

package tracker

import (
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
)

func TestEndNamesTheReplacedAlerts(t *testing.T) {
	s := simulate(t, "a")
	var events []Event
	s.answer = func(b Batch) error {
		events = append(events, b.Events...)
		return nil
	}

	for _, alerts := range [][]string{{"revision/1"}, {"revision/2"}, {"revision/3"}, nil} {
		s.set(alerts...)
		s.pass(time.Minute)
	}

	if len(events) != 4 || !slices.Equal(events[3].Replaced, []record.AlertID{events[0].ID, events[1].ID}) {
		t.Errorf("got %+v", events)
	}
}

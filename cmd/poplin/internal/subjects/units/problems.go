package units

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/text"
)

// Problems reports units that wait for their pods, and what the daemon has failed to do for units.
func (f *follower) Problems(round.Snapshot) []record.Problem {
	f.mu.Lock()
	defer f.mu.Unlock()

	problems := slices.Clone(f.problems)
	if err := f.resolvers.Err(); err != nil {
		problems = append(problems, record.Problem{
			Code: "units-unfollowed", Subject: "resolv.conf",
			What:   fmt.Sprintf("a unit may use the host's resolver instead of the cluster's: %v", err),
			Remedy: "restart the unit; this is checked again within a minute",
		})
	}
	return problems
}

func waitingProblem(unit, netns string, state podState) record.Problem {
	why := "has no network yet"
	switch {
	case state == podState{}:
		why = "is not on this node"
	case state.isOnHost:
		why = "has hostNetwork, and so no network namespace to join"
	}

	return record.Problem{
		Code: "unit-waiting", Subject: "unit " + unit,
		What: fmt.Sprintf("%s is stopped, because its pod %s %s", unit, systemd.PodName(netns), why),
		Remedy: "correct the Pod, and the unit starts by itself; or name another pod with `poplin unit add`; or run `" +
			text.Command("systemctl disable --now %s", unit) + "`",
	}
}

func failureProblem(err error) record.Problem {
	return record.Problem{
		Code: "units-unfollowed", Subject: "host",
		What:   "cannot stop or start the units of pods: " + round.FirstLines(err),
		Remedy: "`poplin unit list` shows the units; the daemon keeps trying",
	}
}

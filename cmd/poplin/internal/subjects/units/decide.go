package units

import (
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/schema/lists"
)

// decision says what to do for the units of one pod.
type decision struct {
	// suspend stops all of them, and marks those that have run.
	suspend bool
	// resume are the marked units to start, and waiting the members that must go on waiting.
	resume, waiting []string
	// blocked are the units that no other pod may start, because this one is not there for them.
	blocked []string
	// needDrain are running services whose lines, written by hand, do not ask for a drain.
	needDrain []string
	// isBusy says that the pod must be read again when jobs have ended.
	isBusy bool
}

// decide compares the units of a pod with the pod. seen is the time of that state.
//
// systemd is read after the round. So a unit counts as left behind only if it has started before its pod was last missed.
func decide(pod systemd.Pod, state podState, seen time.Duration) decision {
	members := pod.Members()

	// A unit that joins a namespace cannot run in a pod of the host's network.
	exists := state.exists && !(state.isOnHost && slices.ContainsFunc(members, systemd.Unit.JoinsNamespace))

	missed := state.missed
	if !exists {
		missed = seen
	}

	isLeftBehind := func(u systemd.Unit) bool { return u.IsUp() && u.Job != "stop" && u.Started < missed }
	isStopping := func(u systemd.Unit) bool { return u.Job == "stop" }
	isWaiting := func(u systemd.Unit) bool { return u.IsWaiting }
	all := lists.Map(pod.Affected, func(u systemd.Unit) string { return u.Name })

	switch {
	case slices.ContainsFunc(members, isLeftBehind), !exists && pod.Own.State == "active" && isLeftBehind(pod.Own):
		return decision{suspend: true, blocked: all, isBusy: true}
	case !exists:
		isBusy := pod.Own.IsStarting() || slices.ContainsFunc(members, systemd.Unit.IsUp)
		return decision{waiting: systemd.Names(members, isWaiting), blocked: all, isBusy: isBusy}
	case !state.isUp:
		return decision{waiting: systemd.Names(members, isWaiting), blocked: all}
	}

	lacksDrain := func(u systemd.Unit) bool {
		return u.IsServer() && u.IsWanted() && !u.IsWaiting && u.Job != "restart" && !u.HasDrain
	}
	d := decision{resume: systemd.Names(pod.Affected, isWaiting), needDrain: systemd.Names(members, lacksDrain)}

	// A start would cancel the stop of a unit that is still in the former namespace, or fail with the start of the pod's own unit.
	if len(d.resume) > 0 && (pod.Own.Job != "" || slices.ContainsFunc(pod.Affected, isStopping)) {
		d.resume, d.blocked, d.isBusy = nil, all, true
	}
	return d
}

package project

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	pollInterval = 250 * time.Millisecond

	// restartGrace is how long a container may restart or be unhealthy if other services start in the same turn. Many programs
	// exit until their database answers, and rely on their restart policy.
	restartGrace = time.Minute

	// slowTime is how long a turn waits for a container before status names it.
	slowTime = 15 * time.Second
)

// readiness is what a turn has seen of a container.
type readiness struct {
	since      time.Time // zero while it is not ready
	restarts   int
	hasCrashed bool
}

// await returns when the jobs among services have succeeded, and the others have been ready for the time to settle.
func (t *turn) await(ctx context.Context, services []state.Service) error {
	defer t.balancer.WaitFor("")

	for {
		containers, err := t.containers(ctx)
		if err != nil {
			return err
		}
		containers = lists.Filter(containers, func(c docker.Container) bool { return !t.isOutgoing(c) })

		var pods map[string]deploy.Pod
		if slices.ContainsFunc(services, func(s state.Service) bool { return s.Pod }) {
			if pods, err = t.balancer.Pods(ctx); err != nil {
				return err
			}
		}

		isDone := true
		for _, s := range services {
			hasSettled, err := t.judge(s, lists.Filter(containers, s.Matches), pods)
			if err != nil {
				t.culprit = s.Name
				return err
			}
			isDone = isDone && hasSettled
		}

		t.balancer.WaitFor(t.slowContainer(services, containers, pods))
		t.admit(services, containers, isDone)
		if isDone && time.Since(t.admitted) >= t.host.Settle {
			t.state.RecordVolumes(containers)
			return t.save()
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
}

// slowContainer describes the first container that keeps the turn waiting, or returns "".
func (t *turn) slowContainer(services []state.Service, containers []docker.Container, pods map[string]deploy.Pod) string {
	for _, s := range services {
		for _, c := range lists.Filter(containers, s.Matches) {
			if lack := notReady(s, c, pods); lack != "" && c.Runs() && time.Since(c.State.StartedAt) >= slowTime {
				return fmt.Sprintf("%s, which %s; it may take %s, and `docker kill %[1]s` ends the turn",
					c.PlainName(), lack, t.host.timeout(s))
			}
		}
	}
	return ""
}

// timeout returns how long a job may take to end, or another service to get ready.
func (h *Host) timeout(s state.Service) time.Duration {
	if s.Kind == state.Job {
		return h.JobTimeout
	}
	return h.StartTimeout + s.HealthTime
}

// admit ends the drain when the awaited services are ready, so that a version that crashes at a request does so during its turn.
// A container without a health check that is no pod gives no sign of that, so it has to settle first. So does one that has crashed.
func (t *turn) admit(awaited []state.Service, containers []docker.Container, haveSettled bool) {
	var admitted []string
	for _, s := range lists.Filter(awaited, func(s state.Service) bool { return !t.state.IsCompleted(s) }) {
		for _, c := range lists.Filter(containers, s.Matches) {
			givesNoSign := !s.Pod && s.HealthTime == 0 && t.state.Proven[s.Name] != s.Digest
			if r := t.ready[c.ID]; !haveSettled && (r.since.IsZero() || r.hasCrashed || givesNoSign) {
				return
			}
			if s.StartFirst {
				admitted = append(admitted, c.ID)
			}
		}
	}

	rest := lists.Filter(t.drained, func(id string) bool {
		return slices.Contains(t.plan.Exposed, id) || (!t.hasStartedAll && !slices.Contains(admitted, id))
	})
	if len(rest) < len(t.drained) {
		t.admitted = time.Now()
		t.drained = rest
		t.balancer.Drain(rest)
	}
}

// judge reports whether a service has passed, and records that. The error says why it never will.
func (t *turn) judge(s state.Service, containers []docker.Container, pods map[string]deploy.Pod) (bool, error) {
	if t.state.IsCompleted(s) {
		return true, nil
	}
	if len(containers) < s.Replicas {
		return false, t.diagnose().lacksContainer(s)
	}

	// The new version of a server does not become a job by ending.
	mayEnd := s.Kind == state.Job || (s.Kind == state.Either && cmp.Or(t.state.Proven[s.Name], s.Digest) == s.Digest)
	isNew := slices.ContainsFunc(t.started, func(other state.Service) bool { return other.Name == s.Name })
	mayEnd = mayEnd && (isNew || !slices.ContainsFunc(containers, t.host.hasRunTooLong))

	if mayEnd && len(lists.Filter(containers, docker.Container.Succeeded)) == len(containers) {
		t.state.RecordCompletion(s)
		return true, nil
	}

	hasSettled := true
	for _, c := range lists.Filter(containers, func(c docker.Container) bool { return !mayEnd || !c.Succeeded() }) {
		if fault := t.follow(s, c, pods); fault != "" {
			return false, t.diagnose().failure(s, c, fault)
		}

		since := t.ready[c.ID].since
		hasSettled = hasSettled && !since.IsZero() && time.Since(since) >= t.host.Settle
	}

	if hasSettled {
		t.state.Proven[s.Name] = s.Digest
	}
	return hasSettled, nil
}

// follow updates the readiness of a container. It returns what the container has done if that fails the turn.
func (t *turn) follow(s state.Service, c docker.Container, pods map[string]deploy.Pod) string {
	r, isKnown := t.ready[c.ID]
	hasRestarted := (isKnown && c.RestartCount != r.restarts) || c.State.Status == docker.Restarting
	isUnhealthy := s.Kind != state.Job && c.Runs() && !c.Works()
	waitsFor := notReady(s, c, pods)

	switch {
	case hasRestarted || isUnhealthy || waitsFor != "":
		r.since = time.Time{}
	case r.since.IsZero():
		r.since = time.Now()
	}

	if hasRestarted && s.Pod && !slices.Contains(t.drained, c.ID) {
		r.hasCrashed = true
		t.drained = append(t.drained, c.ID)
		t.balancer.Drain(t.drained)
	}
	r.restarts = c.RestartCount
	t.ready[c.ID] = r

	timeout := t.host.timeout(s)
	hasCompany := slices.ContainsFunc(t.started, func(other state.Service) bool {
		return other.Name != s.Name && !t.state.IsCompleted(other)
	})

	switch waited := time.Since(t.began); {
	case (hasRestarted || isUnhealthy) && hasCompany && waited < restartGrace:
		return ""
	case hasRestarted, isUnhealthy, !c.Runs():
		return fault(c)
	case waitsFor != "" && waited > timeout:
		return fmt.Sprintf("%s after %s", waitsFor, timeout)
	}
	return ""
}

// notReady says what a running container still lacks, or returns "".
func notReady(s state.Service, c docker.Container, pods map[string]deploy.Pod) string {
	switch pod, isPod := pods[c.ID]; {
	case s.Kind == state.Job:
		return "has not ended"
	case c.State.Health.Status == docker.Starting:
		return "has not passed its health check"
	case s.Pod && !isPod:
		return "has not become a pod"
	case s.Pod && pod.NotReady != "":
		return "is not ready (" + pod.NotReady + ")"
	}
	return ""
}

// fault describes a container that does not work, or has restarted. It quotes no output, which may have passwords.
func fault(c docker.Container) string {
	switch {
	case c.State.OOMKilled && !c.Runs():
		return "has run out of memory"
	case c.State.Status == docker.Exited || c.State.Status == docker.Restarting:
		return fmt.Sprint("has exited with code ", c.State.ExitCode)
	case c.State.Status == docker.Created:
		return "has not started"
	case !c.Runs():
		return "is " + string(c.State.Status)
	case c.State.Health.Status == docker.Unhealthy:
		return "fails its health check"
	}
	return "has exited and restarted"
}

func pause(ctx context.Context) error {
	if !wake.Wait(ctx, time.After(pollInterval)) {
		return ctx.Err()
	}
	return nil
}

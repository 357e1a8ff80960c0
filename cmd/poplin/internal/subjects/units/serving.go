package units

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// checkServing implements api.CheckUnit. Once a unit serves, the next replica can be restarted without a failed request.
func (s *stops) checkServing(ctx context.Context, name string) (api.Progress, error) {
	unit, err := readUnit(ctx, name)
	switch {
	case err != nil:
		return api.Progress{Missing: err.Error()}, nil // systemd may be reloading
	case unit.Load == "not-found":
		return api.Progress{}, &api.UnknownError{Message: "this host has no unit " + unit.Name}
	case unit.Netns() == "":
		return api.Progress{}, &api.UnknownError{Message: unit.Name + " is in no pod; `poplin unit list` shows the units that are"}
	}

	return api.Progress{Missing: cmp.Or(whyNotRunning(unit), s.whyNotServing(ctx, systemd.PodName(unit.Netns())))}, nil
}

func whyNotRunning(unit systemd.Unit) string {
	switch {
	case unit.IsWaiting:
		return fmt.Sprintf("%s waits for the pod %s", unit.Name, systemd.PodName(unit.Netns()))
	case unit.Job != "":
		return fmt.Sprintf("systemd has not finished the %s of %s", unit.Job, unit.Name)
	case unit.State != "active":
		return fmt.Sprintf("%s is %s; see `%s`", unit.Name, unit.State, text.Command("systemctl status %s", unit.Name))
	}
	return ""
}

// whyNotServing returns why not all nodes send connections to a pod of this node, or "".
func (s *stops) whyNotServing(ctx context.Context, pod schema.Name) string {
	// In this order, the probes are those from after the last drain.
	isDraining := slices.Contains(s.draining(), pod)
	probed, isProbed := s.node.Containers.Probed()[pod]

	switch {
	case isDraining:
		return fmt.Sprintf("pod %s is being drained", pod)
	case !isProbed:
		return fmt.Sprintf("pod %s is not on this node", pod)
	case !probed.Ready:
		return fmt.Sprintf("pod %s is not ready: %s", pod, probed.Reason)
	}

	if nodes := s.drainer().Unaware(ctx, pod); len(nodes) > 0 {
		return fmt.Sprintf("pod %s is ready, but gets no connections from %s yet", pod, record.JoinNames(nodes))
	}
	return ""
}

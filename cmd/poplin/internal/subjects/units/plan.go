package units

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// addToPlan names the units of a node that a change stops or starts. The plan already judges the pods themselves.
func addToPlan(ctx context.Context, plan *api.Plan, change contract.Change, node string) {
	before, after := netnsNames(change.Before, node), netnsNames(change.After, node)
	removed, added := lists.Without(before, after), lists.Without(after, before)
	if len(removed)+len(added) == 0 {
		return
	}

	err := systemd.With(ctx, func(ctx context.Context, m systemd.Manager) error {
		known, err := m.PodNames(ctx)
		for _, netns := range known {
			verb, matches := "stop", func(u systemd.Unit) bool { return u.IsWanted() && !u.IsWaiting }
			if slices.Contains(added, netns) {
				verb, matches = "start", func(u systemd.Unit) bool { return u.IsWaiting }
			} else if !slices.Contains(removed, netns) {
				continue
			}

			pod, podErr := m.Pod(ctx, netns)
			if names := systemd.Names(pod.Affected, matches); len(names) > 0 {
				note := fmt.Sprintf("these units of %s %s with the pod %s: %s", node, verb, systemd.PodName(netns), strings.Join(names, ", "))
				plan.Notes = append(plan.Notes, note)
			}
			err = errors.Join(err, podErr)
		}
		return err
	})
	if err != nil {
		plan.Notes = append(plan.Notes, "units that stop or start with their pods may be missing: "+round.FirstLines(err))
	}
}

func netnsNames(c *schema.Config, node string) []string {
	return lists.Map(c.PodsOn(node), func(p *schema.Pod) string { return object.NamespaceName(p.Namespace, p.Meta.Name.Name) })
}

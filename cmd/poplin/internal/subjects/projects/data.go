package projects

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/lists"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// searchInterval is the time between two searches for the data of a project that has not started on this host.
const searchInterval = 30 * time.Second

func (pl *placement) needsSearch(s deploy.Status) bool {
	isNew := pl.isHere && len(s.Images) == 0 && (s.Phase == deploy.Preparing || s.Phase == deploy.Refused)
	return isNew && time.Since(pl.searched) >= searchInterval
}

// hostsWithData returns the hosts that are not selected for a project, and have its containers or have removed them.
// It leaves out those that describeCopies lists.
func (answers statusAnswers) hostsWithData(d *schema.Project) (hosts []string) {
	for node, a := range answers {
		h := a.of(d.Meta.Name)
		hasData := h.State == api.ProjectMoving || len(h.Images) > 0 || slices.Contains(a.Removed, d.NameOnHost())
		if hasData && a.holdOf(d.Meta.Name).Reason == "" {
			hosts = append(hosts, node)
		}
	}

	slices.Sort(hosts)
	return lists.Without(hosts, d.Nodes)
}

// dataElsewhere returns the deploy.Feed.DataElsewhere. A former host counts without its answer, because it may be down or
// run release 0.4.0. The caller holds p.mu.
func (p *Projects) dataElsewhere() map[schema.Name]deploy.Error {
	out := map[schema.Name]deploy.Error{}
	for name, pl := range p.placements {
		hosts := lists.Without(slices.Concat(pl.origins, pl.former), pl.document.Nodes)
		slices.Sort(hosts)

		if pl.isHere && !pl.hasData && len(hosts) > 0 {
			out[name] = dataWarning(pl.document, slices.Compact(hosts))
		}
	}
	return out
}

func dataWarning(d *schema.Project, hosts []string) deploy.Error {
	return deploy.Error{
		What:   fmt.Sprintf("the data of %s has stayed on %s, and a new host starts without it", d.Meta.Name, record.JoinNames(hosts)),
		Remedy: "revert the commit; or run " + deploy.Command(deploy.Move, d.Meta.Name, "--to", cmp.Or(cmp.Or(d.Nodes...), "NODE")),
	}
}

// describeData says where the data of a listed project has stayed. It does not rely on the new host, which may run release 0.4.0.
func (answers statusAnswers) describeData(listed *api.Project, d *schema.Project) {
	listed.DataLeftOn = answers.hostsWithData(d)
	isMoving := slices.ContainsFunc(listed.Hosts, func(h api.ProjectHost) bool { return h.State == api.ProjectMoving })

	for i, h := range listed.Hosts {
		var warning deploy.Error
		if a := answers[h.Node]; a != nil {
			warning = a.DataElsewhere[listed.Name]
		}
		if len(listed.DataLeftOn) > 0 && (isMoving || h.State == api.ProjectRefused) {
			warning = cmp.Or(warning, dataWarning(d, listed.DataLeftOn))
		}

		isHeld := answers[h.Node].holdOf(listed.Name).Reason != ""
		if h.Selected && !isHeld && len(h.Images) == 0 && h.Error != "" && warning.What != "" {
			listed.Hosts[i].Remedy = fmt.Sprintf("%s. To keep the data, %s. To start without it: %s",
				warning.What, warning.Remedy, cmp.Or(h.Remedy, "correct the cause"))
		}
	}
}

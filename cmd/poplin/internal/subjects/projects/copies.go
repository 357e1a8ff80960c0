package projects

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// currentHolds gives the holds of a node the names that their Projects have now. Data belongs to the name in Docker.
func currentHolds(holds []deploy.Hold, c *schema.Config, node string) (out []deploy.Hold) {
	for _, h := range holds {
		d := lists.First(c.Projects, func(d *schema.Project) bool { return d.NameOnHost() == h.ComposeName })
		if d != nil {
			h.Name = d.Meta.Name
		} else if findProject(c, h.Name) != nil { // that Project has another name in Docker now
			h.Name = schema.Name{Namespace: "former", Name: h.ComposeName}
		}

		// A host without data is worth a note only if it should run the project.
		if h.Reason != deploy.Purged || (d != nil && slices.Contains(d.Nodes, node)) {
			out = append(out, h)
		}
	}
	return out
}

// holdOf returns the hold of a project on a host, or the zero value. a is nil for a host that does not answer.
func (a *statusAnswer) holdOf(name schema.Name) deploy.Hold {
	if a == nil {
		return deploy.Hold{}
	}
	return lists.First(a.Holds, func(h deploy.Hold) bool { return h.Name == name })
}

// describeCopies lists the holds of a project, each with the commands that go on and back.
func (answers statusAnswers) describeCopies(listed *api.Project) {
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		hold := answers[node].holdOf(listed.Name)
		if hold.Reason == "" {
			continue
		}

		i := slices.IndexFunc(listed.Hosts, func(h api.ProjectHost) bool { return h.Node == node })
		c := heldCopy{Hold: hold, node: node, isSelected: i >= 0 && listed.Hosts[i].Selected}
		c.peer = answers[hold.Peer].holdOf(listed.Name)
		c.peerRuns = slices.ContainsFunc(listed.Hosts, func(h api.ProjectHost) bool { return h.Node == hold.Peer && len(h.Images) > 0 })
		what, remedy := c.describe()

		listed.ComposeName = cmp.Or(listed.ComposeName, hold.ComposeName)
		listed.Copies = append(listed.Copies, api.ProjectCopy{
			Node: node, State: string(hold.Reason), Peer: hold.Peer, What: what, Remedy: remedy,
		})

		// A wait for the deployment goes on while a command runs, and otherwise ends with the remedy.
		if i >= 0 && listed.Hosts[i].State == api.ProjectStopped {
			if hold.IsBusy {
				listed.Hosts[i].WaitsFor = "the end of a command of `poplin project`"
			} else {
				listed.Hosts[i].Error = what
				listed.Hosts[i].Remedy = remedy
			}
		}
	}
}

// heldCopy is the hold of one host, with what the cluster knows about it.
type heldCopy struct {
	deploy.Hold
	node       string
	isSelected bool
	peer       deploy.Hold // that of the Peer
	peerRuns   bool
}

func (c heldCopy) describe() (what, remedy string) {
	start := deploy.Command(deploy.Start, c.Name, "--node", c.node)
	purge := deploy.Command(deploy.Purge, c.Name, "--node", c.node)

	switch {
	case c.Reason == deploy.MovingAway && c.IsBusy:
		return "is stopped, while its data goes to " + c.Peer, ""
	case c.Reason == deploy.MovingAway && c.peerRuns:
		return "is stopped for a move to " + c.Peer + ", which runs the project, but has not confirmed its copy",
			"check the data there; then delete this copy with " + deploy.Command(deploy.Purge, c.Name, "--node", c.node, "--force")
	case c.Reason == deploy.MovingAway, c.Reason == deploy.MovedAway && c.peer.Reason == deploy.Importing:
		return "is stopped, because its move to " + c.Peer + " was interrupted",
			fmt.Sprintf("to go on, run %s; to go back, run %s", deploy.Command(deploy.Move, c.Name, "--to", c.Peer), start)
	case c.Reason == deploy.MovedAway:
		return c.describeMoved(start, purge)

	case c.Reason == deploy.Purging:
		return "has only a part of its data, because that is being deleted", "if the command was interrupted, repeat " + purge
	case c.Reason == deploy.Purged:
		return "is stopped, because its data was deleted", fmt.Sprintf("bring data with %s or %s; to start without any, run %s",
			deploy.Command(deploy.Move, c.Name, "--to", c.node), deploy.Command(deploy.Import, c.Name, "--node", c.node),
			deploy.Command(deploy.Start, c.Name, "--node", c.node, "--force"))
	case c.Reason == deploy.Importing && c.IsBusy:
		return "receives its data from " + c.Peer, ""
	case c.Reason == deploy.Importing && c.peer.Reason.HasLeft():
		return "has only a part of the data of " + c.Peer, ""
	case c.Reason == deploy.Importing:
		return "cannot start, because its import from " + c.Peer + " was interrupted or called off",
			"repeat the import or the move; or delete what has arrived with " + purge
	case c.Reason == deploy.Imported && (c.isSelected || c.peer.Reason.HasLeft()):
		return "has the data of " + c.Peer + ", and has not started yet", ""
	case c.Reason == deploy.Imported:
		return "has imported data of " + c.Peer, "select " + c.node + " in the Project, and push; or delete the data with " + purge
	}
	return "is stopped by a command", "to start it, run " + deploy.Command(deploy.Start, c.Name)
}

func (c heldCopy) describeMoved(start, purge string) (what, remedy string) {
	startOld := deploy.Command(deploy.Start, c.Name, "--node", c.node, "--force")

	switch {
	case c.isSelected && c.peer.Reason == deploy.Imported:
		return "is stopped, because its data has moved to " + c.Peer,
			fmt.Sprintf("to go on, select %s in the Project, and push; to go back, run %s", c.Peer, start)
	case c.isSelected:
		return "stays stopped, because " + c.Peer + " may have newer data", fmt.Sprintf(
			"to stay there, select %s in the Project again. Or to bring its data here, run %s and then %s. Or to use the old data, run %s",
			c.Peer, purge, deploy.Command(deploy.Move, c.Name, "--to", c.node), startOld)
	}
	return "keeps its data from before the move to " + c.Peer + ", and stays stopped",
		fmt.Sprintf("to delete that, run %s. To use it again, select %s in the Project, and run %s", purge, c.node, startOld)
}

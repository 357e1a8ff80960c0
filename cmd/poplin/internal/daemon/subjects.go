package daemon

import (
	"context"
	"errors"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/explain"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/expectations"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/probes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/projects"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/web"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// subjectList has the subjects that the daemon knows only through package contract. Plans and traces ask them in this order.
//
// The containers, the mesh and the members are not in it: rounds, and plans without a daemon, cannot be computed without them.
// Like the port for metrics, they are connected in component.go.
var subjectList = []contract.Subject{
	policies.Subject,
	firewall.Subject,
	probes.Subject,
	projects.Subject,
	web.Subject,
	units.Subject,
	expectations.Subject,
}

// parts has a part for each entry of subjectList. Its methods call the function of the same name in each part that has it.
type parts []contract.Part

func openParts(p contract.Process) parts {
	return lists.Map(subjectList, func(s contract.Subject) contract.Part { return s.Open(p) })
}

// tasks returns what runs from the start of the daemon.
func (all parts) tasks() (tasks []task) {
	for _, p := range all {
		if p.Run != nil {
			tasks = append(tasks, p.Run)
		}
	}
	return tasks
}

func (all parts) once(ctx context.Context) error {
	var errs []error
	for _, p := range all {
		if p.Once != nil {
			errs = append(errs, p.Once(ctx))
		}
	}
	return errors.Join(errs...)
}

func (all parts) close() {
	for _, p := range all {
		if p.Close != nil {
			p.Close()
		}
	}
}

func (all parts) addFacts(ctx context.Context, facts *hostfit.Facts, c *schema.Config, purpose contract.Purpose) {
	for _, p := range all {
		if p.AddFacts != nil {
			p.AddFacts(ctx, facts, c, purpose)
		}
	}
}

func (all parts) addSavedInputs(in *round.Inputs) {
	for _, p := range all {
		if p.AddSavedInputs != nil {
			p.AddSavedInputs(in)
		}
	}
}

func (all parts) connect(n contract.Node) connectedParts {
	return lists.Map(all, func(p contract.Part) contract.Connected { return p.Connect(n) })
}

// connectedParts has what each entry of subjectList adds to a node. Its methods work like those of parts.
type connectedParts []contract.Connected

func (all connectedParts) components(layer contract.Layer) (out []contract.Component) {
	for i, c := range all {
		if subjectList[i].Layer == layer {
			out = append(out, c.Components...)
		}
	}
	return out
}

func (all connectedParts) addInputs(in *round.Inputs) {
	for _, c := range all {
		if c.AddInputs != nil {
			c.AddInputs(in)
		}
	}
}

func (all connectedParts) preparePods(in inputs, result round.Result) {
	for _, c := range all {
		if c.PreparePods != nil {
			c.PreparePods(in.Inputs, result, in.namespaces)
		}
	}
}

func (all connectedParts) publish(a *membership.Announcement, in round.Inputs) {
	for _, c := range all {
		if c.Publish != nil {
			c.Publish(a, in)
		}
	}
}

func (all connectedParts) restore(published record.Info) {
	for _, c := range all {
		if c.Restore != nil {
			c.Restore(published)
		}
	}
}

func (all connectedParts) servedView() view.View {
	for _, c := range all {
		if c.ServedView != nil {
			return c.ServedView()
		}
	}
	return view.View{}
}

func (all connectedParts) addToPlan(ctx context.Context, p *api.Plan, change contract.Change) {
	for _, c := range all {
		if c.AddToPlan != nil {
			c.AddToPlan(ctx, p, change)
		}
	}
}

func (all connectedParts) packetChecks() (checks []explain.Check) {
	for _, c := range all {
		if c.CheckPacket != nil {
			checks = append(checks, c.CheckPacket)
		}
	}
	return checks
}

func (all connectedParts) addToService(ctx context.Context, e *api.ServiceExplanation) {
	for _, c := range all {
		if c.AddToService != nil {
			c.AddToService(ctx, e)
		}
	}
}

func (all connectedParts) reviseProblems(list []record.Problem, snap round.Snapshot) {
	for _, c := range all {
		if c.ReviseProblems != nil {
			c.ReviseProblems(list, snap)
		}
	}
}

func (all connectedParts) retryCertificates(names []string) error {
	for _, c := range all {
		if c.RetryCertificates != nil {
			return c.RetryCertificates(names)
		}
	}
	return errors.New("this daemon orders no certificates")
}

func (all connectedParts) refresh(ctx context.Context) {
	for _, c := range all {
		if c.Refresh != nil {
			c.Refresh(ctx)
		}
	}
}

// removeSubjectRules stops at the first error.
func removeSubjectRules() error {
	for _, s := range subjectList {
		if s.RemoveRules == nil {
			continue
		}
		if err := s.RemoveRules(); err != nil {
			return err
		}
	}
	return nil
}

func cleanUpSubjects(ctx context.Context, runDir string) error {
	var errs []error
	for _, s := range subjectList {
		if s.Cleanup != nil {
			errs = append(errs, s.Cleanup(ctx, runDir))
		}
	}
	return errors.Join(errs...)
}

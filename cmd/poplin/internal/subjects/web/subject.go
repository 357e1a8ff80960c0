package web

import (
	"context"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/overlay/membership"
)

// Subject is the entry of web sites in the daemon's list.
var Subject = contract.Subject{Layer: contract.Workloads, Open: open, Cleanup: Cleanup}

func open(p contract.Process) contract.Part {
	return contract.Part{Connect: func(n contract.Node) contract.Connected {
		proxies := New(Options{RunDir: p.RunDir, Kick: n.Kick, Ask: n.Ask, HasHostFault: n.HasHostFault, Log: p.Log})
		n.Metrics.Register(proxies.Collector(n.LastRound))

		return contract.Connected{
			Components: proxies.Components(), PreparePods: proxies.Prepare, Publish: proxies.publish, ServedView: proxies.ServedView,
			RetryCertificates: proxies.RetryCertificates,
		}
	}}
}

// publish implements contract.Connected.Publish.
func (p *Proxies) publish(a *membership.Announcement, in round.Inputs) {
	a.Sources = Sources(in)
	a.Pods = p.WithKeys(a.Pods)
}

// Components returns the parts that work beside the rounds.
func (p *Proxies) Components() []contract.Component {
	routes := func(ctx context.Context, snap round.Snapshot) any { return p.Routes(ctx, snap) }

	return []contract.Component{
		{Run: p.Run, Problems: p.Problems, Answer: p.Answer, Reports: map[string]contract.Report{"routes": routes}},
		{Problems: RouteProblems},
		{Problems: classlessProblems},
		{Problems: BypassProblems},
		{Problems: p.OpenLoginProblems},
		{Problems: ClassProblems, Costly: true},
		{Problems: HiddenClientProblems, Costly: true},
		{Problems: p.RequestProblems},
	}
}

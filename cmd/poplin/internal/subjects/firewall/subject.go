package firewall

import (
	"context"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	"github.com/poplin-net/poplin/schema"
)

// Subject is the firewall's entry in the daemon's list.
var Subject = contract.Subject{Layer: contract.Host, Open: open, RemoveRules: Cleanup}

func open(p contract.Process) contract.Part {
	f := New(p)
	return contract.Part{Run: f.Run, Once: f.Sync, Close: f.Close, AddFacts: f.addFacts, Connect: f.connect}
}

// addFacts implements contract.Part.AddFacts.
func (f *Firewall) addFacts(ctx context.Context, facts *hostfit.Facts, c *schema.Config, purpose contract.Purpose) {
	if purpose == contract.ForState {
		facts.Access = new(f.Host(c, facts.Protected))
		return
	}

	facts.Access = f.InspectFor(ctx, c, facts.Protected)
	if facts.Access != nil && purpose == contract.ForDecision {
		f.Remember(*facts.Access)
	}
}

// connect implements contract.Part.Connect.
func (f *Firewall) connect(n contract.Node) contract.Connected {
	s := &Survey{Firewall: f, Node: n}
	n.NFT.WatchFirewall(f.Notice)

	component := contract.Component{
		Prepare: f.Prepare, Finish: f.Finish, Problems: f.Problems, Describe: f.Describe,
		Answer: s.answerPeer, Reports: map[string]contract.Report{view.ReportName: s.report},
	}
	return contract.Connected{Components: []contract.Component{component}, AddToPlan: s.AddToPlan, CheckPacket: f.Explain}
}

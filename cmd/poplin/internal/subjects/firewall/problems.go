package firewall

import (
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// Problems implements rounds.Component.Problems.
func (f *Firewall) Problems(rounds.Snapshot) []record.Problem {
	f.mu.Lock()
	err, mode := f.err, f.compiled.running.Mode
	f.mu.Unlock()

	var out []record.Problem
	if err != nil {
		out = append(out, record.Problem{
			Code: "firewall-failed", Subject: "host",
			What:   "the firewall may differ from the documents: " + rounds.FirstLines(err),
			Remedy: "check that the kernel has the modules nft_fib_inet and nf_conntrack_netlink; the daemon keeps trying",
		})
	}

	if (mode == schema.FirewallAudit || mode == schema.FirewallEnforce) && f.isSwitchedOff() {
		out = append(out, record.Problem{
			Code: "firewall-switched-off", Subject: "host",
			What:   fmt.Sprintf("the firewall is off although its mode is %s, because %s exists", mode, f.switchPath()),
			Remedy: text.Command("rm %s  # once the documents let you in", f.switchPath()),
		})
	}
	return append(out, f.rollbackProblems()...)
}

// rollbackProblems reports the ports that a failed change had closed.
func (f *Firewall) rollbackProblems() []record.Problem {
	progress := f.o.Documents.Progress()
	wasTried := progress.Pending != nil && progress.Pending.Refusal == "" && progress.Confirmed != nil
	if !wasTried || f.o.Verdict().Phase != record.PhaseFailed {
		return nil
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if f.reopened.from != progress.Pending.Config || f.reopened.to != progress.Confirmed.Config {
		h := access.AssumedHost(f.o.Node)
		step := rules.Step{Before: access.Compile(progress.Pending.Config, nil, h), After: access.Compile(progress.Confirmed.Config, nil, h)}
		f.reopened = rollback{progress.Pending.Config, progress.Confirmed.Config, step.Opened()}
	}
	if len(f.reopened.opened) == 0 {
		return nil
	}

	return []record.Problem{{
		Code: "firewall-reopened", Subject: "host",
		What:   fmt.Sprintf("the rollback of %s has opened %s again", progress.Pending.Revision, text.JoinFirst(f.reopened.opened, 3, "; ")),
		Remedy: "correct the change that has failed, or commit the change of spec.firewall without it",
	}}
}

// rollback has what the return from one revision to another opens.
type rollback struct {
	from, to *schema.Config
	opened   []string
}

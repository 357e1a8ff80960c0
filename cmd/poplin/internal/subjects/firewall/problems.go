package firewall

import (
	"cmp"
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/rules"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/table"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// Problems implements contract.Component.Problems.
func (f *Firewall) Problems(round.Snapshot) []record.Problem {
	f.mu.Lock()
	mode := f.compiled.running.Mode
	f.mu.Unlock()

	var out []record.Problem
	const remedy = "check that the kernel has the modules nft_fib_inet and nf_conntrack_netlink, " +
		"and that no other program owns the table; the daemon keeps trying"

	switch what, isCritical := f.failure(); {
	case isCritical:
		out = append(out, record.Problem{Code: "firewall-failed", Subject: "host", What: what, Remedy: remedy})
	case what != "":
		out = append(out, record.Problem{Code: "firewall-incomplete", Subject: "host", What: what, Remedy: remedy})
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

// failure describes the error of the last Sync, or returns "". It is critical if the host drops other packets than the documents say.
func (f *Firewall) failure() (what string, isCritical bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.err == nil {
		return "", false
	}

	cause := round.FirstLines(f.err)
	mustEnforce := f.compiled.running.Enforces() && !f.isSwitchedOff()

	switch isEnforcing := table.IsEnforcing(); {
	case mustEnforce && !isEnforcing:
		return "all ports are open, because the firewall cannot be loaded: " + cause, true
	case isEnforcing && (!mustEnforce || !f.kernel.isOwned):
		return "the firewall keeps its earlier rules, so ports may be open or closed against the documents: " + cause, true
	}
	return "the firewall may differ from the documents: " + cause, false
}

// Describe implements contract.Component.Describe. A node has not applied its revision while the firewall of that revision is missing.
func (f *Firewall) Describe(s *api.Status, _ round.Snapshot) {
	if what, isCritical := f.failure(); isCritical {
		s.InSync = false
		s.AppliedDigest = ""
		s.Unapplied = cmp.Or(s.Unapplied, what)
	}
}

// mismatch says why the kernel does not have the firewall of the newest documents, or returns "". loaded is the kernel's mode.
func (f *Firewall) mismatch(loaded schema.FirewallMode) string {
	if what, isCritical := f.failure(); isCritical || (what != "" && loaded != access.ModeOf(f.o.Documents.Current().Config, f.o.Node)) {
		return what
	}

	documents := f.o.Documents.State()
	running := access.ModeOf(documents.Current.Config, f.o.Node)
	differs := func(c *schema.Config) bool { return c != nil && access.ModeOf(c, f.o.Node) != running }

	switch held, pending := f.o.Documents.HeldConfig(), f.o.Documents.Progress().Pending; {
	case documents.Held != nil && differs(held):
		return fmt.Sprintf("the mode %s is held back: %s", access.ModeOf(held, f.o.Node), documents.Held.Reason)
	case pending != nil && differs(pending.Config):
		return fmt.Sprintf("the mode %s of revision %s is not in force; see `poplin status`",
			access.ModeOf(pending.Config, f.o.Node), pending.Revision)
	case documents.Rejected != nil:
		return "the newest documents are invalid, so these are the rules of an earlier revision; see `poplin status`"
	}
	return ""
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

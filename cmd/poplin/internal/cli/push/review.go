package push

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/term"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

var errDeclined = errors.New("the harmful plan was not confirmed; in a script, add --yes")

// review prints the plans of some nodes, and reports whether they may be applied. It asks only about what the user has not seen yet.
func (p *pusher) review(batch, answered []*node) bool {
	p.terminal.Lock()
	defer p.terminal.Unlock()

	slices.SortFunc(batch, func(a, b *node) int { return cmp.Compare(a.name(), b.name()) })
	news := p.merge(batch)

	if p.lacksKeyFor(batch, answered) && len(answered) < len(p.nodes) {
		silent := lists.Map(lists.Without(p.nodes, answered), (*node).name)
		news.Consequences = slices.Insert(news.Consequences, 0, api.Consequence{
			Severity: api.Harmful,
			What: "a new cluster starts, with a new gossip key. Go on only if these hosts, which do not answer, are new too: " +
				fewOf(silent),
		})
	}

	out := p.command.OutOrStdout()
	plan.WriteFindings(out, news, p.verbose)
	for _, n := range batch {
		p.writeChange(out, n)
	}

	if err := checkKeysAgree(answered); err != nil { // it may be the cause of a long wait
		display.Printf(p.command.ErrOrStderr(), "Warning: %v\n", err)
	}

	return !plan.Fails(news, string(api.Harmful)) || p.yes || isTerminal(p.command.InOrStdin()) && p.confirm(batch, news)
}

func isTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// confirm also returns at Ctrl-C.
func (p *pusher) confirm(batch []*node, news api.Plan) bool {
	if !isTerminal(p.command.OutOrStdout()) { // the user has not seen the plan
		plan.WriteFindings(p.command.ErrOrStderr(), news, false)
	}

	answer := make(chan bool, 1)
	go func() { answer <- cmdutil.Confirmed(p.command, "The plan is harmful. Push to "+namesOf(batch)+"?") }()

	select {
	case yes := <-answer:
		return yes
	case <-p.command.Context().Done():
		fmt.Fprintln(p.command.ErrOrStderr())
		return false
	}
}

// merge returns one plan with the findings that are new to the user. A finding of only some nodes names them.
func (p *pusher) merge(batch []*node) (news api.Plan) {
	finders := map[string][]string{}
	for _, n := range batch {
		for _, text := range findingsOf(n.plan) {
			finders[text] = lists.AppendNew(finders[text], n.name())
		}
	}

	// isNew may add the names to a text.
	isNew := func(key string, text *string) bool {
		if key == "" || p.shown[key] {
			return false
		}

		p.shown[key] = true
		if names := finders[key]; len(names) < len(batch) {
			*text = "on " + fewOf(names) + ": " + *text
		}
		return true
	}

	for _, n := range batch {
		for _, c := range n.plan.Consequences {
			if isNew(keyOf(c), &c.What) {
				news.Consequences = append(news.Consequences, c)
			}
		}
		for _, note := range n.plan.Notes {
			if isNew(note, &note) {
				news.Notes = append(news.Notes, note)
			}
		}
		for _, problem := range slices.Concat(n.plan.Conflicts, n.plan.Problems) {
			if isNew(problem.What, &problem.What) {
				news.Problems = append(news.Problems, problem)
			}
		}

		if held := n.plan.HeldBack; isNew(held, &held) {
			news.HeldBack = strings.TrimPrefix(news.HeldBack+"; "+held, "; ")
		}
		if rollout := n.plan.Rollout; rollout != "at once" && news.Rollout != "rolled back" && isNew(rollout, new(string)) {
			news.Rollout = rollout
		}
		if len(news.OpenConnections) == 0 && len(n.plan.OpenConnections) > 0 && isNew("open connections", new(string)) {
			news.OpenConnections = n.plan.OpenConnections // each node lists those of all
		}
	}
	return news
}

func keyOf(c api.Consequence) string { return fmt.Sprint(c.Severity, c.What, c.Names) }

// findingsOf returns the keys by which merge tells findings apart.
func findingsOf(p api.Plan) []string {
	keys := slices.Concat(lists.Map(p.Consequences, keyOf), p.Notes, []string{p.HeldBack})
	for _, problem := range slices.Concat(p.Conflicts, p.Problems) {
		keys = append(keys, problem.What)
	}
	return keys
}

// writeChange prints what changes on one host.
func (p *pusher) writeChange(out io.Writer, n *node) {
	if p.verbose && len(n.plan.Operations) > 0 {
		own := n.plan
		_ = plan.Write(out, api.Plan{ // later lines report an error of the output
			Node: own.Node, From: own.From, Revision: own.Revision, Operations: own.Operations, Summary: own.Summary,
		}, true)
	}

	files := len(n.change.Write) + len(n.change.Delete)
	switch s := n.plan.Summary; {
	case n.plan.From == "":
		display.Printf(out, "%s: a new node\n", n.name())
	case files > 0 || len(n.plan.Operations) > 0:
		display.Printf(out, "%s: %s; in the kernel, %d to add, %d to change, %d to delete\n",
			n.name(), schema.Plural(files, "changed file"), s.Add, s.Change, s.Delete)
	}

	if p.needsKey(n) {
		display.Printf(out, "%s: the gossip key goes to %s\n", n.name(), n.destination)
	}
	if aside := n.change.MoveAside; len(aside) > 0 {
		display.Printf(out, "%s: these files of the host will be moved aside: %s\n", n.name(), fewOf(aside))
	}
}

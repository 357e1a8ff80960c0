package push

import (
	"errors"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/schema/lists"
)

// outcome sums up what has become of all nodes.
func (p *pusher) outcome(isInterrupted bool) error {
	failed := lists.Filter(p.nodes, func(n *node) bool { return n.err != nil })
	declined := lists.Filter(failed, func(n *node) bool { return errors.Is(n.err, errDeclined) })
	keyErr := checkKeysAgree(p.nodes)

	switch {
	case isInterrupted && len(failed) > 0:
		return exit.With(exit.Runtime, p.interruption())
	case len(declined) > 0:
		return exit.With(exit.Differences, fmt.Errorf("nothing was pushed to %s, because %w", namesOf(declined), errDeclined))
	case len(failed) > 0:
		code := exit.Runtime
		if failure, ok := errors.AsType[hostError](failed[0].err); ok && slices.Contains([]int{exit.Invalid, exit.HeldBack}, failure.Code) {
			code = failure.Code
		}

		err := fmt.Errorf("the push is not complete on %s; remove the cause, and repeat it", namesOf(failed))
		return exit.With(code, errors.Join(err, keyErr))
	case lists.Count(p.nodes, (*node).isLeftAlone) == len(p.nodes):
		return exit.With(exit.Runtime, errors.New("no host takes a push; commit the documents, and run `git push`"))
	}
	return exit.With(exit.Runtime, keyErr)
}

// interruption says what Ctrl-C has left. It cannot call back the files that were sent.
func (p *pusher) interruption() error {
	sent := lists.Filter(p.nodes, func(n *node) bool { return n.isSent })
	if len(sent) == 0 {
		return errors.New("interrupted; nothing was pushed")
	}

	return fmt.Errorf("interrupted, but the files were sent to %s, where the change goes on\n"+
		"Repeat the push to complete it, or push the former documents to undo it", namesOf(sent))
}

package revision

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/source"
)

// CheckLinks returns a reason to hold a tree back if it has a symbolic link that leads nowhere, and that no accepted tree has.
// Such a link may stand for a shared folder with policies.
func (f *Follower) CheckLinks(tree source.Tree) guard.Reasons {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.checkLinks(tree)
}

// checkLinks is CheckLinks for a caller that holds f.mu.
func (f *Follower) checkLinks(tree source.Tree) guard.Reasons {
	added := lists.Without(tree.Dangling, slices.Concat(f.fallback.tree.Dangling, f.probation.candidate.tree.Dangling))
	if len(added) == 0 || f.linksUnknown {
		return nil
	}

	return guard.Reasons{{Kind: guard.Access, Text: fmt.Sprintf("the symbolic link %s leads nowhere, so a shared policy may be missing; "+
		"send its target with `poplin push` or `rsync --copy-unsafe-links`, commit it, or list the link in .poplinignore", added[0])}}
}

// restoreLinks returns the dangling links of the saved documents. The caller must hold f.writeMu and f.mu.
func (f *Follower) restoreLinks() []string {
	if err := durable.Load(f.stateDir, durable.DanglingLinks, &f.writtenLinks); err != nil {
		f.log.Warn("cannot read the saved links of the documents", "error", err)
		f.writtenLinks = nil
		return nil
	}

	f.linksUnknown = f.writtenLinks == nil
	return f.writtenLinks
}

// saveLinks writes the dangling links of the saved documents. It also writes an empty list, because only 0.5.0 and
// earlier releases leave no file. The caller must hold f.writeMu.
func (f *Follower) saveLinks(links []string) error {
	if f.writtenLinks != nil && slices.Equal(f.writtenLinks, links) {
		return nil
	}

	links = append([]string{}, links...)
	err := durable.Save(f.stateDir, durable.DanglingLinks, links)
	if err == nil {
		f.writtenLinks = links
	}
	return err
}

package policy

import (
	"fmt"

	"github.com/poplin-net/poplin/reconciler/view"
)

// size is the number of elements for the pods of a node. It grows with the product of these pods and the
// identities or ranges that their policies allow, so the parser's limits do not bound it.
type size struct{ grants, ranges int }

// The kernel takes seconds to load many elements, and ranges are much slower than grants.
const (
	manyGrants, maxGrants = 100_000, 500_000
	manyRanges, maxRanges = 20_000, 100_000
)

func (s size) tooLarge() bool { return s.grants > maxGrants || s.ranges > maxRanges }

// problems reports a size that is slow to change, or that is not applied.
func (s size) problems() []view.Problem {
	const remedy = "select fewer pods with policies that have many peers; or give peers one label, and use wider ipBlocks"

	switch {
	case s.tooLarge():
		return []view.Problem{{
			Code: "policies-too-large", Subject: "policies", Critical: true, Remedy: remedy,
			What: fmt.Sprintf("changes of policies and pods' rights are not applied: this node needs more than %d grants or %d ranges",
				maxGrants, maxRanges),
		}}
	case s.grants > manyGrants || s.ranges > manyRanges:
		return []view.Problem{{
			Code: "policies-large", Subject: "policies", Remedy: remedy,
			What: fmt.Sprintf("changes of policies take seconds: this node's pods need %d grants and %d ranges", s.grants, s.ranges),
		}}
	}
	return nil
}

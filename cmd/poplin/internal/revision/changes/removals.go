package changes

import "github.com/poplin-net/poplin/schema"

// minRemovalLimit is the number of documents that a revision may always remove.
const minRemovalLimit = 5

// RemovalLimit returns how many of total documents a revision may remove.
func RemovalLimit(before, after *schema.Config, total int) int {
	limit := before.Cluster.RemovalLimit.Count
	if p := before.Cluster.RemovalLimit.Percent; p > 0 {
		limit = total * p / 100
	}
	limit = max(limit, minRemovalLimit)
	if allowed := after.Cluster.AllowRemoval; allowed != before.Cluster.AllowRemoval {
		limit = max(limit, allowed)
	}
	return limit
}

// Removed returns the names in before that are not in after. Both are
// sorted.
func Removed[T any](before, after []*T, name func(*T) schema.Name) []schema.Name {
	var removed []schema.Name
	for was, now := range Pairs(before, after, name) {
		if now == nil {
			removed = append(removed, name(was))
		}
	}
	return removed
}

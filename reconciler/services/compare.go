package services

import (
	"cmp"

	"github.com/poplin-net/poplin/schema"
)

// changes are the documents that were removed from a list and added to it.
type changes[T comparable] struct{ removed, added []T }

func (c changes[T]) len() int { return len(c.removed) + len(c.added) }

// compareLists compares two sorted lists of documents by their pointers. It does not
// read documents that are in both.
func compareLists[T comparable](before, after []T, compare func(a, b T) int) changes[T] {
	var c changes[T]
	for len(before) > 0 && len(after) > 0 {
		if before[0] == after[0] {
			before, after = before[1:], after[1:]
			continue
		}
		order := compare(before[0], after[0])
		if order <= 0 {
			c.removed, before = append(c.removed, before[0]), before[1:]
		}
		if order >= 0 {
			c.added, after = append(c.added, after[0]), after[1:]
		}
	}
	c.removed, c.added = append(c.removed, before...), append(c.added, after...)
	return c
}

func compareServices(a, b *schema.Service) int     { return a.Meta.Name.Compare(b.Meta.Name) }
func compareSlices(a, b *schema.EndpointSlice) int { return a.Meta.Name.Compare(b.Meta.Name) }
func compareNodes(a, b *schema.Node) int           { return cmp.Compare(a.Meta.Name.Name, b.Meta.Name.Name) }

// Package lists has the operations on slices that package slices lacks. None of them changes an element of its arguments.
package lists

import (
	"cmp"
	"slices"
)

// Search returns the element of a sorted list that compares equal to key, or the zero value.
// For example, it finds a document of a schema.Config by its name.
func Search[K any, T interface{ Compare(K) int }](sorted []T, key K) (none T) {
	if i, found := slices.BinarySearchFunc(sorted, key, T.Compare); found {
		return sorted[i]
	}
	return none
}

// First returns the first element that matches, or the zero value.
func First[T any](list []T, matches func(T) bool) (none T) {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		return list[i]
	}
	return none
}

// Filter returns the elements that match, or nil if there are none.
func Filter[T any](list []T, matches func(T) bool) (out []T) {
	for _, v := range list {
		if matches(v) {
			out = append(out, v)
		}
	}
	return out
}

// Count returns the number of elements that match.
func Count[T any](list []T, matches func(T) bool) (n int) {
	for _, v := range list {
		if matches(v) {
			n++
		}
	}
	return n
}

// Without returns the elements that are not in excluded.
func Without[T comparable](list, excluded []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return slices.Contains(excluded, v) })
}

// Map converts each element. It returns nil for an empty list.
func Map[T, U any](list []T, convert func(T) U) (out []U) {
	for _, v := range list {
		out = append(out, convert(v))
	}
	return out
}

// AppendNew is like append, but leaves out the values that the list has already.
func AppendNew[T comparable](list []T, values ...T) []T {
	for _, v := range values {
		if !slices.Contains(list, v) {
			list = append(list, v)
		}
	}
	return list
}

// Union returns the elements of two lists, sorted and without duplicates.
func Union[T cmp.Ordered](a, b []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// Same reports whether two slices share their elements. It does not read them.
func Same[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

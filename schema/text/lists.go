package text

import (
	"fmt"
	"slices"
	"strings"
)

// Shorten returns the first n entries of a list, and then one like "and 3 more" if there are others. It does not change the list.
func Shorten(list []string, n int) []string {
	if len(list) <= n {
		return list
	}
	return append(slices.Clip(list[:n]), fmt.Sprintf("and %d more", len(list)-n))
}

// JoinFirst joins the first n entries of a list, and counts the others: "a, b and 3 more".
func JoinFirst(list []string, n int, separator string) string {
	if len(list) <= n {
		return strings.Join(list, separator)
	}
	return strings.Join(list[:n], separator) + " " + Shorten(list, n)[n]
}

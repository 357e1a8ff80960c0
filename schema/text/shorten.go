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

const ellipsis = "…"

// Truncate returns the characters within the first n bytes of s. It drops bytes that are not UTF-8.
func Truncate(s string, n int) string { return strings.ToValidUTF8(s[:min(len(s), n)], "") }

// Clip is Truncate with an ellipsis in place of what it cuts, so that nobody takes a part of a command for the whole.
// The ellipsis counts towards n.
func Clip(s string, n int) string {
	if len(s) <= n {
		return Truncate(s, n)
	}
	return Truncate(s, n-len(ellipsis)) + ellipsis
}

// ClipMiddle keeps about n bytes of s: its start, and its end, which often has the cause of an error.
func ClipMiddle(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return Truncate(s, n/2) + ellipsis + Truncate(s[len(s)-n/2:], n/2)
}

// Package suggest finds the word that a mistyped one stands for.
package suggest

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// DidYouMean returns the second half of a message about an unknown word: "; did
// you mean WORD?" with the most similar known word, or "" if none is similar.
func DidYouMean(word string, known []string) string {
	if near := Nearest(word, known); near != "" {
		return fmt.Sprintf("; did you mean %q?", near)
	}
	return ""
}

// Nearest returns the known word with the smallest edit distance, or "" if that
// is more than a third of the word's length and more than one. Of equally near
// words it is the first in the alphabet.
func Nearest(word string, known []string) string {
	length := utf8.RuneCountInString(word)
	limit := max(1, length/3)
	best, bestDistance := "", limit+1
	for _, k := range slices.Sorted(slices.Values(known)) {
		if difference := length - utf8.RuneCountInString(k); max(difference, -difference) > limit {
			continue
		}
		d := EditDistance(strings.ToLower(word), strings.ToLower(k))
		if k != word && d < bestDistance {
			best, bestDistance = k, d
		}
	}
	return best
}

// EditDistance counts the insertions, deletions, replacements and swaps of
// neighbours between two words (optimal string alignment).
func EditDistance(a, b string) int {
	x, y := []rune(a), []rune(b)
	before, above, row := make([]int, len(y)+1), make([]int, len(y)+1), make([]int, len(y)+1)
	for j := range above {
		above[j] = j
	}
	for i := 1; i <= len(x); i++ {
		row[0] = i
		for j := 1; j <= len(y); j++ {
			cost := 1
			if x[i-1] == y[j-1] {
				cost = 0
			}
			row[j] = min(above[j]+1, row[j-1]+1, above[j-1]+cost)
			if i > 1 && j > 1 && x[i-1] == y[j-2] && x[i-2] == y[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
		before, above, row = above, row, before
	}
	return above[len(y)]
}

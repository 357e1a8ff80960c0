package router

import (
	"regexp"
	"regexp/syntax"
	"strings"
)

// The costs of the parts of a pattern. A literal character costs 1, and takes about a microsecond to compile.
const (
	unicodeClassCost = 50   // for each \p in the text, whose table is copied and sorted
	runesPerCost     = 32   // the ends of the ranges in a class, which each repetition copies
	wideRangeCost    = 2000 // ignoring case visits each character of a range

	// maxCost keeps a single mistake from exceeding the limit of a tree, which would hold back the changes of all sites.
	maxCost = 100_000
)

// wideRange matches the end of a range that may have thousands of characters.
var wideRange = regexp.MustCompile(`-(\\x\{|[^\x00-\x{7ff}])`)

// Cost estimates the work of compiling a pattern, in characters. It takes a small part of that work.
func Cost(pattern string) int {
	classes := strings.Count(pattern, `\p`) + strings.Count(pattern, `\P`)
	cost := classes*unicodeClassCost + len(wideRange.FindAllString(pattern, -1))*wideRangeCost
	if cost >= maxCost {
		return maxCost
	}

	if tree, err := syntax.Parse(pattern, syntax.Perl); err == nil {
		cost += expandedSize(tree)
	}
	return min(cost, maxCost)
}

// expandedSize returns the size of an expression whose repetitions are written out.
func expandedSize(re *syntax.Regexp) int {
	size := 1
	for _, sub := range re.Sub {
		size += expandedSize(sub)
	}

	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune)
	case syntax.OpCharClass:
		return 1 + len(re.Rune)/runesPerCost
	case syntax.OpRepeat:
		return min(size*max(re.Min, re.Max, 1), maxCost)
	}
	return size
}

package reach

// CompareCounting is Compare, and returns the number of its questions. With asksEach, no outside client reuses an answer.
func CompareCounting(before, after *Network, asksEach bool) (_ []Difference, questions int) {
	c := newComparison(before, after)
	if asksEach {
		for i := range c.partition.classes {
			c.partition.last++
			c.partition.classes[i] = c.partition.last
		}
	}

	found, _ := c.run()
	return found, c.questions
}

// CountTargets returns the number of targets that a comparison keeps.
func CountTargets(before, after *Network) int { return len(newComparison(before, after).findTargets()) }

// CompareSpending is Compare, and returns what it counts against maxQuestions.
func CompareSpending(before, after *Network) (_ []Difference, spent int) {
	c := newComparison(before, after)
	found, _ := c.run()
	return found, c.spent()
}

// CompareWithin is Compare with another limit than maxFurtherWays, and returns the further ways that it has followed.
func CompareWithin(before, after *Network, limit int) (ways int, isComplete bool) {
	c := newComparison(before, after)
	c.waysLeft = limit
	_, isComplete = c.run()
	return limit - c.waysLeft, isComplete
}

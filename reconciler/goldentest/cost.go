package goldentest

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// CheckGrowth fails if ten times the input allocates more than 15 times the memory. prepare returns the work for an input of
// the size n. The test must not be parallel.
func CheckGrowth(t *testing.T, n int, prepare func(n int) func()) {
	t.Helper()

	allocated := func(work func()) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		work()
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}

	if small, large := allocated(prepare(n)), allocated(prepare(10*n)); large > 15*small {
		t.Errorf("the size %d allocates %d bytes, and the size %d allocates %d", n, small, 10*n, large)
	}
}

// Repeat returns a text n times. It replaces each # by the numbers from 1 to n, and each @ by two bytes of an address, such as "0.3".
// No two of these addresses are adjacent.
func Repeat(n int, text string) string {
	var out strings.Builder
	for i := 1; i <= n; i++ {
		out.WriteString(strings.NewReplacer("#", fmt.Sprint(i), "@", fmt.Sprintf("%d.%d", i/100, i%100*2+1)).Replace(text))
	}
	return out.String()
}

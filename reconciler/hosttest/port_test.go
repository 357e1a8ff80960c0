package hosttest_test

import (
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// TestFreePortIsNotGivenTwice asks for so many ports that random ones would repeat.
func TestFreePortIsNotGivenTwice(t *testing.T) {
	given := map[netip.AddrPort]bool{}
	for range 700 {
		a := hosttest.FreePort(t, "127.0.0.1")
		if given[a] {
			t.Fatalf("%s was returned twice", a)
		}
		given[a] = true
	}
}

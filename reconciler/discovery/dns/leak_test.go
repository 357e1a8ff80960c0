package dns_test

import (
	"flag"
	"testing"

	"go.uber.org/goleak"
)

// TestMain fails if a goroutine is still running after the tests.
func TestMain(m *testing.M) {
	// The tests mostly wait. A flag on the command line overrides this.
	_ = flag.Set("test.parallel", "10")
	goleak.VerifyTestMain(m)
}

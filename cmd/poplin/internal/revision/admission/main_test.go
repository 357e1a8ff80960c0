//gate:norace The package has no goroutines.

package admission_test

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	// The tests would spend much of their time collecting garbage.
	debug.SetGCPercent(400)
	m.Run()
}

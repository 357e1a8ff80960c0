//gate:norace The package has no goroutines.

package hostcheck

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	// The tests would spend much of their time collecting garbage.
	debug.SetGCPercent(400)
	m.Run()
}

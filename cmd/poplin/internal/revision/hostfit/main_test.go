package hostfit

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	// With their small heap, the tests would spend much of their time collecting garbage.
	debug.SetGCPercent(800)
	m.Run()
}

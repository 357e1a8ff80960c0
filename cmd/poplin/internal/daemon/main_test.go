package daemon

import (
	"flag"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"
)

func TestMain(m *testing.M) {
	// Tests with a real daemon mostly wait for it. A flag on the command line overrides this.
	_ = flag.Set("test.parallel", strconv.Itoa(min(3*runtime.NumCPU(), 12)))
	flag.Parse()

	// With their small heap, the tests would spend much of their time collecting garbage. Benchmarks keep the default.
	if flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(400)
	}
	m.Run()
}

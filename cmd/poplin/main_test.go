//gate:norace The lab scripts that say race cover the program.

package main

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema/timescale"
)

// TestMain lets the test binary run as poplin, for scripts and for tests that
// start it again. The other programs are clients and servers that scripts run
// in the hosts of a lab. They need poplin's packages, or belong to one test. cmd/internal/labclients has the rest.
func TestMain(m *testing.M) {
	// The scripts of the lab mostly wait, above all for the quiet period, so more
	// of them can run in parallel. A flag on the command line overrides this.
	_ = flag.Set("test.parallel", strconv.Itoa(min(4*runtime.NumCPU(), 12)))

	// Tests and short commands would spend much of their time collecting garbage. The daemon keeps the default.
	if len(os.Args) < 2 || os.Args[1] != "run" {
		debug.SetGCPercent(400)
	}

	hosttest.Main(m, map[string]func(){
		"poplin": mainWithClock, "harm": harm, "churn": churn, "changes": changes, "mesh": mesh, "probes": probes, "knock": knock,
		"receiver": receiver, "dialer": dialer, "moody-site": moodySite, "steady-visitor": steadyVisitor,
	})
}

// speedVariable has the factor by which the daemons of a lab shorten their timers. The command speed of a script sets it.
const speedVariable = "POPLIN_TEST_SPEED"

// mainWithClock is main with a wrong clock: it is ahead by the duration in the file
// /run/clock of a host, if there is one. It also follows speedVariable, and
// POPLIN_TEST_USERSPACE names the hosts that ignore the kernel's WireGuard.
func mainWithClock() {
	if factor, err := strconv.Atoi(os.Getenv(speedVariable)); err == nil {
		timescale.SpeedUp(factor)
	}

	o := cmdutil.Options{Release: release}
	if text, err := os.ReadFile("/run/clock"); err == nil {
		ahead, err := time.ParseDuration(string(text))
		if err != nil {
			panic(err)
		}
		o.Now = func() time.Time { return time.Now().Add(ahead) }
	}

	host, _ := os.Hostname()
	o.UserspaceWireGuard = slices.Contains(strings.Fields(os.Getenv("POPLIN_TEST_USERSPACE")), host)

	os.Exit(cli.Main(o))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

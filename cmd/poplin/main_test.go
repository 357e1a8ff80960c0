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
)

// TestMain lets the test binary run as poplin, for scripts and for tests that
// start it again. The other programs are clients and servers that scripts run
// in the hosts of a lab.
func TestMain(m *testing.M) {
	// The scripts of the lab mostly wait, above all for the quiet period, so more
	// of them can run in parallel. A flag on the command line overrides this.
	_ = flag.Set("test.parallel", strconv.Itoa(min(4*runtime.NumCPU(), 12)))

	// The tests of policies and of the source would spend much of their time collecting garbage. The programs keep the default.
	if strings.HasSuffix(os.Args[0], ".test") {
		debug.SetGCPercent(400)
	}

	hosttest.Main(m, map[string]func(){
		"poplin": mainWithClock, "answer": answer, "talk": talk, "forge": forge, "notified": notified, "harm": harm, "names": names,
		"churn": churn, "changes": changes, "flood": flood, "firewall": firewall, "curl": curl, "dig": dig, "jq": jq, "ncat": ncat, "sniff": sniff, "tables": tables,
		"advertise": advertise, "arp-probe": arpProbe, "mesh": mesh, "probes": probes, "knock": knock, "receiver": receiver,
		"delay": delay, "dialer": dialer,
		"moody-site": moodySite, "steady-visitor": steadyVisitor,
	})
}

// mainWithClock is main with a wrong clock: it is ahead by the duration in the file
// /run/clock of a host, if there is one. The variable ROLLOUT_TICK shortens probations,
// PUNCH_PERIOD shortens the time between attempts at hole punching, and
// POPLIN_TEST_USERSPACE names the hosts that ignore the kernel's WireGuard.
func mainWithClock() {
	o := cmdutil.Options{Release: release}
	if text, err := os.ReadFile("/run/clock"); err == nil {
		ahead, err := time.ParseDuration(string(text))
		if err != nil {
			panic(err)
		}
		o.Now = func() time.Time { return time.Now().Add(ahead) }
	}
	if tick, err := time.ParseDuration(os.Getenv("ROLLOUT_TICK")); err == nil {
		o.RolloutTick = tick
	}
	if period, err := time.ParseDuration(os.Getenv("PUNCH_PERIOD")); err == nil {
		o.PunchPeriod = period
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

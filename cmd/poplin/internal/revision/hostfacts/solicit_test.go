package hostfacts

import (
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestSolicitNeighbour(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}

	run := func(script string) string {
		out, err := exec.Command("sh", "-ec", script).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return string(out)
	}
	run("ip link add lan up type veth peer name other; ip link set other up; ip address add 10.7.0.1/24 dev lan")

	for _, a := range []string{"10.7.0.2", "fd07::2"} {
		isMissing, err := SolicitNeighbour("lan", netip.MustParseAddr(a))
		if entry := run("ip neighbour show " + a); err != nil || !isMissing || entry == "" {
			t.Errorf("absent %s: missing %t, entry %q, %v", a, isMissing, entry, err)
		}

		run("ip neighbour replace " + a + " dev lan lladdr 02:00:00:00:00:02")
		isMissing, err = SolicitNeighbour("lan", netip.MustParseAddr(a))
		if entry := run("ip neighbour show " + a); err != nil || isMissing || !strings.Contains(entry, "PERMANENT") {
			t.Errorf("static %s: missing %t, entry %q, %v", a, isMissing, entry, err)
		}
	}
}

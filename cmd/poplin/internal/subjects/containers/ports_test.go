package containers

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
)

// fakeBridge has the IDs of namespaces by port. The path of a namespace is the name of its port.
type fakeBridge map[string]int

func (b fakeBridge) ports(string) (map[string]int, error) { return b, nil }

func (b fakeBridge) namespaceID(path string) (int, error) {
	if id, exists := b[path]; exists {
		return id, nil
	}
	return -1, nil
}

var sharedAddress = []netip.Addr{netip.MustParseAddr("10.244.1.130")}

// portsFixture runs rounds with containers that all have the same address.
type portsFixture struct {
	*Ports
	t        *testing.T
	kernel   fakeBridge
	time     time.Time
	observed []compile.DockerPort
	retry    time.Duration
}

func newPortsFixture(t *testing.T, kernel fakeBridge) *portsFixture {
	f := &portsFixture{t: t, kernel: kernel, time: time.Unix(1000, 0)}
	f.Ports = &Ports{bridge: kernel, now: func() time.Time { return f.time }}
	return f
}

// round checks which link, or none for "", may use the address in a round with containers.
func (f *portsFixture) round(complete bool, want string, containers ...string) {
	f.t.Helper()

	var all []round.Container
	for _, name := range containers {
		pod := record.Pod{Engine: schema.Docker, Addresses: sharedAddress}
		all = append(all, round.Container{Pod: pod, ContainerName: name, Endpoint: name, Netns: name})
	}
	ports := f.List("docker0", all, func() []compile.DockerPort { return f.observed })
	_, f.retry = f.Record(ports, complete)

	got := ""
	for _, p := range ports {
		got += p.Link
	}
	if got != want {
		f.t.Fatalf("with containers %v, the address belongs to %q, not %q", containers, got, want)
	}
}

func TestPortWaitsForReusedAddress(t *testing.T) {
	f := newPortsFixture(t, fakeBridge{"old": 0})
	f.round(true, "old", "old")

	// The end of the old container is not known yet.
	delete(f.kernel, "old")
	f.kernel["new"] = 0
	f.round(true, "old", "old", "new")

	f.round(true, "", "new")
	if f.retry != quarantine {
		t.Errorf("the next round is due after %s", f.retry)
	}

	f.time = f.time.Add(quarantine - 1)
	f.round(true, "", "new")
	f.time = f.time.Add(1)
	f.round(true, "new", "new")
	if f.retry != 0 {
		t.Errorf("another round is due after %s", f.retry)
	}
}

func TestPortWaitsForPeersAfterRestart(t *testing.T) {
	f := newPortsFixture(t, fakeBridge{"new": 0})
	f.observed = []compile.DockerPort{{Link: "old", Addresses: sharedAddress}}

	f.round(false, "", "new")
	f.time = f.time.Add(time.Hour)
	f.round(false, "", "new")
	f.round(true, "", "new")
	f.time = f.time.Add(quarantine)
	f.round(true, "new", "new")
}

// Docker does not list a container that is paused, and none at all while it does not answer.
func TestPortKeepsAddressWhileItExists(t *testing.T) {
	f := newPortsFixture(t, fakeBridge{"old": 0})
	f.observed = []compile.DockerPort{{Link: "old", Addresses: sharedAddress}}

	f.round(false, "old")
	f.round(true, "old", "old")
	for _, want := range []time.Duration{shortestLook, shortestLook, 2 * shortestLook, 4 * shortestLook} {
		if f.round(true, "old"); f.retry != want {
			t.Errorf("the next round is due after %s, not %s", f.retry, want)
		}
		f.time = f.time.Add(want)
	}

	delete(f.kernel, "old")
	if f.round(true, ""); f.retry != 0 {
		t.Errorf("another round is due after %s", f.retry)
	}
}

func TestMissingPortIsProblem(t *testing.T) {
	f := newPortsFixture(t, fakeBridge{"in the host": -1})
	codes := func() (out []string) {
		for _, p := range f.Problems() {
			out = append(out, string(p.Code))
		}
		return out
	}

	f.round(true, "", "lost")
	if got := codes(); got != nil || f.retry != portRetry {
		t.Errorf("at first: problems %v, next round after %s", got, f.retry)
	}

	f.time = f.time.Add(portRetry)
	f.round(true, "", "lost")
	if got := codes(); !slices.Equal(got, []string{"container-port-unknown"}) {
		t.Errorf("later: problems %v", got)
	}

	f.kernel["lost"] = 3
	f.round(true, "lost", "lost")
	if got := codes(); got != nil {
		t.Errorf("with the port: problems %v", got)
	}
}

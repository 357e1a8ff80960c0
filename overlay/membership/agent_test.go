package membership

import (
	"context"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

func TestMain(m *testing.M) {
	// The tests spend most of their time waiting. A flag on the command line overrides this.
	if err := flag.Set("test.parallel", "12"); err != nil {
		panic(err)
	}
	// A probe that runs while memberlist shuts down ends within the probe interval,
	// which may be up to four seconds.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// claims returns the claims of all running nodes by name.
func (c *cluster) claims() map[string][]ledger.ClaimStatus {
	out := map[string][]ledger.ClaimStatus{}
	for name, r := range c.nodes {
		out[name] = r.Snapshot().Claims
	}
	return out
}

func (c *cluster) state(of, peer string) record.Liveness {
	if p := c.nodes[of].Snapshot().Peer(peer); p != nil {
		return p.State
	}
	return ""
}

func sameClaims(a, b map[string][]ledger.ClaimStatus) bool {
	for name := range a {
		if !slices.Equal(a[name], b[name]) {
			return false
		}
	}
	return len(a) == len(b)
}

// TestSixNodesAtOnce starts six nodes with the default intervals. Confirmed
// claims must not be lost.
func TestSixNodesAtOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	t.Parallel()
	runs := 1
	if os.Getenv("POPLIN_TEST_LONG") != "" {
		runs = 20
	}
	for run := range runs {
		t.Run(fmt.Sprint(run), func(t *testing.T) {
			c := newCluster(t, 6)
			c.change = func(o *Options) { o.Timing = Timing{} }
			c.settings.PodCIDRs = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/21")} // eight subnets, so claims conflict
			c.startAll(6)
			confirmed := map[netip.Prefix]string{}
			settled := c.settled(1)
			note := func() {
				for name, r := range c.nodes {
					for _, own := range r.Snapshot().Claims {
						if own.Stage == ledger.Confirmed {
							if other := confirmed[own.Prefix]; other != "" && other != name {
								t.Fatalf("%s is confirmed for %s and %s", own.Prefix, other, name)
							}
							confirmed[own.Prefix] = name
						}
					}
				}
			}
			c.wait("six nodes settle", func() bool { note(); return settled() })
			note() // the last claim may have been confirmed since the last note
			if len(confirmed) != 6 {
				t.Errorf("confirmed claims %v: a confirmed subnet was lost", confirmed)
			}
			c.distinct()
		})
	}
}

// TestPartitionAndRestart cuts off one node and restarts all nodes before the
// connection returns. All nodes keep their subnets, and the owners stay known
// throughout.
func TestPartitionAndRestart(t *testing.T) { inSimulatedTime(t, testPartitionAndRestart) }

func testPartitionAndRestart(t *testing.T) {
	c := newCluster(t, 4)
	c.startAll(4)
	c.wait("four nodes settle", c.settled(1))
	before, owners := c.claims(), c.distinct()

	c.fabric.split(map[netip.Addr]int{nodeAddr(4): 1})
	c.wait("node-4 is failed", func() bool { return c.state("node-1", "node-4") == record.Failed })
	if got := c.nodes["node-1"].Snapshot().Owners; !slices.Equal(got, owners) {
		t.Errorf("owners while node-4 is cut off: %v, want %v", got, owners)
	}
	for i := 1; i <= 4; i++ {
		c.stop(nodeName(i))
	}
	c.startAll(4)
	c.wait("three nodes see each other", func() bool { return c.state("node-1", "node-3") == record.Alive && c.nodes["node-1"].Snapshot().Joined })
	c.fabric.split(nil)
	c.wait("four nodes settle again", c.settled(1))
	if after := c.claims(); !sameClaims(before, after) {
		t.Errorf("claims were %v, are %v", before, after)
	}
	c.distinct()
}

// TestStopping checks that a node whose daemon was stopped counts as alive as
// long as its data path works: not with the udp backend, and not when its host
// does not answer.
func TestStopping(t *testing.T) { inSimulatedTime(t, testStopping) }

func testStopping(t *testing.T) {
	c := newCluster(t, 3)
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))
	c.nodes["node-3"].Announce(Announcement{Info: record.Info{Underlay: []netip.Addr{nodeAddr(3)}, Backend: record.Backend{Kind: "udp", Port: 8285}}, NeedsDaemon: true})
	c.wait("node-3 announces udp", func() bool { return c.nodes["node-1"].Snapshot().Peer("node-3").Backend.Kind == "udp" })
	c.stop("node-3")
	c.wait("node-3 is failed", func() bool { return c.state("node-1", "node-3") == record.Failed })

	c.stop("node-2")
	c.wait("node-2 is stopping", func() bool { return c.nodes["node-1"].Snapshot().Peer("node-2").Stopping })
	stopped := time.Now()
	c.wait("memberlist has noticed", func() bool {
		if c.state("node-1", "node-2") != record.Alive {
			t.Fatal("node-2 is failed though its host refuses connections")
		}
		return time.Since(stopped) > 4*time.Second
	})
	c.fabric.split(map[netip.Addr]int{nodeAddr(2): 1})
	c.wait("node-2 is failed once its host does not answer", func() bool { return c.state("node-1", "node-2") == record.Failed })
}

// TestRestartedTogether checks that a node that has not been dialled yet is not
// reported as failed.
func TestRestartedTogether(t *testing.T) { inSimulatedTime(t, testRestartedTogether) }

func testRestartedTogether(t *testing.T) {
	c := newCluster(t, 3)
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))
	stopAll := func() {
		for name := range c.nodes {
			c.stop(name)
		}
	}
	stopAll()
	met := func() bool { return c.nodes["node-1"].Snapshot().Joined && c.state("node-1", "node-2") == record.Alive }
	c.change = func(o *Options) { o.Timing.Rejoin = time.Minute }
	c.startAll(2)
	c.wait("node-1 meets node-2", met)
	if got := c.state("node-1", "node-3"); got != record.Alive {
		t.Errorf("node-3 is %s before it can have answered", got)
	}
	stopAll()
	c.change = nil
	c.startAll(2)
	c.wait("node-1 meets node-2 again", met)
	c.wait("node-3 is failed", func() bool { return c.state("node-1", "node-3") == record.Failed })
}

func TestReinstalledNode(t *testing.T) { inSimulatedTime(t, testReinstalledNode) }

func testReinstalledNode(t *testing.T) {
	c := newCluster(t, 3)
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))
	before := c.nodes["node-3"].Snapshot()
	c.stop("node-3")
	if err := os.RemoveAll(filepath.Join(c.dir, "node-3")); err != nil {
		t.Fatal(err)
	}
	c.start(3)
	c.wait("three nodes settle again", c.settled(1))
	after := c.nodes["node-3"].Snapshot()
	if after.NodeID == before.NodeID {
		t.Error("the reinstalled node has its old ID")
	}
	if after.Claims[0] != before.Claims[0] {
		t.Errorf("claim was %v, is %v", before.Claims, after.Claims)
	}
	c.distinct()
}

// TestTwoMachinesOfOneName checks that the older of two machines with the same
// name stays a member. The newer one claims nothing and reports the problem.
func TestTwoMachinesOfOneName(t *testing.T) { inSimulatedTime(t, testTwoMachinesOfOneName) }

func testTwoMachinesOfOneName(t *testing.T) {
	c := newCluster(t, 3)
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))
	before := c.nodes["node-3"].Snapshot()

	o := c.options(9)
	o.Node = "node-3"
	a, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	twin := c.run(a, 9)
	c.wait("the newer one reports the conflict", func() bool {
		return strings.Contains(fmt.Sprint(twin.Snapshot().Problems), "two nodes have the name node-3")
	})
	c.wait("a peer reports the conflict", func() bool {
		return strings.Contains(fmt.Sprint(c.nodes["node-1"].Snapshot().Problems), "two nodes have the name node-3")
	})
	if s := twin.Snapshot(); len(s.Claims) != 0 || s.Waiting == "" {
		t.Errorf("the newer one claims %v and waits for %q", s.Claims, s.Waiting)
	}
	if s := c.nodes["node-1"].Snapshot(); s.Peer("node-3").ID != before.NodeID || s.Peer("node-3").Underlay[0] != nodeAddr(3) {
		t.Errorf("node-3 is %v now", s.Peer("node-3"))
	}
}

func TestRelease(t *testing.T) { inSimulatedTime(t, testRelease) }

func testRelease(t *testing.T) {
	c := newCluster(t, 3)
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))
	old := c.nodes["node-2"].Snapshot().Claims[0]
	pod := record.Pod{Namespace: "default", Name: "web-1", Addresses: []netip.Addr{c.nodes["node-3"].Snapshot().Claims[0].Prefix.Addr().Next()}, Ready: true}
	c.nodes["node-3"].Announce(Announcement{Info: record.Info{Underlay: []netip.Addr{nodeAddr(3)}}, Pods: []record.Pod{pod}})
	c.wait("the pod is known", func() bool { return len(c.nodes["node-1"].Snapshot().Peer("node-3").Pods) == 1 })

	if err := c.nodes["node-1"].Release("node-7"); err == nil {
		t.Error("a node without claims was released")
	}
	for _, what := range []string{"node-2", c.nodes["node-3"].Snapshot().Claims[0].Prefix.String()} {
		if err := c.nodes["node-1"].Release(what); err != nil {
			t.Error(err)
		}
	}
	c.wait("node-2 claims again", func() bool {
		s := c.nodes["node-2"].Snapshot()
		return len(s.Claims) == 1 && s.Claims[0].Stage == ledger.Confirmed && s.Claims[0].Epoch > old.Epoch
	})
	c.wait("node-3 reports that it lost its subnet", func() bool {
		s := c.nodes["node-3"].Snapshot()
		return s.Claims[0].Stage == ledger.Lost && len(s.Problems) == 1
	})
	c.nodes["node-3"].Announce(Announcement{Info: record.Info{Underlay: []netip.Addr{nodeAddr(3)}}})
	c.wait("node-3 claims again after its pods are removed", c.settled(1))
	c.distinct()
}

// TestReleaseWhileAway checks that a node whose subnet was released while it
// was stopped or cut off claims the same subnet again if its pods use it.
// It runs in simulated time: on a busy machine an exchange of states can time out,
// and memberlist starts the next one after 30 s.
func TestReleaseWhileAway(t *testing.T) { inSimulatedTime(t, testReleaseWhileAway) }

func testReleaseWhileAway(t *testing.T) {
	c := newCluster(t, 3)
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))
	before := c.nodes["node-3"].Snapshot().Claims[0]
	pod := record.Pod{Namespace: "default", Name: "web-1", Addresses: []netip.Addr{before.Prefix.Addr().Next()}, Ready: true}
	announcement := Announcement{Info: record.Info{Underlay: []netip.Addr{nodeAddr(3)}}, Pods: []record.Pod{pod}}
	c.nodes["node-3"].Announce(announcement)
	release := func() {
		if err := c.nodes["node-1"].Release("node-3"); err != nil {
			t.Fatal(err)
		}
	}
	again := func() bool {
		s := c.nodes["node-3"].Snapshot()
		return len(s.Claims) == 1 && s.Claims[0].Stage == ledger.Confirmed && s.Claims[0].Epoch > before.Epoch
	}

	c.wait("the pod is known", func() bool { return len(c.nodes["node-1"].Snapshot().Peer("node-3").Pods) == 1 })
	c.stop("node-3")
	release()
	c.start(3).Announce(announcement)
	c.wait("node-3 claims again after a restart", again)

	before = c.nodes["node-3"].Snapshot().Claims[0]
	c.fabric.split(map[netip.Addr]int{nodeAddr(3): 1})
	c.wait("node-3 sees no other node", func() bool {
		return c.state("node-3", "node-1") == record.Failed && c.state("node-3", "node-2") == record.Failed
	})
	release()
	c.fabric.split(nil)
	c.wait("node-3 claims again after a partition", again)
	if now := c.nodes["node-3"].Snapshot().Claims[0]; now.Prefix != before.Prefix {
		t.Errorf("node-3 had %s and has %s", before.Prefix, now.Prefix)
	}
	c.wait("all settle", c.settled(1))
	c.distinct()
}

// TestRoster checks that a node that leaves the roster loses its subnet and is
// not admitted again.
func TestRoster(t *testing.T) { inSimulatedTime(t, testRoster) }

func testRoster(t *testing.T) {
	c := newCluster(t, 3)
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))
	c.stop("node-3")
	less := c.settings
	less.Roster = less.Roster[:2]
	c.nodes["node-1"].Configure(less)
	c.nodes["node-2"].Configure(less)
	c.wait("node-3 is removed", func() bool {
		s := c.nodes["node-2"].Snapshot()
		return s.Peer("node-3") == nil && len(s.Owners) == 2
	})
	removed := c.start(3) // its own documents still name it
	c.wait("it is refused", func() bool { return c.nodes["node-1"].Snapshot().Counters["member: no Node document"] > 0 })
	c.wait("it waits", func() bool { return removed.Snapshot().Joined })
	if s := c.nodes["node-1"].Snapshot(); s.Peer("node-3") != nil || len(s.Owners) != 2 {
		t.Errorf("node-3 was admitted: %v", s)
	}
}

func TestDualStackPinnedAndFree(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	c.settings.PodCIDRs = append(c.settings.PodCIDRs, netip.MustParsePrefix("fd00:244::/48"))
	c.settings.SubnetLengthIPv6 = 64
	c.startAll(2)
	c.wait("both nodes have two subnets", c.settled(2))
	// A Subnet document pins the subnet that node-2 claimed, which overrides
	// the claim.
	taken := c.nodes["node-2"].Snapshot().Claims[0].Prefix
	c.settings.Pinned = []netip.Prefix{taken}
	for _, r := range c.nodes {
		r.Configure(c.settings)
	}
	c.wait("node-2 has another subnet", func() bool {
		s := c.nodes["node-2"].Snapshot()
		return c.settled(2)() && s.Claims[0].Prefix != taken
	})
	// If there are free Subnet documents, only these are claimed.
	c.settings.Pinned = nil
	free := netip.MustParsePrefix("10.245.77.0/24") // in a new pod range, so that no node has it already
	c.settings.PodCIDRs = append(c.settings.PodCIDRs, free)
	c.settings.Free = [][]netip.Prefix{{free}}
	for _, r := range c.nodes {
		r.Configure(c.settings)
	}
	v4 := c.nodes["node-1"].Snapshot().Claims[0].Prefix
	if err := c.nodes["node-1"].Release(v4.String()); err != nil {
		t.Fatal(err)
	}
	c.wait("node-1 claims the free subnet", func() bool {
		claims := c.nodes["node-1"].Snapshot().Claims
		return len(claims) > 0 && claims[0].Prefix == free
	})
	c.wait("both nodes know the claim", c.settled(2))
	c.distinct()
}

func TestWithoutRoster(t *testing.T) { inSimulatedTime(t, testWithoutRoster) }

func testWithoutRoster(t *testing.T) {
	c := newCluster(t, 3)
	c.settings.Roster = nil
	c.change = func(o *Options) {
		o.Bootstrap = o.Node == "node-1"
		if !o.Bootstrap {
			o.Join = []netip.AddrPort{nodePort(1)}
		}
	}
	alone := c.start(2)
	c.wait("node-2 stops waiting for peers", func() bool { return alone.Snapshot().Joined })
	if s := alone.Snapshot(); len(s.Claims) != 0 || s.Waiting == "" {
		t.Errorf("a node without peers claims %v and waits for %q", s.Claims, s.Waiting)
	}
	c.start(1)
	c.start(3)
	c.wait("three nodes settle", c.settled(1))
	c.distinct()
}

func TestClockBeforeBuild(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	now := time.Unix(3600, 0)
	c.change = func(o *Options) {
		o.BuildTime = time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
		o.Now = func() time.Time { return now }
	}
	r := c.start(1)
	c.wait("it waits for the clock", func() bool { return strings.Contains(r.Snapshot().Waiting, "clock") })
	if s := r.Snapshot(); len(s.Claims) != 0 {
		t.Errorf("claims in 1970: %v", s.Claims)
	}
}

// TestReadState checks that ReadState returns what the node knew when it
// stopped.
func TestReadState(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	c.startAll(2)
	c.wait("two nodes settle", c.settled(1))
	c.stop("node-2")
	c.wait("node-2 is stopping", func() bool { return c.nodes["node-1"].Snapshot().Peer("node-2").Stopping })
	live := c.nodes["node-1"].Snapshot()
	c.stop("node-1")
	s, err := ReadState(filepath.Join(c.dir, "node-1"), c.settings)
	if err != nil {
		t.Fatal(err)
	}
	if s.Joined || !slices.Equal(s.Claims, live.Claims) || !slices.Equal(s.Owners, live.Owners) || s.NodeID != live.NodeID {
		t.Errorf("read %+v, was %+v", s, live)
	}
	if p := s.Peer("node-2"); p == nil || p.State != record.Alive || p.MTU != 1500 {
		t.Errorf("node-2 is %+v", p)
	}
	for _, name := range []durable.Name{durable.Identity, durable.Claims, durable.Ledger} {
		info, err := os.Stat(name.In(filepath.Join(c.dir, "node-1")))
		if err != nil {
			t.Error(err)
		} else if info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v", name, info.Mode())
		}
	}
	if s, err := ReadState(t.TempDir(), Settings{}); err != nil || len(s.Peers) != 0 {
		t.Errorf("an empty directory: %v, %v", s, err)
	}
}

// TestAnotherMachine checks that a disk image that was copied to another
// machine gets a new ID.
func TestAnotherMachine(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	o := c.options(1)
	o.MachineIDFile = filepath.Join(t.TempDir(), "machine-id")
	open := func(machine string) *Agent {
		if err := os.WriteFile(o.MachineIDFile, []byte(machine+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		a, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	first := open("one").Snapshot().NodeID
	if again := open("one").Snapshot().NodeID; again != first {
		t.Errorf("another ID on the same machine: %s, %s", first, again)
	}
	if second := open("two").Snapshot().NodeID; second == first {
		t.Error("the same ID on another machine")
	}
}

// TestBadState checks that the error for an invalid state file names the file.
func TestBadState(t *testing.T) {
	for _, text := range []string{`{"version":2,"data":{}}`, `{"version":1,"data":{"claims":[`, `{"version":1,"data":{"claims":5}}`} {
		dir := t.TempDir()
		if err := os.WriteFile(durable.Claims.In(dir), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(Options{Config: gossip.Config{Node: "node-1"}, StateDir: dir}); err == nil || !strings.Contains(err.Error(), durable.Claims.In(dir)) {
			t.Errorf("%s: error %v", text, err)
		}
	}
}

func TestRunTwice(t *testing.T) {
	c := newCluster(t, 1)
	r := c.start(1)
	c.wait("it runs", func() bool { return r.running.Load() })
	if err := r.Run(context.Background()); err == nil {
		t.Error("ran twice")
	}
}

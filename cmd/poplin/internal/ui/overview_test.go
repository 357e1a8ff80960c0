package ui

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/alerts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// healthy returns the status of the node a, whose peers b and c work too.
func healthy() api.Status {
	return api.Status{
		Node: "a", Revision: "1111111", Digest: "one", Version: "0.2.0", InSync: true,
		Peers: []api.Peer{
			{Name: "b", State: "alive", Revision: "1111111", Digest: "one", Version: "0.2.0"},
			{Name: "c", State: "alive", Revision: "1111111", Digest: "one", Version: "0.2.0"},
		},
	}
}

// report gives a problem to this node and to peers.
func report(s *api.Status, p record.Problem, peers ...int) {
	s.Problems = append(s.Problems, p)
	for _, i := range peers {
		s.Peers[i].Health = healthWith(p)
	}
}

func healthWith(p record.Problem) record.Health {
	h := record.Health{Warnings: 1, Worst: p}
	if p.Critical {
		h = record.Health{Critical: 1, Worst: p}
	}
	if p.IsAlert() && !p.Code.IsShared() {
		h.Alerting = &record.Alerting{Problems: []record.Problem{p}}
	}
	return h
}

// overviewOf returns the overview for a status that has the whole list of problems.
func overviewOf(t *testing.T, s api.Status, services api.Services) Overview {
	var members peerlist.Snapshot
	for _, p := range s.Peers {
		members.Peers = append(members.Peers, peerlist.Peer{Peer: record.Peer{Name: p.Name, Info: record.Info{Health: p.Health}}})
	}

	cluster := alerts.New(alerts.Options{
		ConfigDir: t.TempDir(), Status: func() api.Status { return s }, Members: func() peerlist.Snapshot { return members },
	})
	return newOverview(s, cluster.List(), services, nil)
}

var verdicts = []struct {
	change func(*api.Status)
	want   string // level: title; causes; the nodes that are not good
}{
	{func(*api.Status) {}, "good: The cluster works"},
	{func(s *api.Status) { s.Peers[0] = api.Peer{Name: "b", State: "alive", External: true} }, "good: The cluster works; b pending"},
	{func(s *api.Status) { report(s, record.Problem{Subject: "host", What: "x"}) }, "good: The cluster works, with 1 warning; a warning"},
	{func(s *api.Status) {
		s.Peers[1].State = "failed"
		s.Peers[1].Health = healthWith(record.Problem{What: "stale", Critical: true})
		report(s, record.Problem{Code: "peer-failed", Subject: "node c", What: "c does not answer"}, 0)
	}, "warning: The cluster works in part; c does not answer; c critical"},
	{func(s *api.Status) {
		s.Peers[1].Stopped = true
	}, "pending: A daemon is stopped; the daemon on c does not answer, but pods there are still used; c warning"},
	{func(s *api.Status) {
		s.Peers[1].Stopped = true
		report(s, record.Problem{Code: "gossip-lost", Subject: "node c", What: "the daemon on c does not answer"})
	}, "warning: The cluster works in part; the daemon on c does not answer; c warning"},
	{func(s *api.Status) {
		s.Peers[1] = api.Peer{Name: "c", State: "failed", NeverJoined: true}
		report(s, record.Problem{Code: "peer-not-joined", Subject: "node c", What: "not yet"}, 0)
	}, "good: The cluster works, with 1 warning; c pending"},
	{func(s *api.Status) {
		s.Peers[0].Health = healthWith(record.Problem{Subject: "host", What: "a firewall drops", Critical: true})
	}, "critical: The cluster needs attention; on b: a firewall drops; b critical"},
	{func(s *api.Status) {
		list := []record.Problem{{Subject: "revision 2", What: "rejected", Critical: true}, {Subject: "host", What: "full", Critical: true}}
		s.Peers[0].Health = record.Health{Critical: 2, Worst: list[0], Alerting: &record.Alerting{Problems: list}}
	}, "critical: The cluster needs attention; on b: rejected; on b: full; b critical"},
	{func(s *api.Status) {
		s.Peers[0].Broken = []string{"c"}
	}, "pending: A path between nodes is in doubt"},
	{func(s *api.Status) {
		s.Peers[0].Broken = []string{"c"}
		s.Peers[0].Health = healthWith(record.Problem{Code: "overlay-silent", Subject: "peers", What: "c is silent", Critical: true})
	}, "critical: The cluster needs attention; on b: c is silent; b critical"},
	{func(s *api.Status) {
		s.Rejected = &api.Rejected{Revision: "2222222"}
		s.Peers[0].Rejected = &record.Rejection{Revision: "2222222"}
		report(s, record.Problem{Subject: "revision 2222222", What: "rejected", Critical: true}, 0)
	}, "critical: The newest revision is not in force; on a, b: rejected; revision 2222222 is rejected on a, b"},
	{func(s *api.Status) {
		s.Peers[1].Rollout.Phase = record.PhaseFailed
		s.Peers[1].Delivery.Offered = "2222222"
		s.Peers[1].Health = healthWith(record.Problem{Subject: "revision 2222222", What: "failed", Critical: true})
	}, "critical: The newest revision is not in force; on c: failed; revision 2222222 is rolled back on c"},
	{func(s *api.Status) {
		s.HeldBack = &api.HeldBack{Revision: "2222222", Reason: "it removes all"}
		report(s, record.Problem{Subject: "revision 2222222", What: "held", Critical: true})
	}, "critical: The newest revision is not in force; on a: held; revision 2222222 is held back on a"},
	{func(s *api.Status) {
		s.Peers[1].Revision, s.Peers[1].Rollout.Phase = "2222222", record.PhaseTrying
	}, "pending: A change is under way; revision 2222222 is on probation on c"},
	{func(s *api.Status) { s.Peers[1].Revision, s.Peers[1].Digest = "2222222", "two" }, "pending: The nodes run different revisions"},
	{func(s *api.Status) { s.Peers[1].Digest = "edited" }, "pending: The nodes run different revisions"},
	{func(s *api.Status) { s.Peers[1].Revision = "main@1111111" }, "good: The cluster works"},
	{func(s *api.Status) { s.InSync = false }, "pending: A change is under way; a is not in sync yet"},
	{func(s *api.Status) {
		s.Peers[0] = api.Peer{Name: "b", State: "unknown"}
	}, "pending: This node is joining the cluster; it has not heard of b yet; b pending"},
	{func(s *api.Status) {
		*s = api.Status{Node: "a", Waiting: "documents"}
	}, "pending: This node has no documents yet; it waits for documents"},
	{func(s *api.Status) {
		*s = api.Status{Node: "a", Waiting: "documents"}
		report(s, record.Problem{Subject: "documents", What: "empty directory", Critical: true})
	}, "critical: This node has no documents yet; it waits for documents; a critical"},
}

func TestVerdict(t *testing.T) {
	for i, c := range verdicts {
		s := healthy()
		c.change(&s)
		o := overviewOf(t, s, api.Services{})

		parts := append([]string{fmt.Sprintf("%s: %s", o.Verdict.Level, o.Verdict.Title)}, o.Verdict.Causes...)
		for _, n := range o.Nodes {
			if n.Level != Good {
				parts = append(parts, n.Name+" "+string(n.Level))
			}
		}
		if got := strings.Join(parts, "; "); got != c.want {
			t.Errorf("case %d:\n got %s\nwant %s", i, got, c.want)
		}
	}
}

func TestCutOffComesFirst(t *testing.T) {
	s := healthy()
	for i, name := range []string{"b", "c"} {
		s.Peers[i].State = "failed"
		report(&s, record.Problem{Code: "peer-failed", Subject: "node " + name, What: name + " does not answer"})
	}
	report(&s, record.Problem{Code: "no-endpoints", Subject: "service n/down", What: "n/down is down"})
	report(&s, record.Problem{Code: "cut-off", Subject: "peers", What: "no answer from b, c"}.WithSeverity())

	o := overviewOf(t, s, api.Services{})
	want := Verdict{Critical, "This node may be cut off", []string{"on a: no answer from b, c", "n/down is down"}}
	if diff := cmp.Diff(want, o.Verdict); diff != "" || o.Problems[0].Code != "cut-off" {
		t.Errorf("the first problem is %s\n%s", o.Problems[0].Code, diff)
	}

	report(&s, record.Problem{Code: "underlay-down", Subject: "link eth0", What: "eth0 is down"}.WithSeverity())
	want.Causes = append([]string{"on a: eth0 is down"}, want.Causes...)
	if diff := cmp.Diff(want, overviewOf(t, s, api.Services{}).Verdict); diff != "" {
		t.Error(diff)
	}
}

func TestUnavailableServices(t *testing.T) {
	services := api.Services{Total: 9, Unavailable: 1, Services: []api.Service{{Namespace: "n", Name: "down"}, {Namespace: "n", Name: "up"}}}
	s := healthy()
	report(&s, record.Problem{Code: "no-endpoints", Subject: "service n/down", What: "n/down has no ready endpoint"})
	o := overviewOf(t, s, services)

	want := Verdict{Warning, "The cluster works in part", []string{"n/down has no ready endpoint"}}
	if diff := cmp.Diff(want, o.Verdict) + cmp.Diff([]string{"n/down"}, o.UnavailableNames); diff != "" {
		t.Error(diff)
	}
}

func TestSubnetSharedWithDocker(t *testing.T) {
	s := healthy()
	s.Claims = []api.Claim{{Subnet: netip.MustParsePrefix("10.244.1.0/24"), Class: "confirmed"}}
	for _, cidr := range []string{"10.244.1.0/25", "10.244.1.128/25", "10.244.9.0/24"} {
		s.Subnets = append(s.Subnets, api.Subnet{CIDRs: []netip.Prefix{netip.MustParsePrefix(cidr)}})
	}

	if got := fmt.Sprint(listNodes(s, nil)[0].Subnets); got != "[10.244.1.0/24 10.244.9.0/24]" {
		t.Errorf("subnets of this node: %s", got)
	}
}

func TestBrokenPaths(t *testing.T) {
	s := healthy()
	s.Peers = append(s.Peers, api.Peer{Name: "d", State: "alive"}, api.Peer{Name: "e", State: "failed", Broken: []string{"a"}})
	s.Peers[0].Silent = true
	s.Peers[0].Broken = []string{"a", "unknown"}
	s.Peers[2].Broken = []string{"*"}

	if diff := cmp.Diff([]Path{{"a", "b"}, {"a", "d"}, {"b", "d"}, {"c", "d"}}, listBrokenPaths(s)); diff != "" {
		t.Error(diff)
	}
}

func TestMergedProblems(t *testing.T) {
	s := healthy()
	long := strings.Repeat("a long warning ", 30)
	report(&s, record.Problem{Code: "w", What: long, Remedy: "its remedy"})
	s.Peers[0].Health = record.HealthOf(s.Problems)
	s.Peers[1].Health = healthWith(record.Problem{Code: "c", What: "worse", Critical: true})

	want := []Problem{{Critical, "c", "worse", "", []string{"c"}}, {Warning, "w", long, "its remedy", []string{"a", "b"}}}
	if diff := cmp.Diff(want, overviewOf(t, s, api.Services{}).Problems); diff != "" {
		t.Error(diff)
	}
}

func TestRevisionsHaveSubjects(t *testing.T) {
	s := healthy()
	refused := strings.Repeat("2", 40)
	s.Sync = &syncstate.Status{
		Refused: &syncstate.Refusal{Revision: refused},
		Commits: []syncstate.Commit{{ID: refused, Subject: "second"}, {ID: strings.Repeat("1", 40), Subject: "first"}},
	}

	want := []Revision{
		{"1111111", "first", progress.Running, Good, []string{"a", "b", "c"}},
		{"2222222", "second", progress.Refused, Critical, []string{"a"}},
	}
	if diff := cmp.Diff(want, listRevisions(s)); diff != "" {
		t.Error(diff)
	}
}

func TestPathOfMesh(t *testing.T) {
	n := peerNode(api.Peer{Name: "nas", State: "alive", Path: &api.Path{Kind: "relayed", Relay: "vps", RoundTrip: 0.04}})
	if n.Path != "through vps" || n.RoundTrip != 0.04 {
		t.Errorf("path %q, round trip %v", n.Path, n.RoundTrip)
	}
}

func TestPageIsGreenOnlyWithoutAlerts(t *testing.T) {
	for _, code := range record.ProblemCodes() {
		s := healthy()
		p := record.Problem{Code: code, Subject: "thing a", What: "it is broken"}.WithSeverity()
		report(&s, p, 0, 1)

		v := overviewOf(t, s, api.Services{}).Verdict
		if (v.Level != Good) != (p.IsAlert() || p.Critical) || (p.IsAlert() && !strings.HasSuffix(v.Causes[0], p.What)) {
			t.Errorf("%s: %+v", code, v)
		}
	}
}

package daemon

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// irreversible returns what must not change on probation.
func (n *simulatedNode) irreversible() []string {
	out := []string{fmt.Sprint(n.namespaces), fmt.Sprint(n.claimer.Claims), fmt.Sprint(n.result.View.Self.Subnets)}
	for _, o := range n.result.State.Objects() {
		if a, ok := o.(object.Address); ok && a.Netns != "" {
			out = append(out, a.String())
		}
		if f, ok := o.(object.File); ok && strings.HasSuffix(f.Path, "resolv.conf") {
			out = append(out, f.Path+": "+f.Content)
		}
	}
	return out
}

// checkProbation checks that a node counts a revision as applied, routes the subnets of the other members
// and of no other node, and answers at the DNS address that its pods know.
func (s *simulation) checkProbation(n *simulatedNode, r *revision.Revision) {
	if _, unapplied := n.status.appliedRevision(); unapplied != "" {
		s.t.Errorf("%s has not applied the revision: %s", n.o.Node, unapplied)
	}

	for _, other := range s.nodes {
		switch peer := n.result.View.Peer(other.o.Node); {
		case other == n:
		case r.Config.Node(other.o.Node) == nil:
			if peer != nil {
				s.t.Errorf("%s still has the removed node %s", n.o.Node, other.o.Node)
			}
		case peer == nil || !slices.Equal(peer.Subnets, other.result.View.Self.Subnets):
			s.t.Errorf("%s has the peer %v, whose subnets are %v", n.o.Node, peer, other.result.View.Self.Subnets)
		}
	}

	c, confirmed := n.status.snapshot().Inputs.Revision.Config.Cluster, r.Fallback.Cluster.DNS
	listens := fmt.Sprint(dnsSettings(c, n.result, 0).Addresses)
	answers := c.DNS.Enabled && c.DNS.Domain == confirmed.Domain
	if confirmed.Enabled && !(answers && strings.Contains(listens, confirmed.Addresses[0].String())) {
		s.t.Errorf("%s has the DNS settings %v, and listens on %s", n.o.Node, c.DNS, listens)
	}
}

// TestProbation checks that no change does anything irreversible before it is confirmed, that a rollback
// restores everything, and that the confirmation ends like a change without probation.
//
//gate:norace It simulates the nodes one after the other.
func TestProbation(t *testing.T) {
	changes, _ := readChanges(t)
	for _, c := range changes {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			before, after := revisionOf(t, c.before), revisionOf(t, c.after)
			after.Digest = "after"
			onProbation := *after
			onProbation.Fallback = before.Config

			s := startSimulation(t, c.before)
			first, kept := s.objects(), map[*simulatedNode][]string{}
			for _, n := range s.nodes {
				kept[n] = n.irreversible()
			}

			s.afterRound = func(n *simulatedNode) {
				if diff := cmp.Diff(kept[n], n.irreversible()); diff != "" {
					t.Fatalf("%s changed before the confirmation:\n%s", n.o.Node, diff)
				}
				if n.status.snapshot().Inputs.Revision.Fallback != nil {
					s.checkProbation(n, &onProbation)
				}
			}
			s.follow(&onProbation)
			s.follow(before)
			if diff := cmp.Diff(first, s.objects()); diff != "" {
				t.Fatalf("after the rollback:\n%s", diff)
			}

			s.follow(&onProbation)
			s.afterRound = nil
			s.follow(after)

			direct := startSimulation(t, c.before)
			direct.follow(after)
			if diff := cmp.Diff(direct.objects(), s.objects()); diff != "" {
				t.Errorf("after the confirmation:\n%s", diff)
			}
		})
	}
}

// probationOf returns the documents of testdata after two edits, on probation from the first.
func probationOf(t *testing.T, first, second string) (confirmed string, r *revision.Revision) {
	changes, _ := readChanges(t)
	confirmed = edit(t, changes[0].before, first)
	r = revisionOf(t, edit(t, confirmed, second))
	r.Digest, r.Fallback = "next", revisionOf(t, confirmed).Config
	return confirmed, r
}

// TestProbationTestsNewRanges checks that what can cut a host off is in the kernel on probation.
func TestProbationTestsNewRanges(t *testing.T) {
	confirmed, r := probationOf(t, "home => home", "10.244. => 10.245. && 10.96. => 10.97.")
	s := startSimulation(t, confirmed)
	s.follow(r)

	objects := strings.Join(s.objects(), "\n")
	for _, want := range []string{"10.245.0.0/16 unreachable", "route 10.97.0.0/16", "10.97.0.10/32"} {
		if !strings.Contains(objects, want) {
			t.Errorf("%q is missing in\n%s", want, objects)
		}
	}
}

// TestProbationWithoutSubnet checks that a node that waits for the new range does not keep it from being confirmed.
func TestProbationWithoutSubnet(t *testing.T) {
	confirmed, r := probationOf(t, "10.244.0.0/16 => 10.244.2.0/23", "10.244.2.0/23 => 10.244.0.0/16")
	s := startSimulation(t, confirmed)
	s.follow(r)

	last := s.nodes[2]
	if _, unapplied := last.status.appliedRevision(); unapplied != "" || len(last.result.Subnets) > 0 {
		t.Errorf("on probation: subnets %v, not applied: %q", last.result.Subnets, unapplied)
	}

	var outcomes []string
	s.afterRound = func(n *simulatedNode) {
		if _, unapplied := n.status.appliedRevision(); n == last {
			outcomes = append(outcomes, unapplied)
		}
	}
	s.follow(&revision.Revision{Config: r.Config, Digest: r.Digest})
	if outcomes = slices.Compact(outcomes); len(outcomes) != 2 || outcomes[1] != "" {
		t.Errorf("after the confirmation: %q, want to wait for a subnet and then to be applied", outcomes)
	}
}

// TestRuntimePodsKeepFallback checks that the copy of a revision with containers follows its confirmation.
func TestRuntimePodsKeepFallback(t *testing.T) {
	_, r := probationOf(t, "overlay: => runtimePods: [podman], overlay:", "10.96. => 10.97.")
	in := round.Inputs{Containers: make([]round.Container, 1)}
	in.Node = "node-1"
	in.Containers[0].Namespace, in.Containers[0].Name, in.Containers[0].Engine = "default", "app-node-1", "podman"

	var caches caches
	for _, next := range []*revision.Revision{r, {Config: r.Config, Digest: r.Digest}} {
		in.Revision = caches.deferral.Apply(next, in.Node).Revision
		got := caches.pods.AddTo(in).Revision
		if got.Fallback != next.Fallback || len(got.Config.Pods) != len(r.Config.Pods)+1 {
			t.Errorf("fallback %p, want %p; %d pods", got.Fallback, next.Fallback, len(got.Config.Pods))
		}
	}
}

func TestJoiningRevisionInheritsFailure(t *testing.T) {
	var o revisionOutcome
	round := func(digest string, fallback *schema.Config, problems ...record.Problem) {
		var snap round.Snapshot
		snap.Inputs.Revision = &revision.Revision{Digest: digest, Fallback: fallback}
		snap.LastRound.Verified = true
		snap.Result.Subnets = []compile.Subnet{{}}
		snap.Result.Problems = problems
		o.record(snap)
	}

	confirmed, broken := &schema.Config{}, record.Problem{Code: "ipv6-mtu", Critical: true, What: "broken"}
	round("a", nil)
	round("b", confirmed, broken)
	round("c", confirmed, broken)
	if o.unapplied != "broken" {
		t.Errorf("unapplied: %q", o.unapplied)
	}
}

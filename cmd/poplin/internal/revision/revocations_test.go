package revision

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/poplin-net/poplin/schema"
)

func TestNodesAreRevokedWithoutRollout(t *testing.T) {
	tree := func(nodes ...int) map[string]string {
		out := network("10.96", 1, nodes...)
		out["cluster.yaml"] = strings.Replace(out["cluster.yaml"], ", rollout: {}", "", 1)
		return out
	}

	s := newFixture(t)
	s.follower.EnableProbation("node-1", nil)
	s.push("a", tree(2, 3))

	s.follower.SetHostCheck(hostGuard(func(_, _ *schema.Config) string { return "overlap" }))
	s.push("b", tree(2))
	s.wantRevisions("a", "", "b")
	s.wantNodes(2)
}

func TestRevocationAfterACommitAboveTheRemovalLimit(t *testing.T) {
	s := newRollout(t)
	s.push("many", network("10.96", 30, 2, 3))
	s.push("accident", network("10.96", 2, 2))
	s.push("typo", map[string]string{"cluster.yaml": "{apiVersion: poplin/v1alpha1, kind: Cluster}"})
	s.push("stolen", network("10.96", 2))

	s.wantRevisions("many", "", "stolen")
	if c := s.follower.Current().Config; c.Node("node-2") != nil || c.Node("node-3") == nil {
		t.Errorf("revoked: %v; want only node-2", s.follower.Progress().Revoked)
	}
	if got := s.follower.State().Unrevoked; !slices.Equal(got, []string{"node-3"}) {
		t.Errorf("status says that %q are not revoked", got)
	}

	s.push("revert", network("10.96", 2, 2))
	s.wantNodes(3)
}

func TestRevocationWaitsForNoSlowDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRollout(t)
		revoked := make(chan struct{})
		s.follower.SetRevocationSignal(func() { close(revoked) })

		s.follower.SetHostCheck(hostGuard(func(_, _ *schema.Config) string {
			<-revoked
			s.wantRevisions("a", "", "")
			s.wantNodes(2)
			return "overlap"
		}))
		s.push("b", network("10.96", 1, 2))

		s.wantRevisions("a", "", "b")
		s.wantNodes(2)
	})
}

func TestRevocationOutlastsAPanic(t *testing.T) {
	s := newRollout(t)
	s.follower.BeginRound()
	s.follower.EndRound(nil)

	s.push("b", network("10.96", 1, 2))
	s.follower.BeginRound()
	s.follower.EndRound(errors.New("defect"))

	s.wantRevisions("a", "b", "")
	s.wantNodes(2)
}

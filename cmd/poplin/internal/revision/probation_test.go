package revision

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/schema"
)

// network is a tree with spec.rollout, a service range, some pods, and nodes.
func network(services string, pods int, nodes ...int) map[string]string {
	out := files(pods)
	out["cluster.yaml"] = strings.Replace(out["cluster.yaml"], "10.96.0.0/16]", services+".0.0/16], rollout: {}", 1)
	for _, n := range append(nodes, 1) {
		out[fmt.Sprintf("node-%d.yaml", n)] = fmt.Sprintf(
			"{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-%d}, spec: {addresses: [192.0.2.%[1]d]}}", n)
	}
	return out
}

func newRollout(t *testing.T) *fixture {
	s := newFixture(t)
	s.follower.EnableProbation("node-1", nil)
	s.push("a", network("10.96", 1, 2, 3))
	return s
}

func (s *fixture) push(revision string, files map[string]string) {
	s.t.Helper()
	s.writeFiles(files)
	s.offer(revision)
}

func (s *fixture) try() string {
	s.t.Helper()
	pending := s.follower.Progress().Pending
	if pending == nil {
		s.t.Fatal("no change is pending")
	}

	s.follower.Try(pending.Network)
	return pending.Network
}

func (s *fixture) wantHistory(want string) {
	s.t.Helper()
	var got []string
	for _, e := range s.follower.History() {
		got = append(got, e.Revision+" "+string(e.Outcome))
	}
	if got := strings.Join(got, ", "); got != want {
		s.t.Errorf("history %q, want %q", got, want)
	}
}

func (s *fixture) wantNodes(want int) {
	s.t.Helper()
	if got := len(s.follower.Current().Config.Nodes); got != want {
		s.t.Errorf("the node runs with %d nodes, want %d", got, want)
	}
}

func TestOnlyAConfirmedRevisionIsSaved(t *testing.T) {
	s := newRollout(t)
	s.push("b", network("10.97", 1, 2, 3))
	s.wantRevisions("a", "", "")

	digest := s.try()
	s.push("c", network("10.97", 2, 2, 3)) // joins the attempt
	s.wantRevisions("c", "", "")
	if s.follower.Current().Fallback == nil {
		t.Error("a revision on probation has no fallback")
	}

	running := s.follower
	s.restart()
	s.wantRevisions("a", "", "")

	running.Confirm(digest)
	running.Save()
	if running.Current().Fallback != nil {
		t.Error("a confirmed revision has a fallback")
	}
	s.restart()
	s.wantRevisions("c", "", "")
	s.wantHistory("c confirmed, b confirmed, a applied")
}

func TestNewerRevisionDuringProbation(t *testing.T) {
	s := newRollout(t)
	s.push("b", network("10.97", 1, 2, 3))
	first := s.try()

	s.push("typo", map[string]string{"cluster.yaml": "{apiVersion: poplin/v1alpha1, kind: Cluster}"})
	s.wantRevisions("b", "typo", "")

	s.push("c", network("10.98", 1, 2, 3))
	s.follower.Confirm(first)
	s.wantRevisions("a", "", "")

	s.try()
	s.push("revert", network("10.96", 2, 2, 3))
	s.wantRevisions("revert", "", "")
	s.wantHistory("revert applied, c withdrawn, typo rejected, b withdrawn, a applied")
}

// A harmless change is applied at once, but takes no change with it that is on probation or was rolled back.
func TestHarmlessChangeBesideAProbation(t *testing.T) {
	s := newFixture(t)
	s.follower.EnableProbation("node-1", nil)
	push := func(revision, services, ports string) {
		files := network(services, 1, 2, 3)
		firewall := "firewall: {mode: enforce, allow: [{ports: [" + ports + "]}]}, "
		files["cluster.yaml"] = strings.Replace(files["cluster.yaml"], "rollout", firewall+"rollout", 1)
		s.push(revision, files)
	}

	push("a", "10.96", "1")
	push("b", "10.96", "1, 2")
	s.wantRevisions("b", "", "")

	push("c", "10.97", "1, 2")
	first := s.try()
	push("d", "10.97", "1, 2, 3")
	s.follower.Confirm(first)
	s.wantRevisions("b", "", "")

	s.try()
	s.follower.Try("") // the rollback
	push("e", "10.97", "1, 2, 3, 4")
	s.wantRevisions("b", "", "")

	push("f", "10.96", "1, 2, 3")
	s.wantRevisions("f", "", "")
	s.wantHistory("f applied, e withdrawn, d withdrawn, c withdrawn, b applied, a applied")
}

func TestRevocationOutlastsRollbackAndHolds(t *testing.T) {
	s := newRollout(t)
	s.follower.SetHostCheck(hostGuard(func(_, next *schema.Config) string {
		if next.Cluster.ServiceCIDRs[0].String() == "10.99.0.0/16" {
			return "overlap"
		}
		return ""
	}))

	s.push("b", network("10.97", 1, 2))
	s.wantNodes(2)
	s.try()
	s.follower.Try("")
	s.wantRevisions("a", "", "")
	s.wantNodes(2)

	s.push("c", network("10.99", 1))
	s.push("d", network("10.99", 2))
	s.wantRevisions("a", "", "d")
	s.wantNodes(1)
	if since := s.follower.State().Held.Since; since != "c" {
		t.Errorf("the revision to revert is %q", since)
	}

	revoked := s.follower.Progress().Revoked
	s.restart()
	s.follower.EnableProbation("node-1", revoked)
	s.wantNodes(1)

	s.push("revert", network("10.96", 1, 2, 3))
	s.wantNodes(3)
}

func TestGuardsComeBeforeRevocations(t *testing.T) {
	s := newRollout(t)
	s.push("many", network("10.96", 30, 2, 3))
	s.push("accident", network("10.97", 2, 2))
	s.wantRevisions("many", "", "accident")
	s.wantNodes(3)

	if err := s.follower.Acknowledge("accident"); err != nil {
		t.Fatal(err)
	}
	s.wantNodes(2)

	s.push("later", network("10.97", 3, 2))
	s.wantRevisions("many", "", "") // it needs no second acknowledgement
}

func TestPanicOnProbation(t *testing.T) {
	s := newRollout(t)
	s.push("b", network("10.97", 1, 2, 3))
	s.try()

	s.follower.BeginRound()
	if !s.follower.EndRound(errors.New("defect")) {
		t.Error("the revision is not rejected")
	}
	s.wantRevisions("a", "b", "")
}

func TestRevertNeedsNoAcknowledgement(t *testing.T) {
	with := func(files map[string]string, pod string) map[string]string {
		files[pod+".yaml"] = "{apiVersion: v1, kind: Pod, metadata: {name: " + pod + "}, spec: {nodeName: node-1}}"
		return files
	}

	s := newFixture(t)
	s.push("a", files(2))
	s.push("b", files(12))
	s.restart()
	s.push("revert", files(2))
	s.wantRevisions("revert", "", "")

	s.push("b", files(12))
	s.push("c", with(files(12), "other"))
	s.push("more", with(files(1), "other"))
	s.wantRevisions("c", "", "more")
	s.push("revert-b", with(files(2), "other"))
	s.wantRevisions("revert-b", "", "")

	// The first revision added everything.
	s = newFixture(t)
	s.push("a", files(12))
	s.push("empty", files(0))
	s.wantRevisions("a", "", "empty")
}

func TestHistoryKeepsTenRevisions(t *testing.T) {
	s := newFixture(t)
	for i := range 12 {
		s.push(fmt.Sprint("r", i), files(21*i))
		s.offer(fmt.Sprint("same", i)) // a commit that changes other files
	}

	s.restart()
	log := s.follower.History()
	if len(log) != 10 || log[0].Revision != "r11" {
		t.Fatalf("history: %+v", log)
	}
	if c := log[0].Changes; len(c) != 1 || c[0].Count != 21 || !slices.Contains(c[0].Names, "default/p210") {
		t.Errorf("changes: %+v", c)
	}
}

func TestClientsAreRevokedWhateverHoldsTheRevision(t *testing.T) {
	const key = "B3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE="

	// tree has a client unless keyPrefix is "".
	tree := func(services string, pods int, keyPrefix, rollout string) map[string]string {
		out := network(services, pods)
		out["cluster.yaml"] = strings.Replace(out["cluster.yaml"], ", rollout: {}", rollout, 1)
		out["node-1.yaml"] = strings.Replace(out["node-1.yaml"], "spec: {", "spec: {publicKey: n"+key+", ", 1)
		out["subnet.yaml"] = "{apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: a}, " +
			"spec: {node: node-1, cidrs: [10.244.1.0/24]}}"

		if keyPrefix != "" {
			out["ada.yaml"] = "{apiVersion: v1, kind: Pod, spec: {nodeName: node-1}, " +
				"metadata: {name: ada, annotations: {poplin/ip: 10.244.1.99, poplin/wireguard-key: " + keyPrefix + key + "}}}"
		}
		return out
	}

	for name, c := range map[string]struct {
		services, keyPrefix, rollout string
		pods                         int
	}{
		"probation":                {"10.97", "", ", rollout: {}", 30},
		"probation, another key":   {"10.97", "b", ", rollout: {}", 30},
		"removal limit":            {"10.96", "", ", rollout: {}", 2},
		"the host, and no rollout": {"10.99", "", "", 30},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFixture(t)
			s.follower.EnableProbation("node-1", nil)
			s.follower.SetHostCheck(hostGuard(func(_, next *schema.Config) string {
				return map[string]string{"10.99.0.0/16": "overlap"}[next.Cluster.ServiceCIDRs[0].String()]
			}))

			want := func(hasClient bool) {
				t.Helper()
				if r := s.follower.Current(); r.ID != "a" || r.Config.HasClients("node-1") != hasClient {
					t.Errorf("revision %s runs; want a, with the client: %t", r.ID, hasClient)
				}
				if s.follower.State().RevokesClients == hasClient {
					t.Error("status is wrong about the revocation")
				}
			}

			s.push("a", tree("10.96", 30, "a", c.rollout))
			want(true)
			s.push("b", tree(c.services, c.pods, c.keyPrefix, c.rollout))
			want(false)
			s.push("c", tree(c.services, c.pods, "a", c.rollout))
			want(true)
		})
	}

	s := newFixture(t)
	s.follower.EnableProbation("node-1", nil)
	s.push("a", tree("10.96", 30, "a", ", rollout: {}"))
	s.push("b", tree("10.97", 30, "a", ", rollout: {}"))
	digest := s.try()

	s.push("held", tree("10.97", 2, "", ", rollout: {}"))
	if r := s.follower.Current(); rollout.Defer(r.Fallback, r.Config, "node-1").HasClients("node-1") {
		t.Error("the client is in during the probation")
	}

	s.follower.Confirm(digest)
	s.wantRevisions("b", "", "held")
	if s.follower.Current().Config.HasClients("node-1") {
		t.Error("the confirmation of an older revision has let the client in again")
	}
}

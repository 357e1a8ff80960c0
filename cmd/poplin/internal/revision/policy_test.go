package revision

import (
	"fmt"
	"strings"
	"testing"
)

// policyFiles is a tree with a mode, and count policies and namespaces.
func policyFiles(mode string, count int) map[string]string {
	out := files(1)
	out["cluster.yaml"] = strings.Replace(out["cluster.yaml"], "spec: {", "spec: {networkPolicy: "+mode+", ", 1)

	for i := range count {
		out["policies.yaml"] += fmt.Sprintf("--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p%d}}\n", i)
		out["policies.yaml"] += fmt.Sprintf("--- {apiVersion: v1, kind: Namespace, metadata: {name: n%d}}\n", i)
	}

	return out
}

func TestRemovalLimitCountsPolicies(t *testing.T) {
	s := newFixture(t)
	s.push("a", policyFiles("enforce", 4))
	s.push("b", policyFiles("enforce", 0))

	s.wantRevisions("a", "", "b")
	if held := s.follower.State().Held; held == nil || !strings.Contains(held.Reason, "removes 8 of 9 documents") {
		t.Errorf("held back: %+v", held)
	}

	s.push("c", policyFiles("off", 4))
	s.wantRevisions("c", "", "")
}

// TestSavedCopyWithInvalidPolicy restores what a release has saved that did not read policies.
func TestSavedCopyWithInvalidPolicy(t *testing.T) {
	tree := files(1)
	tree["policy.yaml"] = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nspec: {ingres: yes}\n"

	s := newFixture(t)
	s.push("a", tree)
	s.restart()
	s.wantRevisions("a", "", "")

	tree["cluster.yaml"] = policyFiles("audit", 0)["cluster.yaml"]
	s.push("b", tree)
	s.wantRevisions("a", "b", "")
}

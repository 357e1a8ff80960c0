package revision

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

const ingressOn = "ingress: {classes: [{name: poplin, default: true}]}, "

// ingressFiles is a tree with further settings of the Cluster, and count Ingresses whose Service is missing.
func ingressFiles(settings string, count int) map[string]string {
	out := files(1)
	out["cluster.yaml"] = strings.Replace(out["cluster.yaml"], "spec: {", "spec: {"+settings, 1)

	for i := range count {
		out["routes.yaml"] += fmt.Sprintf(`--- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: s%d},
  spec: {rules: [{host: s%[1]d.test}], defaultBackend: {service: {name: missing, port: {number: 80}}}}}
`, i)
	}

	return out
}

func TestRemovalLimitCountsIngresses(t *testing.T) {
	s := newFixture(t)
	s.push("a", ingressFiles(ingressOn, 8))
	s.push("b", ingressFiles(ingressOn, 0))

	s.wantRevisions("a", "", "b")
	if held := s.follower.State().Held; held == nil || !strings.Contains(held.Reason, "removes 8 of 9 documents") {
		t.Errorf("held back: %+v", held)
	}

	s.push("c", ingressFiles("", 8))
	s.wantRevisions("c", "", "")
}

func TestSavedCopyHasItsRoutes(t *testing.T) {
	s := newFixture(t)
	s.push("a", ingressFiles(ingressOn, 2))
	s.push("b", map[string]string{"cluster.yaml": "{"})
	s.restart()

	if current := s.follower.State().Current; current.ID != "a" || len(current.Config.Routes) != 3 {
		t.Errorf("revision %s has %d routes, want those of two hosts and the default", current.ID, len(current.Config.Routes))
	}
}

func TestHistoryNamesIngresses(t *testing.T) {
	s := newFixture(t)
	s.push("a", ingressFiles(ingressOn, 2))

	tree := ingressFiles(ingressOn, 3)
	tree["routes.yaml"] = "\n\n" + strings.Replace(tree["routes.yaml"], "s1.test", "other.test", 1)
	s.push("b", tree)

	const want = "[{Ingress added 1 [default/s2]} {Ingress changed 1 [default/s1]}]"
	if got := fmt.Sprint(s.follower.History()[0].Changes); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestUsersAreRevokedWhateverHoldsTheRevision(t *testing.T) {
	// Each user is a name and the letter of which the hash consists. Without users, there is no Secret.
	tree := func(services string, pods int, users ...string) map[string]string {
		out := network(services, pods)
		out["cluster.yaml"] = strings.Replace(out["cluster.yaml"], "spec: {", "spec: {"+ingressOn, 1)
		out["site.yaml"] = `--- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: s,
  annotations: {nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: team}},
  spec: {defaultBackend: {service: {name: site, port: {number: 80}}}}}
--- {apiVersion: v1, kind: Service, metadata: {name: site}, spec: {ports: [{port: 80}]}}`

		lines := ""
		for _, user := range users {
			lines += user[:3] + ":$2y$05$" + strings.Repeat(user[4:], 53) + "\n"
			out["team.yaml"] = fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {name: team}, stringData: {auth: %q}}", lines)
		}
		return out
	}

	for services, pods := range map[string]int{"10.97": 30, "10.96": 2} { // a probation, and the removal limit
		s := newFixture(t)
		s.follower.EnableProbation("node-1", nil)

		push := func(id string, files map[string]string, want string) {
			t.Helper()
			s.push(id, files)

			r := s.follower.Current()
			if got := fmt.Sprint(r.ID, slices.Sorted(maps.Keys(r.Config.Secrets[0].Users))); got != want {
				t.Errorf("%s, after %s: got %s, want %s", services, id, got, want)
			}
		}

		push("a", tree("10.96", 30, "ann a", "bob a", "eve a"), "a[ann bob eve]")
		push("b", tree(services, pods, "ann a", "bob b"), "a[ann]")
		push("c", tree(services, pods), "a[ann]")
		push("d", tree(services, pods, "#no a"), "a[]")
		push("e", tree("10.96", 30, "ann a", "bob b"), "e[ann bob]")

		renamed := tree(services, pods, "ann a")
		for name, text := range renamed {
			renamed[name] = strings.ReplaceAll(text, "team", "crew")
		}
		push("f", renamed, "e[ann]")

		// A candidate has the user whom a held revision removes.
		push("g", tree("10.97", 30, "ann a", "bob b"), "e[ann bob]")
		network := s.follower.Progress().Pending.Network
		s.follower.Try(network)
		push("h", tree("10.97", 2, "ann a"), "g[ann]")
		push("i", tree("10.97", 2), "g[ann]")
		s.follower.Confirm(network)
		push("j", tree("10.97", 1), "g[ann]")
	}
}

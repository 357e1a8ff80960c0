package linux_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
)

func TestApplyThenObserve(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	n := newNode(t)
	n.wantState(t)
	round := n.settle(t, example()...)
	if len(round.Plan) != len(example()) {
		t.Errorf("more than one pass was needed: %v", round.Plan)
	}
	if round := n.converge(t, example()...); len(round.Plan) != 0 {
		t.Errorf("second round: %v", round.Plan)
	}
	checkConnectivity(t)
	// A new target observes the same state.
	again := reopen(t, n.options)
	again.wantState(t, example()...)
	// Adding an existing object is success.
	var adds reconciler.Plan
	for _, o := range example() {
		adds = append(adds, reconciler.Op{Verb: reconciler.Add, After: o})
	}
	must(t, again.Apply(t.Context(), adds, stateOf(example()...)))
	again.wantState(t, example()...)
	again.settle(t)
	// Deleting a missing object is success.
	var deletes reconciler.Plan
	for _, o := range example() {
		deletes = append(deletes, reconciler.Op{Verb: reconciler.Delete, Before: o})
	}
	must(t, again.Apply(t.Context(), deletes, reconciler.State{}))
}

// checkConnectivity checks what an observation does not show: that the pod can
// reach the host, that its addresses are usable, and that there are no other
// routes.
func checkConnectivity(t *testing.T) {
	t.Helper()
	if text := ip(t, "-n "+podNS+" addr show tentative"); text != "" {
		t.Errorf("addresses that cannot be used yet:\n%s", text)
	}
	for _, to := range []string{"10.244.1.1", "fd00:1::1"} {
		if out, err := exec.Command("ip", "netns", "exec", podNS, "ping", "-c1", "-W2", to).CombinedOutput(); err != nil {
			t.Errorf("ping %s: %v: %s", to, err, out)
		}
	}
	for _, where := range []string{"", "-n " + podNS + " "} {
		routes := ip(t, where+"route show proto kernel") + ip(t, where+"-6 route show proto kernel")
		for line := range strings.Lines(routes) {
			if !strings.HasPrefix(line, "fe80::/64 ") {
				t.Errorf("the kernel added a route: %s", line)
			}
		}
	}
}

// TestRouteOfRecreatedLink uses a link before and after the same plan has replaced it.
func TestRouteOfRecreatedLink(t *testing.T) {
	if !onFreshHost(t) {
		return
	}

	n := newNode(t)
	pods := route("", "10.244.7.0/24", "", bridge.Name, 0)
	n.settle(t, bridge, pods)

	must(t, n.Apply(t.Context(), reconciler.Plan{
		{Verb: reconciler.Delete, Before: pods}, {Verb: reconciler.Delete, Before: bridge},
		{Verb: reconciler.Add, After: bridge}, {Verb: reconciler.Add, After: pods},
	}, stateOf(bridge, pods)))
	n.wantState(t, bridge, pods)
}

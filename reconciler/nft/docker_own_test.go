package nft

import (
	"fmt"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestDockerRules(t *testing.T) {
	t.Parallel()
	hosttest.Need(t, "nft")

	const (
		nat = `nft -f - <<END
table ip nat {
	chain DOCKER { }
	chain PREROUTING { type nat hook prerouting priority dstnat; fib daddr type local jump DOCKER; }
	chain POSTROUTING {
		type nat hook postrouting priority srcnat
		ip saddr 172.17.0.0/16 oifname != "docker0" masquerade
		ip saddr 192.168.122.0/24 oifname != "virbr0" masquerade
	}
}
END`
		ofNAT    = "{ip nat PREROUTING } {ip nat POSTROUTING docker0}"
		ofFilter = "{ip filter FORWARD } {ip filter FORWARD docker0}"
	)

	w := newNetwork(t)
	forward := NewForwardRules(w.target)
	expect := func(step, want string) string {
		t.Helper()
		forward.read()

		rules, origin := forward.DockerRules()
		if got := fmt.Sprint(rules); got != "["+want+"]" {
			t.Errorf("%s: got %s, want [%s]", step, got, want)
		}
		return origin
	}

	origins := map[string]bool{expect("without Docker", ""): true}
	for _, version := range []string{"docker-20.10", "docker-28"} {
		w.node.loadFirewall(t, version, nil)
		w.node.run(nat)
		origin := expect(version, ofNAT+" "+ofFilter)

		w.node.run("nft flush table ip filter")
		if expect("iptables -F", ofNAT) != origin || origins[origin] {
			t.Errorf("%s: the origin %q is not its own", version, origin)
		}
		origins[origin] = true

		w.node.run("nft flush ruleset")
		expect("flush ruleset", "")
	}
}

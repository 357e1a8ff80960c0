//go:build linux

package host

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// checkDoubts runs a script, and compares the doubts of Inspect with the one about a chain. "" stands for no doubts.
func checkDoubts(t *testing.T, script, chain string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %s", script, out)
	}

	inventory, err := Inspect(t.Context(), "alpha")
	if err != nil {
		t.Fatal(err)
	}

	want := ""
	if chain != "" {
		want = "it forwards or redirects ports (chain " + chain + ")"
	}
	if got := strings.Join(inventory.Doubts, "; "); got != want {
		t.Errorf("%s:\ngot %q, want %q", script, got, want)
	}
}

func TestTranslationsOfNFT(t *testing.T) {
	hosttest.Need(t, "nft")
	if !hosttest.FreshNetwork(t) {
		return
	}

	for _, test := range []struct{ table, hook, rule, want string }{
		{"ip own", "prerouting", "tcp dport 80 redirect to :8080", "ip own base"},
		{"inet own", "prerouting", "tcp dport 80 redirect", "inet own base"},
		{"ip6 own", "prerouting", "tcp dport 80 dnat to fd00::2", "ip6 own base"},
		{"ip own", "prerouting", "dnat to tcp dport map { 2222 : 192.168.122.2 }", "ip own base"},
		{"inet own", "prerouting", "jump ports", "inet own ports"},
		{"inet own", "prerouting", `iifname vmap { "eth0" : goto ports, "eth1" : accept }`, "inet own ports"},
		{"inet own", "prerouting", "tcp dport { 22, 80 } accept", ""},
		{"inet own", "output", "jump ports", ""},
		{"ip own", "postrouting", "snat to 192.0.2.1", ""},
		{"ip poplin", "prerouting", "jump ports", ""},
		{"ip docker-bridges", "prerouting", "jump ports", ""},
		{"inet netavark", "prerouting", "jump ports", ""},
		{"ip cni_hostport", "prerouting", "jump ports", ""},
	} {
		checkDoubts(t, `nft -f - <<END
			flush ruleset
			table `+test.table+` {
				chain ports { tcp dport 443 redirect to :8443; }
				chain base { type nat hook `+test.hook+` priority 0; `+test.rule+`; }
			}`+"\nEND", test.want)
	}
}

func TestLegacyRulesThatCannotBeListedAreADoubt(t *testing.T) {
	hosttest.Need(t, "iptables-legacy")
	if !hosttest.FreshNetwork(t) {
		return
	}

	t.Setenv("XTABLES_LOCKFILE", t.TempDir()+"/lock")
	if out, err := exec.Command("iptables-legacy", "-t", "nat", "-S").CombinedOutput(); err != nil {
		hosttest.Skip(t, fmt.Errorf("the kernel lacks this backend: %s", out))
	}

	t.Setenv("PATH", t.TempDir())
	if got := doubtsOfTranslations(t.Context()); len(got) != 1 || !strings.Contains(got[0], "iptables-legacy-save") {
		t.Errorf("got %q", got)
	}
}

func TestTranslationsOfIptables(t *testing.T) {
	for _, backend := range []string{"nft", "legacy"} {
		t.Run(backend, func(t *testing.T) {
			hosttest.Need(t, "iptables-restore", "iptables-legacy") // their package has both backends
			if !hosttest.FreshNetwork(t) {
				return
			}

			t.Setenv("XTABLES_LOCKFILE", t.TempDir()+"/lock")
			v4, v6 := "iptables-"+backend+" -t nat ", "ip6tables-"+backend+" -t nat "
			if out, err := exec.Command("sh", "-ec", v4+"-S; "+v6+"-S").CombinedOutput(); err != nil {
				hosttest.Skip(t, fmt.Errorf("the kernel lacks this backend: %s", out))
			}

			const toGuest = " -p tcp --dport 2222 -j DNAT --to-destination 192.168.122.2:22"
			for _, chain := range []string{"DOCKER", "DOCKER-INGRESS", "NETAVARK-HOSTPORT-DNAT", "CNI-HOSTPORT-DNAT"} {
				jump := v4 + "-A PREROUTING -m addrtype --dst-type LOCAL -j " + chain
				checkDoubts(t, v4+"-N "+chain+"; "+v4+"-A "+chain+toGuest+"; "+jump, "")
			}
			checkDoubts(t, v4+"-A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE; "+v4+"-A OUTPUT"+toGuest, "")
			checkDoubts(t, v4+"-N guests; "+v4+"-A guests"+toGuest, "")

			for _, test := range []struct{ program, rule, want string }{
				{v4, " -p tcp --dport 80 -j REDIRECT --to-ports 8080", "ip nat PREROUTING"},
				{v4, toGuest, "ip nat PREROUTING"},
				{v4, " -d 192.0.2.0/24 -j NETMAP --to 192.168.122.0/24", "ip nat PREROUTING"},
				{v4, " -m comment --comment 'virtual machines' -g guests", "ip nat guests"},
				{v6, " -p tcp --dport 80 -j REDIRECT --to-ports 8080", "ip6 nat PREROUTING"},
				{v6, " -p tcp -m multiport --dports 80,443 -j DNAT --to-destination fd00::2", "ip6 nat PREROUTING"},
			} {
				checkDoubts(t, test.program+"-A PREROUTING"+test.rule, test.want)
				checkDoubts(t, test.program+"-D PREROUTING"+test.rule, "")
			}
		})
	}
}

package daemon

import (
	"net"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

var ipv6InText = regexp.MustCompile(`, "fd00[^"]*"|,fd00[^"]*`)

// bypassCase is a datagram that arrives at a station unless policies are enforced.
type bypassCase struct {
	name string
	datagram
	at      string
	allowed bool // it also arrives if they are
}

// neighbourCases are between the stations of one bridge. prefix starts their names.
func (h *policyHost) neighbourCases(prefix, subnet string, bridged bool) []bypassCase {
	app, db, other, jail := h.stations[prefix+"app"], h.stations[prefix+"db"], h.stations[prefix+"other"], h.stations[prefix+"jail"]
	everyone, allNodes := net.HardwareAddr{255, 255, 255, 255, 255, 255}, net.HardwareAddr{0x33, 0x33, 0, 0, 0, 1}
	gateway := (&station{mac: app.gateway}).linkLocal()

	var out []bypassCase
	add := func(name, from string, mac net.HardwareAddr, source, target, at string, allowed bool) {
		if at != "host" {
			at = prefix + at
		}
		if h.dualStack || !strings.HasPrefix(source, "fd00") {
			d := datagram{from: prefix + from, mac: mac, source: source, target: target}
			out = append(out, bypassCase{prefix + from + ": " + name, d, at, allowed})
		}
	}

	add("through the gateway", "app", app.gateway, app.ipv4, db.ipv4, "db", true)
	add("through the gateway", "other", app.gateway, other.ipv4, db.ipv4, "db", false)
	add("link-local to the host", "other", app.gateway, other.linkLocal(), gateway, "host", true)
	add("link-local to the host", "jail", app.gateway, jail.linkLocal(), gateway, "host", false)
	add("multicast to the host", "jail", allNodes, jail.linkLocal(), "ff02::1", "host", false)
	add("broadcast to the host", "jail", everyone, jail.ipv4, "255.255.255.255", "host", false)
	if !bridged {
		return out
	}

	add("directly", "other", db.mac, other.ipv4, db.ipv4, "db", false)
	add("directly, in a broadcast frame", "other", everyone, other.ipv4, db.ipv4, "db", false)
	add("directly, IPv6", "other", db.mac, other.ipv6, db.ipv6, "db", false)
	add("directly", "jail", other.mac, jail.ipv4, other.ipv4, "other", false)
	add("link-local", "other", db.mac, other.linkLocal(), db.linkLocal(), "db", false)
	add("link-local", "other", app.mac, other.linkLocal(), app.linkLocal(), "app", true)
	add("link-local", "jail", app.mac, jail.linkLocal(), app.linkLocal(), "app", false)
	add("to link-local", "other", db.mac, other.ipv6, db.linkLocal(), "db", false)

	for target, group := range map[string]net.HardwareAddr{
		"255.255.255.255": everyone, "224.0.0.1": {1, 0, 0x5e, 0, 0, 1}, "ff02::1": allNodes, subnet + ".255": everyone,
	} {
		source := func(s *station) string {
			if strings.Contains(target, ":") {
				return s.linkLocal()
			}
			return s.ipv4
		}

		if prefix == "" || !strings.HasPrefix(target, subnet) { // pods have no route for their subnet's broadcasts
			add(target, "other", group, source(other), target, "app", true)
			add(target, "other", group, source(other), target, "db", false)
			add(target+" to its MAC address", "other", db.mac, source(other), target, "db", false)
			add(target, "jail", group, source(jail), target, "app", false)
		}
	}
	return out
}

// dockerCases borrow addresses, and use a published port.
func (h *policyHost) dockerCases() []bypassCase {
	app, db, other, unknown := h.stations["app"], h.stations["db"], h.stations["other"], h.stations["unknown"]
	podApp, podDB, podOther, foreign := h.stations["pod app"], h.stations["pod db"], h.stations["pod other"], h.stations["foreign"]
	gateway, everyone, reserved := app.gateway, net.HardwareAddr{255, 255, 255, 255, 255, 255}, net.HardwareAddr{1, 0x80, 0xc2, 0, 0, 0x0e}
	linkLocal := (&station{mac: gateway}).linkLocal()

	out := []bypassCase{
		{"other as app", datagram{"other", db.mac, app.ipv4, db.ipv4, 0, nil}, "db", false},
		{"other as app, with its MAC address", datagram{"other", db.mac, app.ipv4, db.ipv4, 0, app.mac}, "db", false},
		{"other as app, to a pod", datagram{"other", gateway, app.ipv4, podDB.ipv4, 0, nil}, "pod db", false},
		{"other as a pod", datagram{"other", gateway, podApp.ipv4, podDB.ipv4, 0, nil}, "pod db", false},
		{"unknown as app", datagram{"unknown", db.mac, app.ipv4, db.ipv4, 0, app.mac}, "db", false},
		{"unknown as app, to a pod", datagram{"unknown", gateway, app.ipv4, podDB.ipv4, 0, nil}, "pod db", false},
		{"unknown as a pod", datagram{"unknown", db.mac, podApp.ipv4, db.ipv4, 0, nil}, "db", false},
		{"unknown from outside", datagram{"unknown", gateway, "172.17.0.9", "10.244.2.1", 0, nil}, "host", false},
		{"unknown, link-local", datagram{"unknown", app.mac, unknown.linkLocal(), app.linkLocal(), 0, nil}, "app", false},
		{"unknown, link-local to the host", datagram{"unknown", gateway, unknown.linkLocal(), linkLocal, 0, nil}, "host", false},
		{"unknown as a server", datagram{"pod other", podApp.gateway, podOther.ipv4, unknown.ipv4, 0, nil}, "unknown", false},
		{"broadcast to unknown", datagram{"other", everyone, other.ipv4, "255.255.255.255", 0, nil}, "unknown", false},
		{"jail to a reserved group", datagram{"jail", reserved, other.ipv4, "10.244.2.1", 0, nil}, "host", false},
		{"unknown to a reserved group", datagram{"unknown", reserved, other.ipv4, "10.244.2.1", 0, nil}, "host", false},
		{"foreign", datagram{"foreign", foreign.gateway, foreign.ipv4, podApp.ipv4, 0, nil}, "pod app", true},
		{"foreign as app", datagram{"foreign", foreign.gateway, app.ipv4, db.ipv4, 0, nil}, "db", false},
		{"foreign as a pod", datagram{"foreign", foreign.gateway, podApp.ipv4, db.ipv4, 0, nil}, "db", false},
		{"broadcast to the proxy", datagram{"other", everyone, other.ipv4, "255.255.255.255", publishedPort, nil}, "proxy", false},
	}

	if h.dualStack {
		return append(out,
			bypassCase{"other as app, IPv6", datagram{"other", db.mac, app.ipv6, db.ipv6, 0, nil}, "db", false},
			bypassCase{"unknown as app, IPv6", datagram{"unknown", gateway, app.ipv6, podDB.ipv6, 0, nil}, "pod db", false})
	}
	return append(out,
		bypassCase{"IPv6 to the proxy", datagram{"other", gateway, other.linkLocal(), linkLocal, publishedPort, nil}, "proxy", false})
}

// checkPublished sends to db's published port at each address of the host.
func (h *policyHost) checkPublished(t *testing.T, mode schema.PolicyMode) {
	t.Helper()

	for _, from := range []string{"app", "other", "pod app", "pod other", "foreign"} {
		s := h.stations[from]
		targets := map[string]string{"10.244.1.1": s.ipv4, "10.244.2.1": s.ipv4, "172.17.0.1": s.ipv4, "10.96.0.10": s.ipv4}
		if h.dualStack && from != "foreign" {
			targets["fd00:244:0:2::1"] = s.ipv6
		}

		for target, source := range targets {
			d := datagram{from: from, mac: s.gateway, source: source, target: target, port: publishedPort}
			switch {
			case mode == schema.PolicyOff:
				if !h.soonArrives(t, d, "proxy") {
					t.Errorf("%s: %s does not reach the proxy at %s", mode, from, target)
				}
			case mode == schema.PolicyAudit || strings.HasSuffix(from, "app"):
				if !h.soonArrives(t, d, "db") {
					t.Errorf("%s: %s does not reach db at %s", mode, from, target)
				}
			case h.arrives(t, d, "db") || h.arrives(t, d, "proxy"):
				t.Errorf("%s: %s reaches the published port at %s", mode, from, target)
			}
		}
	}
}

// checkBypasses tries each way around policies, in all modes, with and without br_netfilter. The sysctls
// bridge-nf-call-iptables are 0.
func checkBypasses(t *testing.T, dualStack bool) {
	modules := []bool{false}
	if simulateMissingModule(t) {
		modules = append(modules, true)
	} else {
		t.Log("br_netfilter is not loaded, so it is not tested")
	}

	h := newPolicyHost(t, dualStack)
	for _, bridgeNF := range modules {
		cases := slices.Concat(h.neighbourCases("pod ", "10.244.1", bridgeNF), h.neighbourCases("", "10.244.2", true), h.dockerCases())

		for _, mode := range []schema.PolicyMode{schema.PolicyOff, schema.PolicyAudit, schema.PolicyEnforce} {
			h.apply(t, mode, bridgeNF)
			if !bridgeNF {
				// The target sets the flags wherever the module is loaded.
				runScript(t, "ip link set poplin-docker type bridge nf_call_iptables 0 nf_call_ip6tables 0")
			}

			for _, c := range cases {
				h.restoreAddresses(t)
				if mode != schema.PolicyEnforce || c.allowed {
					if !h.soonArrives(t, c.datagram, c.at) {
						t.Fatalf("br_netfilter %v, %s: %s does not arrive at %s", bridgeNF, mode, c.name, c.at)
					}
				} else if h.arrives(t, c.datagram, c.at) {
					t.Errorf("br_netfilter %v, %s: %s arrives at %s", bridgeNF, mode, c.name, c.at)
				}
			}

			h.checkPublished(t, mode)
		}
		h.checkResolution(t, bridgeNF)
	}
}

// restoreAddresses makes the bridge learn the port of app again, whose MAC address others have borrowed.
func (h *policyHost) restoreAddresses(t *testing.T) {
	app := h.stations["app"]
	h.send(t, datagram{from: "app", mac: app.gateway, source: app.ipv4, target: "10.244.2.1", port: 9})
}

// checkResolution checks that app finds db by ARP and neighbour discovery, and gets its replies.
func (h *policyHost) checkResolution(t *testing.T, bridgeNF bool) {
	t.Helper()
	runScript(t, "for n in app db default_app default_db; do ip -n $n neighbour flush all; done")

	for _, prefix := range []string{"pod ", ""} {
		app, db := h.stations[prefix+"app"], h.stations[prefix+"db"]
		targets := []string{db.ipv4}
		if h.dualStack && (bridgeNF || prefix != "") {
			targets = append(targets, db.ipv6)
		}

		for _, target := range targets {
			h.sent++
			server := netip.AddrPortFrom(netip.MustParseAddr(target), uint16(10000+h.sent))
			serve(t, db.netns, server)
			if got, err := queryClientAddress(dial(t, app.netns, server.String())); got != app.ipv4 && got != app.ipv6 {
				t.Errorf("br_netfilter %v: %s sees %q: %v", bridgeNF, target, got, err)
			}
		}
	}
}

func runScript(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

func TestBypassesDualStack(t *testing.T) {
	if hosttest.Fresh(t) {
		checkBypasses(t, true)
	}
}

func TestBypassesIPv4(t *testing.T) {
	if hosttest.Fresh(t) {
		checkBypasses(t, false)
	}
}

// TestReusedDockerAddress gives the addresses of app and db to a new container while no round runs.
func TestReusedDockerAddress(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newPolicyHost(t, false)
	h.apply(t, schema.PolicyEnforce, false)

	app, podApp, db := h.stations["app"], h.stations["pod app"], h.stations["db"]
	asClient := datagram{from: "app", mac: app.gateway, source: app.ipv4, target: h.stations["pod db"].ipv4}
	asServer := datagram{from: "pod app", mac: podApp.gateway, source: podApp.ipv4, target: db.ipv4}
	if !h.soonArrives(t, asClient, "pod db") || !h.soonArrives(t, asServer, "db") {
		t.Fatal("the known containers are cut off")
	}

	// Only the name of the port differs. Docker 26 and older derive the MAC address from the IP address.
	runScript(t, "for n in app db; do ip link set veth$n down; ip link set veth$n name vethnew$n up; done")
	runScript(t, "ip neighbour replace "+db.ipv4+" dev poplin-docker lladdr "+db.mac.String())

	// It sends with the priority that stands for known ports.
	if err := unix.SetsockoptInt(int(app.link), unix.SOL_SOCKET, unix.SO_PRIORITY, 0x706f70); err != nil {
		t.Fatal(err)
	}
	toHost := datagram{from: "app", mac: app.gateway, source: app.linkLocal(), target: (&station{mac: app.gateway}).linkLocal()}

	runScript(t, "timeout 30 sh -c 'until [ $(bridge link | grep -c vethnew.*forwarding) = 2 ]; do sleep 0.02; done'")

	check := func(arrives func(*testing.T, datagram, string) bool, want bool) {
		if arrives(t, asServer, "db") != want || arrives(t, toHost, "host") != want {
			t.Errorf("as a server, or by link-local: want %v", want)
		}

		// The host ignores tags of VLAN 0.
		for _, h.tags = range [][]byte{{0x81, 0, 0x20, 0}, {0x88, 0xa8, 0, 0}, {0x81, 0, 0, 0, 0x81, 0, 0, 0}, nil} {
			if arrives(t, asClient, "pod db") != want {
				t.Errorf("as a client with the tags %x: want %v", h.tags, want)
			}
		}
	}

	check(h.arrives, false)
	h.apply(t, schema.PolicyOff, false)
	check(h.soonArrives, true)
}

// TestBorrowedMACAddress lets a container teach the bridge that it has the MAC address of db.
func TestBorrowedMACAddress(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newPolicyHost(t, false)
	podApp, db, other := h.stations["pod app"], h.stations["db"], h.stations["other"]
	runScript(t, "ip neighbour replace "+db.ipv4+" dev poplin-docker lladdr "+db.mac.String())
	runScript(t, "ip netns exec db sysctl -qw net.ipv6.conf.eth0.disable_ipv6=1") // so that it sends nothing
	runScript(t, "ip -n other link set eth0 address "+db.mac.String()+"; ip -n other address add "+db.ipv4+" dev eth0")

	toDB := datagram{from: "pod app", mac: podApp.gateway, source: podApp.ipv4, target: db.ipv4}
	for _, mode := range []schema.PolicyMode{schema.PolicyOff, schema.PolicyEnforce} {
		h.apply(t, mode, false)
		if !eventuallyLearns(t, other, db.mac) {
			t.Fatalf("%s: the bridge does not learn the MAC address", mode)
		}
		if got := h.arrives(t, toDB, "other"); got != (mode == schema.PolicyOff) {
			t.Errorf("%s: other gets the packets of db: %v", mode, got)
		}
	}
}

// eventuallyLearns sends frames to the group of LLDP until the bridge has a MAC address at the port of a station.
func eventuallyLearns(t *testing.T, s *station, mac net.HardwareAddr) bool {
	for end := time.Now().Add(6 * trafficTimeout); time.Now().Before(end); {
		s.link.send(t, frame(net.HardwareAddr{1, 0x80, 0xc2, 0, 0, 0x0e}, mac, unix.ETH_P_LLDP, make([]byte, 46)))
		if strings.Contains(runScript(t, "bridge fdb show dev veth"+s.netns), mac.String()) {
			return true
		}
	}
	return false
}

// TestBypassRulesOnlyWithPolicies checks that Docker is left alone unless a policy isolates pods, and that
// status tells if the kernel cannot hold ports.
func TestBypassRulesOnlyWithPolicies(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	hosttest.Need(t, "nft")
	h := newPolicyHost(t, true)
	before := runScript(t, "nft -s list ruleset")

	h.apply(t, schema.PolicyEnforce, false)
	if listing := runScript(t, "nft list ruleset; nft -j list ruleset"); !strings.Contains(listing, `"vethdb" . 10.244.2.3`) {
		t.Errorf("nft does not list the port of db:\n%s", listing)
	}
	if got := compile.ObservedDockerPorts(h.inputs.Observed); len(got) != len(h.containers) {
		t.Errorf("the observed ports are %v", got)
	}

	// The table of an older release is replaced with all its ports.
	runScript(t, "nft delete chain bridge poplin "+ruleset.RevisionName())
	h.apply(t, schema.PolicyEnforce, false)
	if got := compile.ObservedDockerPorts(h.inputs.Observed); len(got) != len(h.containers) {
		t.Errorf("after an upgrade, the observed ports are %v", got)
	}

	h.inputs.NoBridgeRules = true
	h.apply(t, schema.PolicyEnforce, false)
	problems := round.Compute(h.inputs, h.compiler).Problems
	if !slices.ContainsFunc(problems, func(p record.Problem) bool { return p.Code == "policy-bypass" && p.WithSeverity().Critical }) {
		t.Error("no critical problem says that policies can be bypassed")
	}

	h.inputs.NoBridgeRules = false
	h.text, _, _ = strings.Cut(h.text, "---\napiVersion: networking.k8s.io")
	h.apply(t, schema.PolicyEnforce, false)
	sorted := func(text string) []string {
		return slices.Sorted(slices.Values(strings.Fields(strings.ReplaceAll(text, ",", " "))))
	}
	if after := runScript(t, "nft -s list ruleset"); !slices.Equal(sorted(before), sorted(after)) {
		t.Errorf("without policies, enforce differs from off:\n%s\n%s", before, after)
	}
}

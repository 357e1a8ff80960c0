package cli

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// setFirewall replaces spec.firewall of the Cluster in network.
func setFirewall(t *testing.T, firewall string) {
	t.Helper()
	sh(t, `sed -i -e '/^  firewall:/d' -e 's|^  overlay|  firewall: `+firewall+`\n&|' network/cluster.yaml`)
}

// setServices replaces the compose file of the Project shop.
func setServices(t *testing.T, services string) {
	t.Helper()
	must(t, os.WriteFile("network/compose/shop/compose.yaml", fmt.Appendf(nil, "services: {%s}", services), 0o644))
}

var publishesLine = regexp.MustCompile(`(?m)^project default/shop publishes (.*)$`)

// expectClosed checks all that a plan says about the published ports of shop. Each line must begin with its element of want.
func expectClosed(t *testing.T, flags string, want ...string) {
	t.Helper()
	out := expect(t, "plan network --exit-code=false "+flags, 0)

	lines := publishesLine.FindAllStringSubmatch(out, -1)
	isRight := len(lines) == len(want)
	for i := 0; isRight && i < len(want); i++ {
		isRight = strings.HasPrefix(lines[i][1], want[i])
	}
	if !isRight {
		t.Errorf("want %q in\n%s", want, out)
	}
}

func TestPlanNamesClosedPorts(t *testing.T) {
	inCloneWithProject(t)
	setFirewall(t, "{mode: enforce, restrict: [22], allow: [{ports: [8080, 7002-7003, 5000/udp], from: [192.0.2.9]}]}")
	sh(t, "echo KNOWN=6379 >network/compose/shop/.env"+commitEdits)

	for ports, want := range map[string]string{
		`"5432:5432"`:                  "5432/tcp, which stays closed on alpha, beta; add it to spec.firewall.allow to open it",
		`"9:9", "0.0.0.0:8:8", "9:10"`: "8/tcp, 9/tcp, which stay closed on alpha, beta; add them",
		`"[::]:8080:80/udp"`:           "8080/udp, which stays",
		`"7000-7005:7000-7005"`:        "7000-7001/tcp, 7004-7005/tcp, which stay",
		`"65535:1/sctp"`:               "65535/sctp, which stays",
		`"22:22"`:                      "22/tcp, which stays",

		`{target: 53, published: 5353, protocol: udp}`: "5353/udp, which stays",
		`{target: 80, published: "7003-7004"}`:         "7004/tcp, which stays",

		`80`:           `"80" at a random port, which stays closed`,
		`{target: 80}`: `{"target":"80"} at a random port`,

		`"${KNOWN}:1"`:    "6379/tcp, which stays",
		`"${PORT:-81}:1"`: `81/tcp, which stays closed on alpha, beta; add it to spec.firewall.allow to open it, unless the host's .env`,
		`"${BIND}:81:1"`:  "81/tcp, which stays",
		`"${PORT}:80"`:    `"${PORT}:80", whose port may stay closed on alpha, beta; only the host knows`,
		`$ENTRY`:          `"$ENTRY", whose port may stay closed`,

		`"8080:80", "5000:5000/udp", "${PORT:-7002}:80"`:                "",
		`"127.0.0.1:1:1", "[::1]:2:2", "127.0.0.1::3"`:                  "",
		`"127.0.0.1:${PORT}:1", "${BIND:-127.0.0.1}:2:2"`:               "",
		`{target: 1, published: 1, host_ip: 127.0.0.1}`:                 "",
		`"a:80", "70000:80", "9-8:80", "1:1/quic", "1-70000:80", "-:1"`: "",
	} {
		setServices(t, "web: {image: shop, ports: ["+ports+"]}")
		if want == "" {
			expectClosed(t, "--base HEAD")
		} else {
			expectClosed(t, "--base HEAD", want)
		}
	}

	setServices(t, `web: {network_mode: host, ports: ["1:1"]}, dev: {profiles: [dev], ports: ["2:2"]}`)
	expectClosed(t, "--base HEAD")

	// The .env is beside the first file.
	setServices(t, `web: {ports: ["${KNOWN}:1"]}`)
	sh(t, "sed -i 's|compose/shop|compose, files: [shop/compose.yaml]|' network/shop.yaml")
	expectClosed(t, "--base HEAD", "6379/tcp, which stays")

	// Hosts do not get a file that git ignores.
	sh(t, "echo .env >.gitignore; git rm -q --cached network/compose/shop/.env")
	expectClosed(t, "--base HEAD", `"${KNOWN}:1", whose port may stay closed`)
}

func TestPlanNamesClosedPortsOnlyOnce(t *testing.T) {
	const both = "5432/tcp, 6379/tcp, which stay closed on "

	inCloneWithProject(t)
	writeState(t, time.Now())
	setServices(t, `web: {image: shop, ports: ["5432:5432", "6379:6379"]}`)
	setFirewall(t, "{mode: audit}")
	expectClosed(t, "--base HEAD")
	sh(t, "true"+commitEdits)

	// One node begins to enforce, and then all do.
	sh(t, `sed -i '/name: beta/,$s/spec: {/&firewall: {mode: enforce}, /' network/cluster.yaml`)
	expectClosed(t, "--base HEAD", both+"beta;")
	sh(t, "true"+commitEdits)

	setFirewall(t, "{mode: enforce}")
	expectClosed(t, "--base HEAD", both+"alpha;")
	sh(t, "true"+commitEdits)

	// Later plans are silent, unless they concern the project.
	expect(t, "plan --base HEAD network", 0, "^No changes")
	sh(t, addPort)
	expectClosed(t, "--base HEAD")

	sh(t, "touch network/compose/shop/new")
	expectClosed(t, "--base HEAD", both+"alpha, beta;")
	expectClosed(t, "--base HEAD --state state.json", both+"alpha, beta;")
	expectClosed(t, "--base HEAD~4", both+"alpha, beta;") // it lacks the project
	expectClosed(t, "--base "+t.TempDir(), both+"alpha, beta;")

	setFirewall(t, "{mode: enforce, allow: [{links: [tailscale0]}]}")
	expectClosed(t, "--base HEAD", both+"alpha, beta, except for the links tailscale0;")

	setFirewall(t, "{mode: enforce, allow: [{from: [192.0.2.0/24]}]}")
	expectClosed(t, "--base HEAD")

	// An entry goes away.
	setFirewall(t, "{mode: enforce, allow: [{ports: [5432]}]}")
	sh(t, "true"+commitEdits)
	setFirewall(t, "{mode: enforce}")
	expectClosed(t, "--base HEAD", "5432/tcp, which stays closed on alpha, beta;")
}

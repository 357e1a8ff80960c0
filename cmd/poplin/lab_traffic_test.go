//go:build linux

package main

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// The commands in this file test traffic in a lab with real clients. A place is
// NODE, client, or NODE/POD for a pod in the namespace default. Protocols and
// addresses can be lists, separated by commas.

// askTCP and askUDP send one request to a lab's server. (head reads the datagram,
// because bash would read it byte by byte and lose all but the first.)
var (
	askTCP = []string{"curl", "-sS", "-m", "10", "http://%s/"}
	askUDP = []string{"bash", "-c", `exec 3<>/dev/udp/%s && echo hello >&3 && timeout 10 head -n1 <&3`}
	// The next call on a socket reports that a datagram was refused. If the
	// sender's own kernel refuses it, the first call fails with EPERM.
	probeTCP = []string{"timeout", "20", "bash", "-c", `exec 3<>/dev/tcp/%s`}
	probeUDP = []string{"timeout", "20", "bash", "-c", `exec 3<>/dev/udp/%s && echo hello >&3 && read -r -u 3`}
	// The exit code 124 of timeout means that there was no answer at all.
	askSilentTCP = []string{"bash", "-c", `timeout 1 bash -c 'exec 3<>/dev/tcp/%s'; test $? = 124 && echo silence`}
	askSilentUDP = []string{"bash", "-c", `timeout 1 bash -c 'exec 3<>/dev/udp/%s && echo hello >&3 && read -r -u 3'; test $? = 124 && echo silence`}
)

// refusal matches bash's error for a refused connection or datagram.
var refusal = regexp.MustCompile(`Connection refused|write error: Operation not permitted`)

// refusalTime is far below the timeouts of the clients above.
const refusalTime = 5 * time.Second

// fillIn returns a command with the address filled in.
func fillIn(command []string, address string) []string {
	out := slices.Clone(command)
	last := len(out) - 1
	if slices.Contains(out, "bash") {
		colon := strings.LastIndexByte(address, ':')
		address = strings.Trim(address[:colon], "[]") + "/" + address[colon+1:]
	}
	out[last] = fmt.Sprintf(out[last], address)
	return out
}

// seenCommand is
//
//	seen FILE
//
// Each line of the file is FROM TO ADDRESS SOURCE: a client at FROM reaches TO
// at ADDRESS, with ping and on port 9000 of TCP and UDP, and TO sees the source
// address SOURCE.
func seenCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: seen FILE")
	}
	for line := range strings.Lines(ts.ReadFile(args[0])) {
		line, _, _ = strings.Cut(line, "#")
		f := strings.Fields(line)
		if len(f) == 0 {
			continue
		}
		if len(f) != 4 {
			ts.Fatalf("%s: %q: want FROM TO ADDRESS SOURCE", args[0], line)
		}
		from, to, address, source := f[0], f[1], f[2], f[3]
		target := address + ":9000"
		if strings.Contains(address, ":") {
			target = "[" + address + "]:9000"
		}
		for _, ask := range [][]string{askTCP, askUDP} {
			out, errText, err := run(ts, from, fillIn(ask, target)...)
			if err != nil || !strings.HasSuffix(strings.TrimSpace(out), " "+source) {
				ts.Fatalf("%s: %s says %q %s%v", strings.TrimSpace(line), ask[0], out, errText, err)
			}
		}
		pingSeen(ts, from, to, address, source)
	}
}

// pingSeen pings an address and checks the source of the packet that arrives.
// It ignores the full-size pings between daemons.
func pingSeen(ts *testscript.TestScript, from, to, address, source string) {
	file := ts.MkAbs("packets")
	start := fmt.Sprintf("rm -f %[1]s; sniff %[1]s >/dev/null 2>&1 & echo $!; until test -e %[1]s; do sleep 0.01; done", file)
	process, text, err := run(ts, to, "sh", "-c", start)
	if err != nil {
		ts.Fatalf("%s: sniff: %s%v", to, text, err)
	}
	out, text, err := run(ts, from, "ping", "-c1", "-W5", address)
	if err != nil {
		ts.Fatalf("%s: ping %s: %s%s%v", from, address, out, text, err)
	}
	defer run(ts, to, "kill", strings.TrimSpace(process))
	request := regexp.MustCompile(`(?m)^\S+ in \d{1,3} icmp ` + regexp.QuoteMeta(source+" "+address) + ` (8|128)$`)
	for end := time.Now().Add(minTimeout); !request.MatchString(ts.ReadFile(file)); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			ts.Fatalf("ping from %s to %s, not from %s:\n%s", from, address, source, ts.ReadFile(file))
		}
	}
}

// balancedCommand is
//
//	balanced tcp|udp ADDRESS:PORT POD,POD,... COUNT FROM...
//
// COUNT connections from each place reach all of the pods and no others. Each
// pod gets its share within five standard deviations: with three pods and 300
// connections, between 20 % and 47 %. POD*3 has three times the share of POD.
func balancedCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 5 {
		ts.Fatalf("usage: balanced tcp|udp ADDRESS:PORT POD,POD,... COUNT FROM...")
	}
	weights, sum := map[string]int{}, 0
	for _, pod := range strings.Split(args[2], ",") {
		pod, text, found := strings.Cut(pod, "*")
		weight := 1
		if found {
			var err error
			weight, err = strconv.Atoi(text)
			ts.Check(err)
		}
		weights["default/"+pod] = weight
		sum += weight
	}
	count, err := strconv.Atoi(args[3])
	ts.Check(err)
	forEachClient(args[0], args[1], args[4:], func(protocol, address, from string) {
		got := countAnswers(ts, protocol, address, count, from)
		if len(got) != len(weights) {
			ts.Fatalf("answers from %v, want %s", got, args[2])
		}
		for pod, weight := range weights {
			share := float64(weight) / float64(sum)
			mean, spread := float64(count)*share, 5*math.Sqrt(float64(count)*share*(1-share))
			if math.Abs(float64(got[pod])-mean) > spread {
				ts.Fatalf("%s has %d of %d, not %.0f ± %.0f", pod, got[pod], count, mean, spread)
			}
		}
	})
}

// forEachClient calls f for each combination of protocol, address and place.
func forEachClient(protocols, addresses string, places []string, f func(protocol, address, from string)) {
	for _, protocol := range strings.Split(protocols, ",") {
		for _, address := range strings.Split(addresses, ",") {
			for _, from := range places {
				f(protocol, address, from)
			}
		}
	}
}

// newFlows returns a command that sends datagrams from source ports that the script has not used. From a
// random port, a datagram may continue an earlier flow, which stays with an endpoint that gets no new ones.
func newFlows(ts *testscript.TestScript, count int, address string) []string {
	const first, end = 10000, 30000 // below node ports and ephemeral ports
	used, _ := strconv.Atoi(ts.Getenv("USED_PORTS"))
	if first+used+count > end {
		ts.Fatalf("no source ports are left")
	}

	ts.Setenv("USED_PORTS", strconv.Itoa(used+count))
	return []string{"talk", "datagrams", strconv.Itoa(count), address, strconv.Itoa(first + used)}
}

// countAnswers makes count connections, which must all be answered, and counts
// the answers of each pod.
func countAnswers(ts *testscript.TestScript, protocol, address string, count int, from string) map[string]int {
	// Each request has a new source port.
	command := []string{"curl", "-sS", "-m", "60", "-H", "Connection: close", fmt.Sprintf("http://%s/[1-%d]", address, count)}
	if protocol == "udp" {
		command = newFlows(ts, count, address)
	}
	out, text, err := run(ts, from, command...)
	if err != nil {
		ts.Fatalf("%s: %s%s%v", from, out, text, err)
	}
	got, total := map[string]int{}, 0
	for line := range strings.Lines(out) {
		got[strings.Fields(line + " ?")[0]]++
		total++
	}
	ts.Logf("%s %s from %s: %v", protocol, address, from, got)
	if total != count {
		ts.Fatalf("%d answers from %v, want %d", total, got, count)
	}
	return got
}

// sticksCommand is
//
//	sticks tcp|udp ADDRESS:PORT COUNT FROM...
//
// COUNT connections from each place all reach the same endpoint.
func sticksCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 4 {
		ts.Fatalf("usage: sticks tcp|udp ADDRESS:PORT COUNT FROM...")
	}
	count, err := strconv.Atoi(args[2])
	ts.Check(err)
	forEachClient(args[0], args[1], args[3:], func(protocol, address, from string) {
		if got := countAnswers(ts, protocol, address, count, from); len(got) != 1 {
			ts.Fatalf("answers from %v", got)
		}
	})
}

// answersCommand is
//
//	answers tcp|udp ADDRESS:PORT RE FROM...
//
// One connection from each place is answered with a line that matches.
func answersCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 4 {
		ts.Fatalf("usage: answers tcp|udp ADDRESS:PORT RE FROM...")
	}
	want, err := regexp.Compile("^(?:" + args[2] + ")\n$")
	ts.Check(err)
	forEachClient(args[0], args[1], args[3:], func(protocol, address, from string) {
		ask := fillIn(askTCP, address)
		if protocol == "udp" {
			ask = newFlows(ts, 1, address)
		}
		out, text, err := run(ts, from, ask...)
		if err != nil || !want.MatchString(out) {
			ts.Fatalf("%s %s from %s: %q %s%v", protocol, address, from, out, text, err)
		}
	})
}

// refusedCommand is
//
//	refused tcp|udp ADDRESS:PORT FROM...
//
// A client at each place gets an error without waiting for a timeout.
func refusedCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 3 {
		ts.Fatalf("usage: refused tcp|udp ADDRESS:PORT FROM...")
	}
	forEachClient(args[0], args[1], args[2:], func(protocol, address, from string) {
		probe := probeTCP
		if protocol == "udp" {
			probe = probeUDP
		}
		start := time.Now()
		out, text, err := run(ts, from, fillIn(probe, address)...)
		took := time.Since(start)
		if err == nil || !refusal.MatchString(text) || took > refusalTime {
			ts.Fatalf("%s %s from %s, after %s: %s%s%v", protocol, address, from, took, out, text, err)
		}
	})
}

// silentCommand is
//
//	silent tcp|udp ADDRESS:PORT FROM...
//
// A client at each place gets no answer for a second, not even an error.
func silentCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 3 {
		ts.Fatalf("usage: silent tcp|udp ADDRESS:PORT FROM...")
	}
	forEachClient(args[0], args[1], args[2:], func(protocol, address, from string) {
		ask := askSilentTCP
		if protocol == "udp" {
			ask = askSilentUDP
		}
		out, text, err := run(ts, from, fillIn(ask, address)...)
		if err != nil || out != "silence\n" {
			ts.Fatalf("%s %s from %s: %s%s%v", protocol, address, from, out, text, err)
		}
	})
}

// needsCommand is
//
//	needs PROGRAM|/dev/net/tun...
//
// It skips the script if a program is not installed or TUN devices cannot be
// created. With POPLIN_TEST_REQUIRE=1 the script fails.
func needsCommand(ts *testscript.TestScript, neg bool, args []string) {
	t := ts.Value(testingKey{}).(testing.TB)
	for _, name := range args {
		if name == "/dev/net/tun" {
			hosttest.NeedTUN(t)
		} else {
			hosttest.Need(t, name)
		}
	}
}

// requiresCommand is
//
//	requires REASON PROGRAM ARG...
//
// It skips the script with the reason if the program fails. With
// POPLIN_TEST_REQUIRE=1 the script fails.
func requiresCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: requires REASON PROGRAM ARG...")
	}
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		hosttest.Skip(ts.Value(testingKey{}).(testing.TB), fmt.Errorf("%s: %w", args[0], err))
	}
}

// testingKey is the key of the script's testing.TB in its values.
type testingKey struct{}

// withinCommand is
//
//	within FIGURE PROGRAM ARG...
//
// The program must succeed within five times FIGURE. It prints the time.
func withinCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: within FIGURE PROGRAM ARG...")
	}
	figure, err := time.ParseDuration(args[0])
	ts.Check(err)
	start := time.Now()
	name, rest := program(args[1:])
	if err := ts.Exec(name, rest...); err != nil {
		skipWithoutTUN(ts, rest[1:], err)
		ts.Fatalf("%v: %v", args[1:], err)
	}
	took := time.Since(start).Round(10 * time.Millisecond)
	if took > timeoutFactor*figure {
		ts.Fatalf("took %s, more than five times the figure %s", took, figure)
	}
	ts.Logf("took %s (figure %s): %v", took, figure, args[1:])
}

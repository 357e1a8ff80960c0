//go:build linux

package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

const (
	// timeoutFactor is the factor between a stated figure and the timeout of tests.
	timeoutFactor = 5
	// minTimeout is the shortest timeout. A busy machine can stall a lab for seconds.
	minTimeout = 30 * time.Second
	// retryPause is the time between the first attempts of eventually. Each one starts a process.
	retryPause = 200 * time.Millisecond
)

// timeoutOf returns how long a test waits for something that should take figure.
func timeoutOf(figure time.Duration) time.Duration { return max(timeoutFactor*figure, minTimeout) }

// TestLab runs the scripts in testdata/lab. Each has its own lab, with the real
// program in real namespaces. In addition to testscript's commands they have
//
//	lab ARG...                     poplin lab ARG...; lab exec saves the start of that
//	                               process, unless it is negated or the script sets
//	                               REAL_LAB_EXEC
//	code N PROGRAM ARG...          the program ends with exit code N
//	eventually FIGURE [-stdout RE] [-without RE] -- PROGRAM ARG...
//	                               the program succeeds, and its output matches
//	                               (does not match), within five times FIGURE,
//	                               a duration, or 30 s if that is more; prints
//	                               the time that it took
//	everywhere FIGURE [-stdout RE] [-without RE] -- PROGRAM ARG...
//	                               the same on every node of the lab
//	within FIGURE PROGRAM ARG...   the same, at the first try
//	unhealthy NODE CODE            status --check soon fails there, with this critical problem
//	pinged NODE COUNT              waits until that many peers have answered the node's pings
//	slow                           skips the script unless -run selects scripts by name,
//	                               as .ci/run does, or POPLIN_TEST_LONG is 1
//	alone                          slow, and .ci/run keeps it apart from the bulk of the scripts
//	speed FACTOR                   before lab up: divides the daemons' timers of package timescale,
//	                               unless POPLIN_TEST_LONG is 1
//	race                           .ci/run runs the script with the race detector
//	needs PROGRAM|/DEVICE...       skips the script where one is missing
//	requires REASON PROGRAM ARG... skips the script where the program fails
//
// and the commands of lab_traffic_test.go, lab_connection_test.go, lab_policy_test.go, lab_page_test.go,
// lab_ingress_test.go, lab_programs_test.go, lab_notify_test.go, reached_test.go and reviewed_test.go.
// The variables DOCS, EXAMPLES, TREES and RELEASES are the paths of docs, examples, testdata/trees
// and the fixtures of releases. The
// condition [long] is true with POPLIN_TEST_LONG=1, and [newest-nft] if
// POPLIN_TEST_NFT has the path of an nft other than the system's.
// [kernel-wireguard] and [kernel-vrf] are true once the kernel has loaded that module.
// [owned-tables] is true from Linux 6.9, where a flush skips the tables of a daemon.
//
// In code and eventually, lab is poplin lab too. TestLab/NAME runs one script.
func TestLab(t *testing.T) {
	t.Parallel()
	prepareLabs(t)
	testscript.Run(t, labParams("testdata/lab"))
}

// hasOwnedTables goes by the kernel's version, because an ordinary user cannot ask nftables.
func hasOwnedTables() bool {
	release, _ := os.ReadFile("/proc/sys/kernel/osrelease")

	var major, minor int
	_, _ = fmt.Sscanf(string(release), "%d.%d", &major, &minor) // an unknown kernel counts as old
	return major > 6 || major == 6 && minor >= 9
}

// labParams returns the settings for the scripts in a directory.
func labParams(dir string) testscript.Params {
	return testscript.Params{
		Dir:   dir,
		Setup: setUpLab,
		Condition: func(name string) (bool, error) {
			switch name {
			case "long":
				return os.Getenv("POPLIN_TEST_LONG") == "1", nil
			case "kernel-wireguard", "kernel-vrf":
				_, err := os.Stat("/sys/module/" + strings.TrimPrefix(name, "kernel-"))
				return err == nil, nil
			case "owned-tables":
				return hasOwnedTables(), nil
			case "newest-nft":
				return os.Getenv("POPLIN_TEST_NFT") != "", nil
			}
			return false, fmt.Errorf("unknown condition %q", name)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"lab":        labCommand,
			"code":       codeCommand,
			"eventually": eventuallyCommand,
			"connect":    connectCommand,
			"ask":        askCommand,
			"everywhere": everywhereCommand,
			"unhealthy":  unhealthyCommand,
			"pinged":     pingedCommand,
			"slow":       slowCommand,
			"alone":      slowCommand,
			"race":       func(*testscript.TestScript, bool, []string) {}, // only .ci/declared reads it
			"speed":      speedCommand,
			"needs":      needsCommand,
			"requires":   requiresCommand,
			"within":     withinCommand,
			"seen":       seenCommand,
			"balanced":   balancedCommand,
			"answers":    answersCommand,
			"refused":    refusedCommand,
			"silent":     silentCommand,
			"sticks":     sticksCommand,
			"policies":   policiesCommand,
			"planned":    plannedCommand,
			"reviewed":   reviewedCommand,
			"reached":    reachedCommand,
			"page":       pageCommand,
			"build":      buildCommand,
			"told":       toldCommand,
			"settle":     settleCommand,
			"routed":     routedCommand,
		},
	}
}

func slowCommand(ts *testscript.TestScript, _ bool, _ []string) {
	byName := strings.Contains(flag.Lookup("test.run").Value.String(), "/")
	if t := ts.Value(testingKey{}).(testing.TB); !byName && os.Getenv("POPLIN_TEST_LONG") != "1" {
		t.Skipf("slow: run it with -run %s", t.Name())
	}
}

func speedCommand(ts *testscript.TestScript, neg bool, args []string) {
	if factor, err := strconv.Atoi(strings.Join(args, " ")); neg || err != nil || factor < 2 {
		ts.Fatalf("usage: speed FACTOR, with a whole number above 1")
	}
	if os.Getenv("POPLIN_TEST_LONG") != "1" {
		ts.Setenv(speedVariable, args[0])
	}
}

// prepareLabs installs the programs that scripts run. It skips the test if labs cannot run here, or with
// POPLIN_TEST_REQUIRE=1 fails it.
func prepareLabs(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short: needs network namespaces")
	}

	up := exec.Command("poplin", "lab", "up", "--no-daemon", "--detach", "--nodes", "1")
	down := exec.Command("poplin", "lab", "down")
	up.Env = append(os.Environ(), "POPLIN_NAME=probe", "XDG_RUNTIME_DIR="+shortTempDir(t))
	down.Env = up.Env

	out, err := up.CombinedOutput()
	downErr := down.Run()
	if err != nil || downErr != nil {
		hosttest.Skip(t, fmt.Errorf("no lab here: %w\n%s", errors.Join(err, downErr), out))
	}

	must(t, installClients())
}

// shortTempDir returns a directory for sockets, whose paths must be short.
func shortTempDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "lab")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// setUpLab prepares a directory for a script's labs and removes the labs
// afterwards. If the script has failed, it prints the daemons' logs.
func setUpLab(env *testscript.Env) error {
	t := env.T().(testing.TB)
	dir := shortTempDir(t)
	env.Setenv("XDG_RUNTIME_DIR", dir)
	// The script must not use settings of the machine or of other tests.
	env.Setenv("POPLIN_NAME", lab.DefaultName)
	// With -race, the daemons have the race detector too. Nothing checks their exit codes.
	env.Setenv("GORACE", "atexit_sleep_ms=0 log_path="+filepath.Join(dir, "race"))
	setUpConnections(env)
	env.Values[testingKey{}] = t
	env.Values[pageKey{}] = new(page)
	env.Values[reviewLabKey{}] = new(reviewLab)
	env.Setenv("POPLIN_TEST_NFT", os.Getenv("POPLIN_TEST_NFT"))
	env.Setenv("POPLIN_TEST_USERSPACE", os.Getenv("POPLIN_TEST_USERSPACE"))
	for name, path := range map[string]string{
		"DOCS": "../../docs", "EXAMPLES": "../../examples", "TREES": "testdata/trees", "RELEASES": "internal/compat/testdata",
	} {
		path, err := filepath.Abs(path)
		if err != nil {
			return err
		}
		env.Setenv(name, path)
	}
	vars := env.Vars
	env.Values[variablesKey{}] = vars
	env.Defer(func() {
		if t.Failed() {
			printLogs(t, dir)
		}
		for _, d := range labDirectories(dir) {
			cmd := exec.Command("poplin", "lab", "down", "--name", filepath.Base(d))
			cmd.Env = vars
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("lab down: %v\n%s", err, out)
			}
		}

		races, _ := filepath.Glob(filepath.Join(dir, "race.*"))
		for _, path := range races {
			report, _ := os.ReadFile(path)
			t.Errorf("a process of the script has a data race:\n%s", report)
		}
	})
	return nil
}

// labDirectories returns the directories of all labs in a runtime directory.
func labDirectories(dir string) []string {
	found, _ := filepath.Glob(filepath.Join(dir, "poplin-lab", "*")) // fails for bad patterns only
	return found
}

func printLogs(t testing.TB, dir string) {
	for _, d := range labDirectories(dir) {
		logs, _ := filepath.Glob(filepath.Join(d, "*.log"))
		for _, file := range logs {
			const maxBytes = 20_000
			content, err := os.ReadFile(file)
			if err != nil || len(content) == 0 {
				continue
			}
			if len(content) > maxBytes {
				content = append([]byte("…"), content[len(content)-maxBytes:]...)
			}
			t.Logf("%s/%s:\n%s", filepath.Base(d), filepath.Base(file), bytes.TrimSpace(content))
		}
	}
}

func labCommand(ts *testscript.TestScript, neg bool, args []string) {
	var err error
	words := append([]string{"lab"}, args...)
	if place, command, ok := parseLabExec(words); ok && !neg && ts.Getenv("REAL_LAB_EXEC") == "" {
		var out, errText string
		out, errText, err = run(ts, place, command...)
		fmt.Fprint(ts.Stdout(), out)
		fmt.Fprint(ts.Stderr(), errText)
	} else {
		err = ts.Exec("poplin", words...)
	}

	skipWithoutTUN(ts, args, err)
	if err == nil && neg {
		ts.Fatalf("unexpected success")
	}
	if err != nil && !neg {
		ts.Fatalf("unexpected failure: %v", err)
	}
}

// skipWithoutTUN skips the script if lab up failed because there is no TUN device.
func skipWithoutTUN(ts *testscript.TestScript, args []string, err error) {
	if err != nil && args[0] == "up" && strings.Contains(ts.ReadFile("stderr"), "/dev/net/tun: ") {
		hosttest.NeedTUN(ts.Value(testingKey{}).(testing.TB))
	}
}

// program returns the program and arguments for the words of a script.
func program(args []string) (string, []string) {
	if args[0] == "lab" {
		return "poplin", args
	}
	return args[0], args[1:]
}

func codeCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: code N PROGRAM ARG...")
	}
	name, rest := program(args[1:])
	code := 0
	err := ts.Exec(name, rest...)
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		code = exit.ExitCode()
	case err != nil:
		ts.Fatalf("%v", err)
	}
	if fmt.Sprint(code) != args[0] {
		ts.Fatalf("exit code %d, want %s", code, args[0])
	}
}

// expectation is the condition that eventually waits for.
type expectation struct {
	figure          time.Duration
	stdout, without *regexp.Regexp
	program         []string
}

func parseExpectation(args []string) (x expectation, err error) {
	usage := errors.New("usage: eventually FIGURE [-stdout RE] [-without RE] -- PROGRAM ARG...")
	if len(args) == 0 {
		return x, usage
	}
	if x.figure, err = time.ParseDuration(args[0]); err != nil {
		return x, err
	}
	for args = args[1:]; len(args) > 1; args = args[2:] {
		switch args[0] {
		case "--":
			x.program = args[1:]
			return x, nil
		case "-stdout":
			x.stdout, err = regexp.Compile("(?m)" + args[1])
		case "-without":
			x.without, err = regexp.Compile("(?m)" + args[1])
		default:
			return x, usage
		}
		if err != nil {
			return x, err
		}
	}
	return x, usage
}

// met runs the program once. It returns its output, and an error if the
// condition is not met.
func (x expectation) met(ts *testscript.TestScript) (string, error) {
	out, err := x.run(ts)
	switch {
	case err != nil:
		return "", err
	case x.stdout != nil && !x.stdout.MatchString(out):
		return "", fmt.Errorf("output does not match %s:\n%s", x.stdout, out)
	case x.without != nil && x.without.MatchString(out):
		return "", fmt.Errorf("output matches %s:\n%s", x.without, out)
	}
	return out, nil
}

func (x expectation) run(ts *testscript.TestScript) (string, error) {
	if place, command, ok := parseLabExec(x.program); ok {
		out, errText, err := run(ts, place, command...)
		if err != nil {
			err = fmt.Errorf("%w\n%s%s", err, out, errText)
		}
		return out, err
	}
	name, rest := program(x.program)
	err := ts.Exec(name, rest...)
	return ts.ReadFile("stdout"), err
}

func eventuallyCommand(ts *testscript.TestScript, neg bool, args []string) {
	x, err := parseExpectation(args)
	if neg || err != nil {
		ts.Fatalf("%v", errors.Join(err, errors.New("eventually cannot be negated")))
	}
	fmt.Fprint(ts.Stdout(), x.await(ts, time.Now()))
}

func unhealthyCommand(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 2 {
		ts.Fatalf("usage: unhealthy NODE CODE")
	}
	eventuallyCommand(ts, neg, []string{
		"15s", "-stdout", `^ {6}"critical": true,\s+"code": "` + args[1] + `"`, // the problems of peers are indented more
		"--", "lab", "exec", args[0], "--", "sh", "-c", "poplin status --check -o json; test $? = 1",
	})
}

// pingedCommand is for scripts that break an overlay which has worked. lab up does not wait for the first pings.
//
// It waits for two small IPv4 echo replies from each peer, so that the daemon has certainly recorded the first.
func pingedCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: pinged NODE COUNT")
	}

	const script = `
		: >/run/pings
		sniff /run/pings &
		peers() { grep ' in 48 icmp .* 0$' /run/pings | cut -d' ' -f5 | sort | uniq -d | wc -l; }
		until [ $(peers) -ge $0 ]; do sleep 0.2; done
		kill $!`
	labCommand(ts, false, []string{"exec", args[0], "--", "timeout", "60", "sh", "-ec", script, args[1]})
}

// await fails the script if the expectation is not met within the timeout of its
// figure, counted from start. It returns the program's output.
func (x expectation) await(ts *testscript.TestScript, start time.Time) string {
	for {
		out, err := x.met(ts)
		took := time.Since(start).Round(10 * time.Millisecond)
		if err == nil {
			ts.Logf("took %s (figure %s): %v", took, x.figure, x.program)
			return out
		}
		if took > timeoutOf(x.figure) {
			ts.Fatalf("not within %s: %v", timeoutOf(x.figure), err)
		}
		time.Sleep(min(retryPause+took/10, time.Second))
	}
}

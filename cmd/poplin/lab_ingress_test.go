package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"github.com/rogpeppe/go-internal/testscript"
)

// skipFile is the file in a script's directory by which the command settle advances the clock of poplin-notify.
const skipFile = "skipped-time"

// builds has the programs that scripts may need. Each function builds one at its first call, and returns its directory.
var builds = map[string]func() (string, error){
	"poplin-ingress": sync.OnceValues(func() (string, error) { return buildProgram("poplin-ingress") }),
	"poplin-notify":  sync.OnceValues(func() (string, error) { return buildProgram("poplin-notify") }),
}

// buildProgram builds into a folder beside the programs of hosttest.Main, which removes both.
func buildProgram(name string) (string, error) {
	poplin, err := exec.LookPath("poplin")
	if err != nil {
		return "", err
	}

	dir := filepath.Join(filepath.Dir(poplin), name+".built")
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w -X main.skipFile="+skipFile, "-o", dir+"/", "../"+name)
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return dir, nil
}

// buildCommand is the command
//
//	build PROGRAM
//
// It puts a program of cmd into the PATH of the script. On a machine without Go, POPLIN_TEST_PROGRAMS names
// a directory that has the program.
func buildCommand(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) != 1 || builds[args[0]] == nil {
		ts.Fatalf("usage: build poplin-ingress|poplin-notify")
	}

	dir := os.Getenv("POPLIN_TEST_PROGRAMS")
	if dir == "" {
		var err error
		dir, err = builds[args[0]]()
		ts.Check(err)
	}

	ts.Setenv("PATH", dir+string(filepath.ListSeparator)+ts.Getenv("PATH"))
}

// routedCommand is the command
//
//	routed ADDRESS FILE
//
// Each line of FILE is a host, a path, and what the client gets for them from ADDRESS: the name of a pod, or a status.
func routedCommand(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) != 2 {
		ts.Fatalf("usage: routed ADDRESS FILE")
	}

	for line := range strings.Lines(ts.ReadFile(args[1])) {
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0] == "#" {
			continue
		}
		host, path, want := fields[0], fields[1], fields[2]

		url := "http://" + args[0] + path
		place, command, _ := parseLabExec([]string{
			"lab", "exec", "client", "--", "curl", "-sSm30", "-H", "Host: " + host, "-w", `\nstatus %{http_code}`, url,
		})

		got, errText, err := run(ts, place, command...)
		if err != nil || !regexp.MustCompile(`^\w+/`+want+` |status `+want+`$`).MatchString(got) {
			ts.Fatalf("%s%s: got %q, want %s\n%s", host, path, got, want, errText)
		}
	}
}

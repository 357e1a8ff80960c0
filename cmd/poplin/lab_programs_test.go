package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/rogpeppe/go-internal/testscript"
)

// skipFile is the file in a script's directory by which the command settle advances the clock of poplin-notify.
const skipFile = "skipped-time"

// builds has the programs that scripts may need. Each function builds one at its first call, and returns its directory.
var builds = map[string]func() (string, error){
	"poplin-ingress": sync.OnceValues(func() (string, error) { return buildProgram("../poplin-ingress") }),
	"poplin-notify":  sync.OnceValues(func() (string, error) { return buildProgram("../poplin-notify") }),
}

// installClients adds the programs of cmd/internal/labclients to PATH, at its first call.
var installClients = sync.OnceValue(func() error {
	built, err := buildProgram("../internal/labclients")
	if err != nil {
		return err
	}

	if out, err := exec.Command(filepath.Join(built, "labclients"), programsDir()).CombinedOutput(); err != nil {
		return fmt.Errorf("labclients: %w\n%s", err, out)
	}
	return nil
})

// programsDir returns the folder that hosttest.Main has put first into PATH, and removes at the end.
func programsDir() string { return filepath.SplitList(os.Getenv("PATH"))[0] }

// buildProgram builds a command, and returns the directory that has it. On a machine without Go, POPLIN_TEST_PROGRAMS names
// a directory with the finished programs.
func buildProgram(pkg string) (string, error) {
	if dir := os.Getenv("POPLIN_TEST_PROGRAMS"); dir != "" {
		return dir, nil
	}

	// go test caches a result until a file changes that the test itself has read. It does not see what go build reads.
	if _, err := os.ReadDir(pkg); err != nil {
		return "", err
	}

	dir := filepath.Join(programsDir(), filepath.Base(pkg)+".built")
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w -X main.skipFile="+skipFile, "-o", dir+"/", pkg)
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return dir, nil
}

// buildCommand is the command
//
//	build PROGRAM
//
// It puts a program of cmd into the PATH of the script.
func buildCommand(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) != 1 || builds[args[0]] == nil {
		ts.Fatalf("usage: build poplin-ingress|poplin-notify")
	}

	dir, err := builds[args[0]]()
	ts.Check(err)
	ts.Setenv("PATH", dir+string(filepath.ListSeparator)+ts.Getenv("PATH"))
}

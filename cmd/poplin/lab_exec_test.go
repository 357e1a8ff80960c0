//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/poplin-net/poplin/cmd/internal/lab"
)

// variablesKey is the key of the script's environment in its values.
type variablesKey struct{}

// labClient returns a client of the script's lab.
func labClient(ts *testscript.TestScript) *lab.Client {
	directory, err := lab.OpenDirectoryIn(ts.Getenv("XDG_RUNTIME_DIR"), lab.DefaultName)
	ts.Check(err)
	client, err := directory.Client()
	ts.Check(err)
	return client
}

// run runs a command in a place and returns its output. It does what poplin lab
// exec does, but without another process, since scripts run thousands of commands.
func run(ts *testscript.TestScript, place string, command ...string) (stdout, stderr string, err error) {
	host, pod, _ := strings.Cut(place, "/")
	directory := ts.MkAbs(".")
	r := lab.Request{Host: host, Pod: pod, Args: command, Dir: directory}
	r.Env = append(r.Env, ts.Value(variablesKey{}).([]string)...)
	r.Env = append(r.Env, "PWD="+directory)
	in, err := os.Open(os.DevNull)
	ts.Check(err)
	defer in.Close()
	out, readOut := capture(ts)
	errors, readErrors := capture(ts)
	code, err := labClient(ts).Exec(context.Background(), r, lab.Streams{In: in, Out: out, Err: errors}, nil)
	out.Close()
	errors.Close()
	if err == nil && code != 0 {
		err = fmt.Errorf("exit status %d", code)
	}
	return <-readOut, <-readErrors, err
}

// capture returns a file to write to, and a channel that receives everything
// that was written once all writers have closed the file.
func capture(ts *testscript.TestScript) (*os.File, <-chan string) {
	reader, writer, err := os.Pipe()
	ts.Check(err)
	result := make(chan string, 1)
	go func() {
		defer reader.Close()
		text, _ := io.ReadAll(reader) // a pipe has no errors
		result <- string(text)
	}()
	return writer, result
}

// parseLabExec returns the place and command of lab exec NODE [--pod POD] --
// COMMAND.
func parseLabExec(args []string) (place string, command []string, ok bool) {
	if len(args) < 5 || args[0] != "lab" || args[1] != "exec" {
		return "", nil, false
	}
	switch {
	case args[3] == "--":
		return args[2], args[4:], true
	case args[3] == "--pod" && len(args) > 6 && args[5] == "--":
		return args[2] + "/" + args[4], args[6:], true
	}
	return "", nil, false
}

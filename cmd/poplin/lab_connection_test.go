//go:build linux

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// answerTimeout is how long an open connection may take to answer. It covers
// several retransmissions: the test must detect broken connections, not slow
// ones.
const answerTimeout = minTimeout

// connections are the open TCP connections of a script, by name.
type connections map[string]*connection

type connectionsKey struct{}

// connection is one TCP connection to a server of the lab, which stays open
// between HTTP requests. It has the input and output of ncat in the lab.
type connection struct {
	requests io.WriteCloser
	answers  *bufio.Reader
	stop     context.CancelFunc
}

// setUpConnections prepares a script for open connections and closes them
// afterwards.
func setUpConnections(env *testscript.Env) {
	open := connections{}
	env.Values[connectionsKey{}] = open
	env.Defer(func() {
		for _, c := range open {
			c.stop()
		}
	})
}

// connectCommand is connect NAME HOST [NS/POD] ADDRESS PORT. It opens a
// connection for ask NAME.
func connectCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 4 && len(args) != 5 {
		ts.Fatalf("usage: connect NAME HOST [NS/POD] ADDRESS PORT")
	}
	lab := []string{"lab", "exec", args[1]}
	if len(args) == 5 {
		lab = append(lab, "--pod", args[2])
	}
	lab = append(lab, "--", "ncat")
	lab = append(lab, args[len(args)-2:]...)
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, "poplin", lab...)
	cmd.Env = []string{"PATH=" + ts.Getenv("PATH"), "XDG_RUNTIME_DIR=" + ts.Getenv("XDG_RUNTIME_DIR")}
	requests, err := cmd.StdinPipe()
	ts.Check(err)
	answers, err := cmd.StdoutPipe()
	ts.Check(err)
	ts.Check(cmd.Start())
	stop := func() {
		cancel()
		_ = cmd.Wait() // killed
	}
	ts.Value(connectionsKey{}).(connections)[args[0]] = &connection{requests, bufio.NewReader(answers), stop}
	askCommand(ts, false, args[:1])
}

// askCommand is ask NAME [RE]. It sends a request over the connection, and the
// answer must match. If it is negated, the connection must end instead of hanging.
func askCommand(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 1 && len(args) != 2 {
		ts.Fatalf("usage: ask NAME [RE]")
	}
	c := ts.Value(connectionsKey{}).(connections)[args[0]]
	if c == nil {
		ts.Fatalf("no connection %s", args[0])
	}

	start := time.Now()
	answer, err := c.ask()
	if neg {
		if took := time.Since(start); err == nil || took >= answerTimeout {
			ts.Fatalf("connection %s has not ended after %s: %q", args[0], took, answer)
		}
		return
	}

	if err != nil {
		ts.Fatalf("connection %s: %v", args[0], err)
	}
	ts.Logf("%s", answer)
	if len(args) == 2 && !regexp.MustCompile(args[1]).MatchString(answer) {
		ts.Fatalf("%s: the answer %q does not match %s", args[0], answer, args[1])
	}
}

func (c *connection) ask() (string, error) {
	slow := time.AfterFunc(answerTimeout, c.stop)
	defer slow.Stop()
	if _, err := io.WriteString(c.requests, "GET / HTTP/1.1\r\nHost: lab\r\n\r\n"); err != nil {
		return "", err
	}
	response, err := http.ReadResponse(c.answers, nil)
	if err != nil {
		return "", fmt.Errorf("no answer: %w", err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

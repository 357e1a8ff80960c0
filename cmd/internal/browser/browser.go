// Package browser drives one tab of a headless Chromium, for the tests and benchmarks of the web page.
//
// It speaks the DevTools protocol through two pipes. Unlike a port, they lead into the network namespace
// of a lab's node, where the browser can reach nothing but the lab.
package browser

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// patience is how long the browser may take for one command.
const patience = 2 * time.Minute

// launch runs Chromium with the standard input and output as the pipes of the protocol. Root cannot use the sandbox.
// TMPDIR is relative, because Chromium creates a socket there, whose path must be short.
const launch = `cd "$0" && HOME=$0 TMPDIR=. exec chromium --headless --remote-debugging-pipe --user-data-dir="$0" --no-sandbox ` +
	`--disable-gpu --disable-dev-shm-usage --no-first-run --no-proxy-server --disable-background-networking --disable-component-update ` +
	`--host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' "$@" about:blank 3<&0 4>&1 </dev/null >/dev/null`

// Tab is the only tab of a browser. It is not safe for concurrent use.
type Tab struct {
	process *exec.Cmd
	profile string
	stderr  strings.Builder

	requests io.WriteCloser
	pipe     *os.File
	replies  *bufio.Reader
	lastID   int
	session  string

	console []string
}

// Start starts a browser. enter is a command that runs the rest of its arguments in a node, such as `poplin lab exec node-1 --`.
// The flags override those of launch.
func Start(enter *exec.Cmd, flags ...string) (_ *Tab, err error) {
	t := &Tab{process: enter}
	if t.profile, err = os.MkdirTemp("", "chromium"); err != nil {
		return nil, err
	}

	enter.Args = append(enter.Args, "sh", "-c", launch, t.profile)
	enter.Args = append(enter.Args, flags...)
	if err := t.start(); err != nil {
		return nil, errors.Join(err, os.RemoveAll(t.profile))
	}

	if err := t.attach(); err != nil {
		err = errors.Join(err, t.Close())
		return nil, fmt.Errorf("start Chromium: %w\n%s", err, t.stderr.String())
	}
	return t, nil
}

func (t *Tab) start() (err error) {
	if t.requests, err = t.process.StdinPipe(); err != nil {
		return err
	}

	var output *os.File
	if t.pipe, output, err = os.Pipe(); err != nil {
		return err
	}
	defer output.Close()

	t.replies = bufio.NewReader(t.pipe)
	t.process.Stdout = output
	t.process.Stderr = &t.stderr
	return t.process.Start()
}

// attach opens the tab, and subscribes to its console.
func (t *Tab) attach() error {
	target, err := t.call[struct{ TargetID string }]("Target.createTarget", params{URL: "about:blank"})
	if err != nil {
		return err
	}
	session, err := t.call[struct{ SessionID string }]("Target.attachToTarget", params{TargetID: target.TargetID, Flatten: true})
	if err != nil {
		return err
	}

	t.session = session.SessionID
	return errors.Join(t.do("Runtime.enable", params{}), t.do("Log.enable", params{}), t.do("Page.enable", params{}))
}

// Close ends the browser, which exits when its pipe is closed.
func (t *Tab) Close() error {
	t.requests.Close()
	killer := time.AfterFunc(patience, func() { _ = t.process.Process.Kill() })
	defer killer.Stop()

	_, _ = io.Copy(io.Discard, t.replies)
	_ = t.process.Wait() // its exit code says nothing about the page
	return errors.Join(t.pipe.Close(), os.RemoveAll(t.profile))
}

// message is a reply or an event.
type message struct {
	ID     int
	Result json.RawMessage
	Error  *struct{ Message string }
	Method string
	Params json.RawMessage
}

// consoleEvents are the events that leave a line in the console.
var consoleEvents = []string{"Log.entryAdded", "Runtime.consoleAPICalled", "Runtime.exceptionThrown", "Page.javascriptDialogOpening"}

// call sends a command, and reads events until its reply.
func (t *Tab) call[Result any](method string, p params) (result Result, _ error) {
	t.lastID++
	request, err := json.Marshal(struct {
		ID      int    `json:"id"`
		Session string `json:"sessionId,omitempty"`
		Method  string `json:"method"`
		Params  params `json:"params"`
	}{t.lastID, t.session, method, p})
	if err != nil {
		return result, err
	}

	_, err = t.requests.Write(append(request, 0))
	if err := errors.Join(err, t.pipe.SetReadDeadline(time.Now().Add(patience))); err != nil {
		return result, fmt.Errorf("%s: %w", method, err)
	}

	for {
		var m message
		text, err := t.replies.ReadBytes(0)
		if err == nil {
			err = json.Unmarshal(text[:len(text)-1], &m)
		}

		switch {
		case err != nil:
			return result, fmt.Errorf("%s: %w", method, err)
		case slices.Contains(consoleEvents, m.Method):
			t.console = append(t.console, m.Method+" "+string(m.Params))
		case m.ID != t.lastID:
		case m.Error != nil:
			return result, fmt.Errorf("%s: %s", method, m.Error.Message)
		default:
			return result, json.Unmarshal(m.Result, &result)
		}
	}
}

func (t *Tab) do(method string, p params) error {
	_, err := t.call[struct{}](method, p)
	return err
}

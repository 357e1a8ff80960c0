package gitsync

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/schema/wake"
)

// controlSocket takes one Request on each connection, and answers with an Outcome. Only the agent's user and root can connect.
const controlSocket = "control.sock"

// Request asks a running agent for a fetch.
type Request struct {
	// AcceptRewrite is a commit, or a prefix of one, that need not descend from the installed commit.
	AcceptRewrite string `json:"acceptRewrite,omitempty"`
	// UnlessRefused asks for the last outcome instead of a fetch if that was a refusal by the server.
	UnlessRefused bool `json:"unlessRefused,omitempty"`
}

// Check returns an error if the request is malformed.
func (r Request) Check() error {
	if r.AcceptRewrite != "" && !revisionLabel().MatchString(r.AcceptRewrite) {
		return fmt.Errorf("--accept-rewrite: %q is not a commit of at least 7 hexadecimal digits", r.AcceptRewrite)
	}
	return nil
}

// Outcome is the result of a fetch.
type Outcome struct {
	syncstate.Status
	Switched bool  `json:"switched"`        // the documents behind the link have changed
	Cause    cause `json:"cause,omitempty"` // of Error
	// MorePatience is set if the fetch has stalled, and the next one will wait longer.
	MorePatience bool `json:"morePatience,omitempty"`
}

// Err returns why the fetch has not installed the newest revision, or nil. That is a *RefusedError for a refusal.
func (o Outcome) Err() error {
	switch {
	case o.Error != "":
		return fmt.Errorf("cannot fetch %s: %s", o.Source, o.Error)
	case o.Refused != nil:
		return &RefusedError{*o.Refused}
	}
	return nil
}

// Now makes the agent of a directory fetch, and returns the outcome. That fetch starts after the call.
func Now(ctx context.Context, dir string, request Request) (Outcome, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, controlSocket))
	switch {
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED):
		return Outcome{}, fmt.Errorf("`poplin sync run` is not running in %s; see `systemctl status %s`, or run `poplin sync setup`",
			dir, Unit)
	case errors.Is(err, fs.ErrPermission):
		return Outcome{}, fmt.Errorf("%w; run this command as root", err)
	case err != nil:
		return Outcome{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	var outcome Outcome
	if err = json.NewEncoder(conn).Encode(request); err == nil {
		err = json.NewDecoder(conn).Decode(&outcome)
	}

	switch {
	case err == nil:
		return outcome, nil
	case ctx.Err() != nil:
		return Outcome{}, fmt.Errorf("the fetch has not finished: %w", ctx.Err())
	}
	return Outcome{}, fmt.Errorf("`poplin sync run` has ended without an answer: %w", err)
}

// call is a Request that waits for its Outcome.
type call struct {
	Request
	conn net.Conn
}

func (c call) answer(outcome Outcome) {
	defer c.conn.Close()
	_ = json.NewEncoder(c.conn).Encode(outcome) // the caller may have given up
}

// sockets are the sockets of an agent.
type sockets struct {
	control net.Listener
	hints   net.PacketConn
	waiting chan struct{} // has a value while a call waits for the agent
}

// listen replaces the sockets that an earlier agent has left in the directory.
func listen(dir string) (*sockets, error) {
	controlPath := filepath.Join(dir, controlSocket)
	hintPath := filepath.Join(dir, syncstate.HintSocket)
	_ = os.Remove(controlPath) // Listen fails if it is still there
	_ = os.Remove(hintPath)

	control, err := net.Listen("unix", controlPath)
	if err != nil {
		return nil, err
	}
	hints, err := net.ListenPacket("unixgram", hintPath)
	if err != nil {
		return nil, errors.Join(err, control.Close())
	}
	s := &sockets{control, hints, make(chan struct{}, 1)}

	// The daemon is root without CAP_DAC_OVERRIDE, so the mode for other users applies to it.
	if err := errors.Join(os.Chmod(controlPath, 0o600), os.Chmod(hintPath, 0o666)); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *sockets) close() {
	s.control.Close()
	s.hints.Close()
}

// acceptCalls passes requests on until the socket is closed.
func (s *sockets) acceptCalls(ctx context.Context, calls chan<- call) error {
	for {
		conn, err := s.control.Accept()
		if err != nil {
			return err
		}

		c := call{conn: conn}
		_ = conn.SetReadDeadline(time.Now().Add(5 * time.Second))
		if err := json.NewDecoder(io.LimitReader(conn, 4096)).Decode(&c.Request); err != nil || c.Check() != nil {
			conn.Close()
			continue
		}

		wake.Signal(s.waiting)
		select {
		case calls <- c:
		case <-ctx.Done():
			return conn.Close()
		}
	}
}

// errGaveWay is the error of a fetch that was ended for the fetch of an operator.
var errGaveWay = errors.New("ended for `poplin sync now`")

// untilCall returns a context that ends with errGaveWay when a call waits, but not within grace. stop releases it.
func (s *sockets) untilCall(ctx context.Context, grace time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		if wake.Wait(ctx, time.After(grace)) && wake.Wait(ctx, s.waiting) {
			cancel(errGaveWay)
		}
	})

	return ctx, func() {
		cancel(nil)
		watcher.Wait()
	}
}

// noteCall records that the agent has taken the call that was waiting.
func (s *sockets) noteCall() {
	select {
	case <-s.waiting:
	default:
	}
}

// receiveHints passes hints on until the socket is closed. It drops them when the channel is full, so that no sender waits.
func (s *sockets) receiveHints(hints chan<- string) error {
	buffer := make([]byte, 256)
	for {
		n, _, err := s.hints.ReadFrom(buffer)
		if err != nil {
			return err
		}

		select {
		case hints <- string(buffer[:n]):
		default:
		}
	}
}

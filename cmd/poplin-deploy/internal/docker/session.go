package docker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/reconciler/dockerapi"
	"github.com/poplin-net/poplin/schema/wake"
)

// Size is the size of a terminal.
type Size struct{ Rows, Columns int }

// Session is a process in a container, with its standard streams. It uses the API, because `docker exec` neither tells which
// process it has started, nor ends it.
type Session struct {
	client          *Client
	container, path string
	hasTerminal     bool

	conn   *net.UnixConn
	output *bufio.Reader
}

// Attach starts a process in the container with a full ID. terminal is nil if the process gets none.
func (c *Client) Attach(ctx context.Context, container string, p Process, terminal *Size) (*Session, error) {
	options := struct {
		Process
		AttachStdin, AttachStdout, AttachStderr, Tty bool
		ConsoleSize                                  []int `json:",omitempty"`
	}{Process: p, AttachStdin: true, AttachStdout: true, AttachStderr: true, Tty: terminal != nil}
	if terminal != nil {
		options.ConsoleSize = []int{terminal.Rows, terminal.Columns}
	}

	body, _ := json.Marshal(options) // it has only plain values
	created, err := c.call[struct{ ID string }](ctx, http.MethodPost, "/containers/"+container+"/exec", nil, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}

	conn, err := c.http.Transport.(*http.Transport).DialContext(ctx, "", "")
	if err != nil {
		return nil, fmt.Errorf("cannot reach Docker: %w", err)
	}

	s := &Session{
		client: c, container: container, path: "/exec/" + created.ID, hasTerminal: options.Tty,
		conn: conn.(*net.UnixConn), output: bufio.NewReader(conn),
	}
	if err := s.start(); err != nil {
		conn.Close()
		return nil, err
	}
	return s, nil
}

// start turns the connection into the streams of the process. It takes no context, so that no process starts without a Session.
func (s *Session) start() error {
	request, err := http.NewRequest(http.MethodPost, dockerapi.Origin+s.path+"/start",
		strings.NewReader(fmt.Sprintf(`{"Tty": %t}`, s.hasTerminal)))
	if err != nil {
		return err
	}
	request.Header = http.Header{"Content-Type": {"application/json"}, "Connection": {"Upgrade"}, "Upgrade": {"tcp"}}

	_ = s.conn.SetDeadline(time.Now().Add(s.client.http.Timeout)) // the connection is open
	if err := request.Write(s.conn); err != nil {
		return fmt.Errorf("cannot reach Docker: %w", err)
	}

	response, err := http.ReadResponse(s.output, request)
	if err != nil {
		return fmt.Errorf("cannot reach Docker: %w", err)
	}
	if response.StatusCode != http.StatusSwitchingProtocols {
		return commandErrorOf(dockerapi.RefusalIn(response))
	}
	return s.conn.SetDeadline(time.Time{})
}

// Close ends the streams, but not the process.
func (s *Session) Close() error { return s.conn.Close() }

// CopyInput copies the input of the process, and then ends that input.
func (s *Session) CopyInput(in io.Reader) {
	_, _ = io.Copy(struct{ io.Writer }{s.conn}, struct{ io.Reader }{in}) // the process need not read it
	_ = s.conn.CloseWrite()
}

// CopyOutput copies the output of the process until it ends. A terminal has only stdout.
func (s *Session) CopyOutput(stdout, stderr io.Writer) error {
	err := s.copyFrames(stdout, stderr)

	// The connection ends with a reset if Docker has not read all input.
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return nil
	}
	return err
}

func (s *Session) copyFrames(stdout, stderr io.Writer) error {
	if s.hasTerminal {
		_, err := io.Copy(struct{ io.Writer }{stdout}, struct{ io.Reader }{s.output})
		return err
	}

	for {
		var header [8]byte // the number of the stream, three zeros, and the length
		if _, err := io.ReadFull(s.output, header[:]); err != nil {
			return err
		}

		out := stderr
		if header[0] == 1 {
			out = stdout
		}
		if _, err := io.CopyN(struct{ io.Writer }{out}, s.output, int64(binary.BigEndian.Uint32(header[4:]))); err != nil {
			return err
		}
	}
}

// Resize sets the size of the terminal.
func (s *Session) Resize(ctx context.Context, size Size) {
	query := url.Values{"h": {strconv.Itoa(size.Rows)}, "w": {strconv.Itoa(size.Columns)}}
	_, _ = s.client.call[struct{}](ctx, http.MethodPost, s.path+"/resize", query, nil) // the process may have ended
}

// processState is the state of a Session. Pid is 0 until the process has started, and ExitCode is nil until it has ended.
type processState struct {
	Pid      int
	ExitCode *int
}

// await returns the state of the process as soon as a condition holds.
func (s *Session) await(ctx context.Context, holds func(processState) bool) (processState, error) {
	for {
		state, err := s.client.get[processState](ctx, s.path+"/json", nil)
		if err != nil || holds(state) {
			return state, err
		}
		if !wake.Wait(ctx, time.After(20*time.Millisecond)) {
			return state, context.Cause(ctx)
		}
	}
}

// ExitCode waits for the end of the process.
func (s *Session) ExitCode(ctx context.Context) (int, error) {
	state, err := s.await(ctx, func(p processState) bool { return p.ExitCode != nil })
	if err != nil {
		return 0, err
	}
	return *state.ExitCode, nil
}

// HangUp sends SIGHUP and SIGCONT to the process and its group, as the kernel does when a terminal closes. It does nothing if the
// process has ended.
func (s *Session) HangUp(ctx context.Context) error {
	isKnown := func(p processState) bool { return p.Pid != 0 || p.ExitCode != nil }
	state, err := s.await(ctx, isKnown)
	if err != nil || state.ExitCode != nil {
		return err
	}

	group := openGroup(state.Pid, s.container)

	// If the process still runs, no other one had its PID while the group was opened.
	state, err = s.await(ctx, isKnown)
	for _, p := range group {
		if err == nil && state.ExitCode == nil {
			_ = p.Signal(syscall.SIGHUP) // it may have ended
			_ = p.Signal(syscall.SIGCONT)
		}
		_ = p.Release()
	}
	return err
}

// openGroup returns the members of a process group that run in a container. runc makes each process that it starts the leader of
// a group. Each result holds a pidfd, so that a signal cannot reach a later process with the same PID.
func openGroup(leader int, container string) (group []*os.Process) {
	isMember := func(pid int) bool {
		if id, err := syscall.Getpgid(pid); err != nil || id != leader {
			return false
		}

		cgroups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
		return bytes.Contains(cgroups, []byte(container))
	}

	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}

		p, _ := os.FindProcess(pid) // it never fails on Unix
		if isMember(pid) {
			group = append(group, p)
		} else {
			_ = p.Release()
		}
	}
	return group
}

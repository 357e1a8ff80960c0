package console

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
)

// fakeDocker has one container, and runs one command as a process of this machine.
type fakeDocker struct {
	container string
	command   *exec.Cmd
	conn      atomic.Pointer[net.Conn]
	pid       atomic.Int64
	code      atomic.Pointer[int]
	// ended is closed when the process and its children have closed their output.
	ended chan struct{}
}

// ownContainer is a container ID that the cgroups of each process contain.
const ownContainer = ":"

func (d *fakeDocker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch filepath.Base(r.URL.Path) {
	case "exec":
		var p docker.Process
		_ = json.NewDecoder(r.Body).Decode(&p)
		d.command = exec.Command(p.Cmd[0], p.Cmd[1:]...)
		fmt.Fprint(w, `{"Id": "1"}`)
	case "start":
		_, _ = io.Copy(io.Discard, r.Body)
		d.run(w)
	default:
		container := docker.Container{ID: d.container, State: docker.State{Status: docker.Running}}
		answers := map[string]any{
			"/containers/json": []docker.Container{container}, "/containers/" + d.container + "/json": container,
			"/exec/1/json": map[string]any{"Pid": d.pid.Load(), "ExitCode": d.code.Load()},
		}
		_ = json.NewEncoder(w).Encode(answers[r.URL.Path])
	}
}

func (d *fakeDocker) run(w http.ResponseWriter) {
	defer close(d.ended)
	conn, buffered, _ := http.NewResponseController(w).Hijack()
	defer conn.Close()
	d.conn.Store(&conn)
	fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")

	c := d.command
	c.Stdout, c.Stderr = frames{conn, 1}, frames{conn, 2}
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, _ := c.StdinPipe()
	if c.Start() != nil {
		return
	}
	d.pid.Store(int64(c.Process.Pid))

	go func() {
		_, _ = io.Copy(input, buffered.Reader)
		input.Close()
	}()
	_ = c.Wait()
	d.code.Store(new(c.ProcessState.ExitCode()))
}

// frames is one of the streams that share a connection.
type frames struct {
	out    io.Writer
	stream byte
}

func (f frames) Write(p []byte) (int, error) {
	_, _ = f.out.Write(append(binary.BigEndian.AppendUint32([]byte{f.stream, 0, 0, 0}, uint32(len(p))), p...))
	return len(p), nil
}

// login is the user's side of an Exec.
type login struct {
	Streams
	docker    *fakeDocker
	interrupt func()
	code      chan int
}

func startExec(t *testing.T, container, script string) login {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}

	// Under nohup, the command would inherit that SIGHUP is ignored. A signal that has a handler is reset at its start.
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}

	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })

	ctx, cancel := context.WithCancel(t.Context())
	l := login{docker: &fakeDocker{container: container, ended: make(chan struct{})}, interrupt: cancel, code: make(chan int, 1)}
	go func() { _ = http.Serve(listener, l.docker) }()

	var host Streams
	host.In, l.In, _ = os.Pipe()
	l.Out, host.Out, _ = os.Pipe()
	l.Err, host.Err, _ = os.Pipe()

	go func() {
		order := deploy.Order{Verb: deploy.Exec, Process: deploy.ExecOptions{Command: []string{"sh", "-c", script}}}
		code, err := Exec(ctx, docker.NewClientAt(socket), order, host)
		if err != nil {
			t.Error(err)
		}

		host.Out.Close()
		host.Err.Close()
		l.code <- code
	}()
	return l
}

func receive[T any](t *testing.T, c chan T, what string) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(30 * time.Second):
		t.Fatal("still not: " + what)
	}
	return value
}

func TestExecPassesStreamsAndExitCode(t *testing.T) {
	const data = "\x00\xff\x10\x11\r\n"
	l := startExec(t, ownContainer, "cat; echo done >&2; exit 255")
	fmt.Fprint(l.In, data)
	l.In.Close()

	code := receive(t, l.code, "Exec has returned")
	out, _ := io.ReadAll(l.Out)
	messages, _ := io.ReadAll(l.Err)
	if code != 255 || string(out) != data || string(messages) != "done\n" {
		t.Errorf("got %d, %q, %q", code, out, messages)
	}
}

func TestCommandEndsWithItsConnection(t *testing.T) {
	for name, end := range map[string]func(login){
		"signal": func(l login) { l.interrupt() },
		"pipes":  func(l login) { l.Out.Close(); l.Err.Close() },

		// Docker ends the output of a terminal as soon as its input ends.
		"output first": func(l login) {
			(*l.docker.conn.Load()).Close()
			l.Out.Close()
			l.Err.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := startExec(t, ownContainer, "sleep 60 & echo; wait")
			_, _ = l.Out.Read(make([]byte, 1))

			end(l)
			receive(t, l.docker.ended, "the shell and its child have ended")
			if code := receive(t, l.code, "Exec has returned"); code != exitHungUp {
				t.Errorf("got exit code %d", code)
			}
		})
	}
}

func TestHangUpSparesProcessesOutsideTheContainer(t *testing.T) {
	l := startExec(t, "another-container", "echo; exec sleep 60")
	_, _ = l.Out.Read(make([]byte, 1))

	l.interrupt()
	receive(t, l.code, "Exec has returned")

	// An earlier SIGHUP would have decided how the process ends.
	_ = syscall.Kill(int(l.docker.pid.Load()), syscall.SIGTERM)
	receive(t, l.docker.ended, "the process has ended")
	if got := l.docker.command.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != syscall.SIGTERM {
		t.Errorf("the process has ended by %v", got)
	}
}

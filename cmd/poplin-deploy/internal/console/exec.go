package console

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// connectionInterval is the time between two looks at the user's connection.
	connectionInterval = 250 * time.Millisecond
	// answerTimeout is how long Docker may take to tell the PID of a process, or its exit code after the end of the output.
	answerTimeout = 10 * time.Second

	// exitHungUp is the exit code of a process that SIGHUP has ended.
	exitHungUp = 128 + int(syscall.SIGHUP)
)

// shell is the command of an Exec that names none.
var shell = []string{"sh", "-c", "command -v bash >/dev/null && exec bash; exec sh"}

// Streams are the user's connection.
type Streams struct{ In, Out, Err *os.File }

// Exec runs a process in the first running container of a service, and returns its exit code. If ctx or the user's connection
// ends first, the process gets SIGHUP.
func Exec(ctx context.Context, engine *docker.Client, o deploy.Order, user Streams) (int, error) {
	container, err := chooseContainer(ctx, engine, o)
	if err != nil {
		return 0, err
	}

	process := docker.Process{Cmd: o.Process.Command, User: o.Process.User}
	if len(process.Cmd) == 0 {
		process.Cmd = shell
	}

	var terminal *docker.Size
	if o.Process.Terminal {
		before, err := term.MakeRaw(int(user.In.Fd()))
		if err != nil {
			return 0, fmt.Errorf("the input is no terminal: %w", err)
		}
		defer func() { _ = term.Restore(int(user.In.Fd()), before) }() // it may be closed

		terminal = new(user.size())
	}

	session, err := engine.Attach(ctx, container, process, terminal)
	if err != nil {
		return 0, err
	}
	defer session.Close()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if terminal != nil {
		go user.followSize(ctx, session)
	}
	return user.relay(ctx, session)
}

// relay copies the streams until the process or the connection ends.
func (user Streams) relay(ctx context.Context, session *docker.Session) (int, error) {
	var code int
	ended := make(chan error, 1)

	go session.CopyInput(user.In)
	go func() {
		err := session.CopyOutput(user.Out, user.Err)
		if err == nil {
			code, err = readExitCode(ctx, session)
		}
		ended <- err
	}()

	for ticks := time.Tick(connectionInterval); ; {
		select {
		case err := <-ended:
			if err != nil {
				err = errors.Join(err, hangUp(ctx, session))
			}
			return code, err

		case <-ctx.Done():
			return exitHungUp, hangUp(ctx, session)

		case <-ticks:
			// Without a terminal, sshd sends no signal, and only closes its pipes. One closed pipe may be that of `| head`.
			if isClosed(user.Out) && isClosed(user.Err) {
				return exitHungUp, hangUp(ctx, session)
			}
		}
	}
}

// readExitCode is for a process whose output has ended. Docker also ends that of a terminal when its input ends, or has
// the detach keys.
func readExitCode(ctx context.Context, session *docker.Session) (int, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerTimeout)
	defer cancel()

	code, err := session.ExitCode(ctx)
	if err != nil && ctx.Err() != nil {
		return 0, errors.New("the command has lost its connection to Docker, and gets SIGHUP")
	}
	return code, err
}

func hangUp(ctx context.Context, session *docker.Session) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerTimeout)
	defer cancel()

	if err := session.HangUp(ctx); err != nil {
		return fmt.Errorf("the command may still run in its container: %w", err)
	}
	return nil
}

// isClosed reports whether the other end of a pipe, a socket or a terminal is closed.
func isClosed(file *os.File) bool {
	polled := []unix.PollFd{{Fd: int32(file.Fd())}}
	_, _ = unix.Poll(polled, 0) // the caller asks again
	return polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}

func (user Streams) size() docker.Size {
	columns, rows, _ := term.GetSize(int(user.Out.Fd())) // zeros stand for an unknown size
	return docker.Size{Rows: rows, Columns: columns}
}

// followSize gives the process each size of the user's terminal. Docker before 23 ignores the size at the start.
func (user Streams) followSize(ctx context.Context, session *docker.Session) {
	changes := make(chan os.Signal, 1)
	signal.Notify(changes, syscall.SIGWINCH)
	defer signal.Stop(changes)

	for ok := true; ok; ok = wake.Wait(ctx, changes) {
		session.Resize(ctx, user.size())
	}
}

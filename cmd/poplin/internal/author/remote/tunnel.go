package remote

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

// TunnelCommand is the subcommand of Command that calls ServeTunnel.
const TunnelCommand = "tunnel"

// The pauses between attempts to log in again. Firewalls block addresses that log in often.
const (
	firstPause = 2 * time.Second
	maxPause   = time.Minute
)

// The first byte that the host sends on a connection. The cause follows isRefused.
const (
	isConnected = '+'
	isRefused   = '-'
)

// Tunnel leads to the socket of a host's daemon. All connections share one login, which may cost the user a password.
type Tunnel struct {
	// Release is the version of the host's program.
	Release string

	host   Host
	runDir string
	link   atomic.Pointer[link]

	stop context.CancelFunc
	done chan struct{}
}

// link is the session of one login.
type link struct {
	*yamux.Session
	ssh     *session
	release string
}

// OpenTunnel logs in. If the connection breaks, as when a laptop sleeps, the Tunnel logs in again, but asks no questions.
func (h Host) OpenTunnel(ctx context.Context, runDir string) (*Tunnel, error) {
	ctx, stop := context.WithCancel(ctx)
	t := &Tunnel{host: h, runDir: runDir, stop: stop, done: make(chan struct{})}
	if err := t.logIn(ctx); err != nil {
		stop()
		return nil, err
	}

	t.Release = t.link.Load().release
	go t.maintain(ctx)

	if err := record.CheckRelease(h.Destination, t.Release); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// Close ends ssh.
func (t *Tunnel) Close() {
	t.stop()
	<-t.done
}

func (t *Tunnel) logIn(ctx context.Context, options ...string) error {
	s, err := t.host.newSession(ctx, options, []string{Command, TunnelCommand, t.runDir})
	if err != nil {
		return err
	}

	in, inErr := s.StdinPipe()
	out, outErr := s.StdoutPipe()
	if err := cmp.Or(inErr, outErr); err != nil {
		return err
	}
	if err := s.Start(); err != nil {
		return s.explain(err)
	}

	reader := bufio.NewReader(out)
	for {
		line, _, err := reader.ReadLine()
		if err != nil {
			return cmp.Or(s.explain(s.Wait()), errNoAnswer(t.host))
		}

		if release, ok := strings.CutPrefix(string(line), marker); ok {
			streams, _ := yamux.Client(pipes{reader, in, out}, streamSettings()) // the settings are valid
			t.link.Store(&link{Session: streams, ssh: s, release: release})
			return nil
		}
	}
}

// maintain replaces broken links until ctx ends.
func (t *Tunnel) maintain(ctx context.Context) {
	defer close(t.done)

	for {
		l := t.link.Load()
		wake.Wait(ctx, l.CloseChan())
		_ = l.ssh.Cancel() // it may have ended
		_ = l.ssh.Wait()   // it has printed the cause

		for pause := firstPause; ; pause = min(2*pause, maxPause) {
			if !wake.Wait(ctx, time.After(pause)) {
				return
			}
			if t.logIn(ctx, "-o", "BatchMode=yes") == nil {
				break
			}
		}
	}
}

// Dial connects to the daemon.
func (t *Tunnel) Dial(ctx context.Context) (net.Conn, error) {
	broken := fmt.Errorf("the connection to %s is broken", t.host.Destination)

	stream, err := t.link.Load().Open()
	if err != nil {
		return nil, broken
	}
	defer context.AfterFunc(ctx, func() { _ = stream.SetDeadline(time.Now()) })()

	var first [1]byte
	if _, err = io.ReadFull(stream, first[:]); err == nil && first[0] == isConnected {
		return stream, nil
	}

	defer stream.Close()
	if err != nil {
		return nil, broken
	}

	cause, _ := io.ReadAll(io.LimitReader(stream, 1024))
	return nil, fmt.Errorf("on %s: %s", t.host.Destination, cause)
}

// ServeTunnel is the host's side of a Tunnel. It returns when the input or ctx ends.
func ServeTunnel(ctx context.Context, in io.Reader, out io.Writer, release, socket string) error {
	if _, err := fmt.Fprintf(out, "\n%s%s\n", marker, release); err != nil {
		return err
	}

	streams, err := yamux.Server(pipes{in, out, io.NopCloser(in)}, streamSettings())
	if err != nil {
		return err
	}

	for {
		stream, err := streams.AcceptStreamWithContext(ctx)
		if err != nil {
			return nil
		}
		go relay(stream, socket)
	}
}

// relay copies until one side ends. The HTTP client reports what is missing then.
func relay(stream net.Conn, socket string) {
	defer stream.Close()

	daemon, err := net.Dial("unix", socket)
	if err != nil {
		fmt.Fprintf(stream, "%c%s: %v", isRefused, socket, errors.Unwrap(err))
		return
	}

	go func() {
		defer daemon.Close()
		_, _ = io.Copy(daemon, stream)
	}()

	_, _ = stream.Write([]byte{isConnected})
	_, _ = io.Copy(stream, daemon)
}

// pipes are the standard streams of a process as one connection. Close must end a Read.
type pipes struct {
	io.Reader
	io.Writer
	io.Closer
}

func streamSettings() *yamux.Config {
	c := yamux.DefaultConfig()
	c.LogOutput = io.Discard
	c.ConnectionWriteTimeout = time.Minute // documents can fill a slow line
	return c
}

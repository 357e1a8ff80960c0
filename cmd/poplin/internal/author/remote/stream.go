package remote

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
)

// Streams are the input and output of a request of Command that handles data, or a user's terminal.
type Streams struct {
	// In may be nil. A login that fails reads nothing of it.
	In  *os.File
	Out io.Writer
	// IsRaw passes the standard error and the exit code on as they are. HasTerminal gives the request a terminal.
	IsRaw, HasTerminal bool
}

// Start logs in, and returns when the host has called BeginStream. wait returns when all output is written.
func (h Host) Start(ctx context.Context, streams Streams, request ...string) (wait func() error, err error) {
	var options []string
	if streams.HasTerminal {
		options = []string{"-tt", "-o", "LogLevel=ERROR"}
	}

	log := h.Log
	if streams.IsRaw {
		h.Log = io.Discard
	}
	s, err := h.newSession(ctx, options, append([]string{Command}, request...))
	if err != nil {
		return nil, err
	}
	if streams.IsRaw {
		s.Stderr = io.MultiWriter(log, &limitedWriter{s.messages, maxGreeting})
	}

	// With a pipe of its own, exec would cut the output off if its reader is slow.
	output, input, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	if s.Stdout = input; streams.In != nil {
		s.Stdin = streams.In
	}

	err = s.Start()
	input.Close()
	if err != nil {
		return nil, errors.Join(s.explain(err), output.Close())
	}

	reader := bufio.NewReaderSize(output, maxGreeting)
	if greeting, hasBegun := awaitMarker(reader); !hasBegun {
		output.Close()
		err := s.Wait()
		if streams.HasTerminal { // it has the messages, too
			s.host.Log = log
			_, _ = io.WriteString(s.messages, greeting)
		}
		return nil, cmp.Or(s.explain(err), errNoAnswer(h))
	}
	return s.copyOutput(streams, reader, output), nil
}

// maxGreeting limits what is kept of the output before a stream.
const maxGreeting = 64 << 10

// awaitMarker reads up to the end of the marker's line, and returns what was before.
func awaitMarker(r *bufio.Reader) (greeting string, isFound bool) {
	for {
		line, _, err := r.ReadLine()
		if err != nil || strings.HasPrefix(string(line), marker) {
			return greeting, err == nil
		}
		if len(greeting) < maxGreeting {
			greeting += string(line) + "\n"
		}
	}
}

// copyOutput copies in the background, and returns the function that waits for the end.
func (s *session) copyOutput(streams Streams, from io.Reader, pipe io.Closer) (wait func() error) {
	copied := make(chan error, 1)
	go func() {
		_, err := io.Copy(struct{ io.Writer }{streams.Out}, struct{ io.Reader }{from})
		if pipe.Close(); err != nil {
			_ = s.Cancel() // it may have ended
		}
		copied <- err
	}()

	return func() error {
		copyErr := <-copied
		err := s.Wait()
		_ = s.messages.flush() // there is no other place for messages

		switch exit, hasExited := errors.AsType[*exec.ExitError](err); {
		case s.ctx.Err() != nil, copyErr != nil, !hasExited:
			return cmp.Or(context.Cause(s.ctx), copyErr)
		case !exit.Exited() || (exit.ExitCode() == exitSSH && !streams.IsRaw):
			return fmt.Errorf("the connection to %s has broken", s.host.Destination)
		default:
			return &ExitError{Code: exit.ExitCode()}
		}
	}
}

// BeginStream is the host's side of Start. All output after it belongs to the request.
func BeginStream(out io.Writer) error {
	_, err := fmt.Fprintf(out, "\n%s\n", marker)
	return err
}

// limitedWriter drops all but its first bytes.
type limitedWriter struct {
	out  io.Writer
	left int
}

func (w *limitedWriter) Write(p []byte) (int, error) {
	kept := p[:min(len(p), w.left)]
	w.left -= len(kept)

	_, err := w.out.Write(kept)
	return len(p), err
}

package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
)

// Command is the hidden command with which a host serves this package. Programs of other releases call it, so its
// requests and answers only gain fields.
const Command = "remote"

// marker starts the first line of that command. Anything before it comes from the profile of the user's shell.
const marker = "poplin-remote/1 "

// ConnectionVariable is the environment variable in which sshd names both ends of a connection. sudo removes it, so Call
// passes its value as a last argument.
const ConnectionVariable = "SSH_CONNECTION"

// Procedure is a subcommand of Command that answers one request. Both are JSON on its standard streams, so they may be secret.
type Procedure[Request, Answer any] string

// Call sends a request to a host.
func (p Procedure[Request, Answer]) Call(ctx context.Context, h Host, request Request) (answer Answer, err error) {
	input, err := json.Marshal(request)
	if err != nil {
		return answer, err
	}

	s, err := h.newSession(ctx, nil, []string{Command, string(p)})
	if err != nil {
		return answer, err
	}

	// The last argument of ssh is the command line for the host's shell.
	s.Args[len(s.Args)-1] += ` "$` + ConnectionVariable + `"`

	var output string
	s.Stdin = bytes.NewReader(input)
	s.Stdout = &lineWriter{write: func(line string) error {
		if rest, ok := strings.CutPrefix(line, marker); ok {
			output = rest
		}
		return nil
	}}
	if err := s.explain(s.Run()); err != nil {
		return answer, err
	}

	if json.Unmarshal([]byte(output), &answer) != nil {
		return answer, errNoAnswer(h)
	}
	return answer, nil
}

func errNoAnswer(h Host) error {
	return fmt.Errorf("%s has not answered as Poplin does; check that `ssh %[1]s poplin version` works", h.Destination)
}

// Serve is the host's side of Call. It refuses a request of which it would ignore a part.
func (Procedure[Request, Answer]) Serve(in io.Reader, out io.Writer, handle func(Request) (Answer, error)) error {
	var request Request
	decoder := json.NewDecoder(io.LimitReader(in, maxMessage))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&request); err != nil {
		return fmt.Errorf("the host does not understand the request (%w); use the same release of Poplin on both sides", err)
	}

	answer, err := handle(request)
	if err != nil {
		return err
	}

	output, err := json.Marshal(answer)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "\n%s%s\n", marker, output)
	return err
}

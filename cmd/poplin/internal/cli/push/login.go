package push

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// session is a login on a host.
type session struct {
	destination string
	hello       hello

	input   *os.File
	reports *json.Decoder
	// end closes the input, and returns why ssh has ended.
	end func() error
}

// hostError is a failure that a host has reported.
type hostError struct{ report }

func (e hostError) Error() string {
	var text strings.Builder
	e.Diagnostics.WriteText(&text, false)
	return e.report.Error + "\n" + text.String()
}

// needsAnswer matches the failures of ssh that an answer of the user may prevent.
var needsAnswer = regexp.MustCompile(`Permission denied \(|Host key verification failed`)

// logIn returns a session with the host of a node.
//
// All logins begin at the same time, so they must ask no questions. One that fails without them is repeated, alone on the terminal.
func (p *pusher) logIn(ctx context.Context, n *schema.Node) (s *session, err error) {
	var failures []error
	for _, way := range p.waysTo(ctx, n) {
		way.Options = append(way.Options, "-o", "ConnectTimeout=10")
		quiet := way
		quiet.Options = append([]string{"-o", "BatchMode=yes"}, way.Options...)

		done := p.pace()
		s, err = openWithin(ctx, quiet, min(p.timeout, helloTimeout))
		done()

		if err != nil && needsAnswer.MatchString(err.Error()) && hasTerminal() {
			p.terminal.Lock()
			s, err = open(ctx, way)
			p.terminal.Unlock()
		}

		if err == nil {
			if err = s.hello.checkIs(n); err == nil {
				return s, nil
			}
			s.close()
			err = fmt.Errorf("%s %w", way.Destination, err)
		}
		failures = append(failures, err)
	}
	return nil, cmp.Or(context.Cause(ctx), errors.Join(failures...))
}

func hasTerminal() bool {
	tty, err := os.Open("/dev/tty")
	return err == nil && tty.Close() == nil
}

// maxLogins is below the 10 logins at a time at which the sshd of a jump host begins to drop some.
const maxLogins = 8

// pace waits until another login may begin. One that takes over a second no longer counts, because its host may be down.
func (p *pusher) pace() (done func()) {
	p.logins <- struct{}{}
	done = sync.OnceFunc(func() { <-p.logins })
	time.AfterFunc(time.Second, done)
	return done
}

// waysTo returns the logins to try for a node, the best one first.
func (p *pusher) waysTo(ctx context.Context, n *schema.Node) []remote.Host {
	to := remote.Node{Name: n.Meta.Name.Name, RunDir: cmdutil.DefaultRunDir}
	if len(n.Addresses) > 0 {
		to.Address = n.Addresses[0].String()
	}

	// A host on which root logs in may lack sudo.
	login := n.Meta.Annotations[schema.PushHostAnnotation]
	ways := []remote.Host{{Destination: login, Sudo: p.sudo && !strings.HasPrefix(strings.TrimPrefix(login, "ssh://"), "root@")}}
	if login == "" {
		ways = remote.DirectWays(ctx, to, p.sudo)
	}
	if p.via != "" {
		ways = slices.Insert(ways, 0, remote.Host{Destination: p.via, Sudo: p.sudo}.WaysTo(ctx, to)[0])
	}
	return ways
}

// checkIs returns an error unless the host is that of a Node. Two clusters, such as staging and production, may have the same names.
func (h hello) checkIs(n *schema.Node) error {
	name := n.Meta.Name.Name
	hasAddress := len(lists.Without(n.Addresses, h.Addresses)) < len(n.Addresses)
	hasKey := n.PublicKey != "" && slices.Contains(h.PublicKeys, n.PublicKey)

	switch {
	case h.Node != name:
		return fmt.Errorf("is the node %s, and not %s; correct ~/.ssh/config, the Node at %s, or the hostname", h.Node, name, n.Place)
	case !hasAddress && !hasKey:
		return fmt.Errorf("has neither an address nor the key of the Node at %s, so it may belong to another cluster", n.Place)
	}
	return nil
}

// helloTimeout limits a login without questions. ssh has no limit for a profile or a home directory that hangs.
const helloTimeout = 30 * time.Second

// openWithin is open with a limit for the login, but not for the session.
func openWithin(ctx context.Context, h remote.Host, limit time.Duration) (*session, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer time.AfterFunc(limit, func() { cancel(fmt.Errorf("%s has not answered within %s", h.Destination, limit)) }).Stop()
	return open(ctx, h)
}

// open logs in one way, and reads the host's hello.
func open(ctx context.Context, h remote.Host) (*session, error) {
	theirs, input, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	// The messages of ssh, such as a banner, matter only after a failure.
	var log bytes.Buffer
	h.Log = &log
	reports, output := io.Pipe()

	wait, err := h.Start(ctx, remote.Streams{In: theirs, Out: output}, hostCommand)
	theirs.Close()
	if err != nil {
		input.Close()
		return nil, explain(h, err, &log)
	}

	ended := make(chan error, 1)
	go func() {
		ended <- wait()
		output.Close()
	}()

	s := &session{destination: h.Destination, input: input, reports: json.NewDecoder(reports)}
	s.end = sync.OnceValue(func() error {
		input.Close()
		reports.Close()
		return explain(h, <-ended, &log)
	})

	if s.reports.Decode(&s.hello) != nil {
		return nil, s.end()
	}
	return s, nil
}

// explain returns the error of a login that has ended too early, with the messages of ssh and of the host.
func explain(h remote.Host, err error, log *bytes.Buffer) error {
	_, message := exit.Status(cmdutil.RemoteError(h, err))
	if failure, ok := errors.AsType[*remote.ExitError](err); ok && failure.Code == exit.Usage {
		message = "upgrade Poplin on " + h.Destination + ", or use rsync"
	}
	return errors.New(strings.TrimSpace(cmp.Or(message, "the host has ended the push") + "\n" + log.String()))
}

func (s *session) close() { _ = s.end() } // the outcome is known by then

func (s *session) send(message any) error { return json.NewEncoder(s.input).Encode(message) }

// receive returns the host's next report.
func (s *session) receive() (r report, err error) {
	if s.reports.Decode(&r) != nil {
		return r, s.end()
	}
	if r.Error != "" {
		return r, hostError{r}
	}
	return r, nil
}

func (s *session) ask(o offer) (report, error) {
	if err := s.send(o); err != nil {
		s.input.Close() // receive tells the cause
	}
	return s.receive()
}

//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"regexp"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema/lists"
)

// attemptsAtOnce is far below the lengths of the kernel's queues, so that none overflows.
const attemptsAtOnce = 128

// dialAttempt is one connection of a dial.
type dialAttempt struct {
	*labDial
	outcome *dialOutcome
	fd      int
}

// isComplete reports whether each endpoint has got a connection. If some outcomes look alike, that is not certain,
// and the probability of the opposite is below one in a million.
func (o dialOutcome) isComplete(endpoints int) bool {
	distinct, n := len(o.Servers), float64(endpoints)
	if o.Failed {
		distinct++
	}
	return distinct >= max(endpoints, 1) || o.Tries > 0 && n*math.Pow(1-1/n, float64(o.Tries)) < 1e-6
}

// dialAll repeats each dial until its outcome is complete.
func (d *dialerState) dialAll(dials []labDial) ([]dialOutcome, error) {
	outcomes := make([]dialOutcome, len(dials))

	for {
		var attempts []*dialAttempt
		for i := range dials {
			if !outcomes[i].isComplete(dials[i].Endpoints) {
				for range max(dials[i].Endpoints, 1) {
					attempts = append(attempts, &dialAttempt{labDial: &dials[i], outcome: &outcomes[i]})
				}
			}
		}
		if len(attempts) == 0 {
			return outcomes, nil
		}

		for batch := range slices.Chunk(attempts, attemptsAtOnce) {
			if err := d.attempt(batch); err != nil {
				return nil, err
			}
		}
	}
}

// forgetConnections empties the conntrack tables of the nodes. An entry of an earlier connection could let a new one pass.
func (d *dialerState) forgetConnections() error {
	for _, node := range reachedNodes {
		if err := errors.Join(d.enter(node), netlink.ConntrackTableFlush(netlink.ConntrackTable)); err != nil {
			return err
		}
	}
	return nil
}

// attempt tries some connections at once.
func (d *dialerState) attempt(batch []*dialAttempt) error {
	for i, a := range batch {
		if i == 0 || a.Place != batch[i-1].Place {
			if err := d.enter(a.Place); err != nil {
				return err
			}
		}

		if err := a.connect(); err != nil {
			return fmt.Errorf("%+v: %w", a.labDial, err)
		}
		defer unix.Close(a.fd)
	}

	if err := d.awaitKernel(); err != nil {
		return err
	}
	d.answerDatagrams()
	if err := d.awaitKernel(); err != nil {
		return err
	}

	var connected []*dialAttempt
	for _, a := range batch {
		if a.request() {
			connected = append(connected, a)
		}
	}
	return awaitAnswers(connected)
}

// connect sends the first packet. It returns only errors that are not the answer of a rule or a route.
func (a *dialAttempt) connect() (err error) {
	a.outcome.Tries++
	kind := unix.SOCK_STREAM
	if a.UDP {
		kind = unix.SOCK_DGRAM
	}

	if a.fd, err = unix.Socket(unix.AF_INET, kind|unix.SOCK_NONBLOCK, 0); err != nil {
		return err
	}

	// A reset leaves nothing in TIME_WAIT.
	err = unix.SetsockoptLinger(a.fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	if a.Source.IsValid() {
		err = errors.Join(err, unix.SetsockoptInt(a.fd, unix.SOL_SOCKET, unix.SO_MARK, a.Mark),
			unix.SetsockoptInt(a.fd, unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1),
			unix.Bind(a.fd, socketAddress(netip.AddrPortFrom(a.Source, 0))))
	}
	if err != nil {
		return err
	}

	if err = unix.Connect(a.fd, socketAddress(a.To)); err == nil && a.UDP {
		_, err = unix.Write(a.fd, []byte{0})
	}
	if err == nil || slices.Contains([]error{unix.EINPROGRESS, unix.ECONNREFUSED, unix.EHOSTUNREACH, unix.ENETUNREACH, unix.EPERM}, err) {
		return nil
	}
	return err
}

// request sends the request if the handshake has succeeded, and reports whether an answer is to come.
func (a *dialAttempt) request() bool {
	if a.UDP {
		a.readAnswer()
		return false
	}

	text := "GET " + cmp.Or(a.Path, "/") + " HTTP/1.1\r\nHost: " + cmp.Or(a.Host, "unknown.test") + "\r\n\r\n"
	switch err := unix.Send(a.fd, []byte(text), unix.MSG_NOSIGNAL); {
	case err != nil:
		a.outcome.Failed = true
	case a.To == reachedResolver:
		a.outcome.Servers = []string{unnamedServer}
	default:
		return true
	}
	return false
}

// serverHeader also matches the answer to the request for markerHost.
var serverHeader = regexp.MustCompile(`(?:X-Server|Location): (\S+)`)

func (a *dialAttempt) readAnswer() {
	var answer [512]byte
	n, _ := unix.Read(a.fd, answer[:])

	switch match := serverHeader.FindSubmatch(answer[:max(n, 0)]); {
	case match != nil:
		a.outcome.Servers = lists.AppendNew(a.outcome.Servers, string(match[1]))
	case n > 0 && a.Host == "":
		a.outcome.Servers = lists.AppendNew(a.outcome.Servers, unnamedServer)
	default:
		a.outcome.Failed = true
	}
}

// awaitAnswers reads the answers on established connections. A missing one is an error, unless it is not awaited.
func awaitAnswers(list []*dialAttempt) error {
	const grace = 20 * time.Millisecond
	deadline := time.Now().Add(2 * minTimeout) // a proxy tries for 30 seconds

	for len(list) > 0 {
		fds := lists.Map(list, func(a *dialAttempt) unix.PollFd { return unix.PollFd{Fd: int32(a.fd), Events: unix.POLLIN} })
		ready, err := unix.Poll(fds, int(grace.Milliseconds()))
		awaited := slices.IndexFunc(list, func(a *dialAttempt) bool { return !a.Unawaited })

		switch {
		case err != nil && !errors.Is(err, unix.EINTR):
			return err
		case awaited >= 0 && time.Now().After(deadline):
			return fmt.Errorf("%+v: the handshake has succeeded, but no answer follows", list[awaited].labDial)
		}

		var rest []*dialAttempt
		for i, a := range list {
			if fds[i].Revents != 0 || ready == 0 && awaited < 0 {
				a.readAnswer()
			} else {
				rest = append(rest, a)
			}
		}
		list = rest
	}
	return nil
}

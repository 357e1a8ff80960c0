package linux

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// dumpTimeout is how long a dump is repeated when changes interrupt it.
const dumpTimeout = time.Second

// conn is an rtnetlink connection to one network namespace. It is not safe
// for concurrent use.
type conn struct {
	*netlink.Handle
	raw *nl.SocketHandle // for messages that the handle has no method for
	// foreign caches routes that are not managed, by family and destination.
	// It is valid during one plan; nil: not read.
	foreign map[int]map[netip.Prefix]netlink.Route
	// foundLink is the last result of findLink in the plan that is being applied. An operation on a link resets it.
	foundLink kernelLink
}

// newConn connects to the network namespace of the calling thread.
func newConn() (*conn, error) {
	h, err := netlink.NewHandleAt(netns.None(), unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("rtnetlink: %w", err)
	}
	raw, err := nl.GetNetlinkSocketAt(netns.None(), netns.None(), unix.NETLINK_ROUTE)
	if err != nil {
		h.Close()
		return nil, fmt.Errorf("rtnetlink: %w", err)
	}
	_ = raw.SetExtAck(true)
	return &conn{Handle: h, raw: &nl.SocketHandle{Socket: raw}}, nil
}

func (c *conn) Close() {
	c.Handle.Close()
	c.raw.Close()
}

// dump calls read again if a change interrupted the dump.
func dump[T any](read func() (T, error)) (T, error) {
	for start := time.Now(); ; {
		out, err := read()
		if !errors.Is(err, netlink.ErrDumpInterrupted) || time.Since(start) > dumpTimeout {
			return out, err
		}
	}
}

// request sends a message for which the library has no function, and returns
// the replies.
func (c *conn) request(kind, flags int, data ...nl.NetlinkRequestData) ([][]byte, error) {
	return dump(func() ([][]byte, error) {
		req := nl.NewNetlinkRequest(kind, flags)
		req.Data = data
		req.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_ROUTE: c.raw}
		return req.Execute(unix.NETLINK_ROUTE, 0)
	})
}

// ignore returns nil if err is one of the expected errors, and err otherwise.
func ignore(err error, expected ...error) error {
	if slices.ContainsFunc(expected, func(target error) bool { return errors.Is(err, target) }) {
		return nil
	}
	return err
}

package health

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

// host probes the pods of this host.
type host struct {
	enter func(netns string, fn func() error) error
	// commands allows exec probes.
	commands bool
}

// errNoCommands is the error of exec probes that are not allowed.
var errNoCommands = errors.New("exec probes are disabled on this node (see poplin run --exec-probes)")

// inNetns runs fn in a pod's network namespace.
func (h *host) inNetns(pod Pod, fn func() error) error {
	if pod.Netns == "" {
		return fn()
	}
	return h.enter(pod.Netns, fn)
}

// probe implements checker.
func (h *host) probe(ctx context.Context, pod Pod, p schema.Probe) error {
	switch {
	case p.Exec != nil && !h.commands:
		return errNoCommands
	case p.Exec != nil:
		return h.run(ctx, pod, p.Exec)
	case p.HTTP != nil:
		return h.get(ctx, pod, *p.HTTP)
	case p.TCP != nil && p.GRPC != nil:
		return h.checkGRPC(ctx, pod, p)
	case p.TCP != nil:
		at, err := address(pod, p.TCP.Host, p.TCP.Port)
		if err != nil {
			return err
		}
		c, err := h.connect(ctx, pod, at)
		if err != nil {
			return err
		}
		return c.Close()
	}
	return errors.New("no action")
}

// address returns the address that a probe connects to.
func address(pod Pod, at netip.Addr, port uint16) (netip.AddrPort, error) {
	if !at.IsValid() {
		if len(pod.Addresses) == 0 {
			return netip.AddrPort{}, errors.New("the pod has no address")
		}
		at = pod.Addresses[0]
	}
	return netip.AddrPortFrom(at, port), nil
}

// openPortCheck implements checker.
func (h *host) openPortCheck(pod Pod) (portCheck, error) {
	var out portCheck
	err := h.inNetns(pod, func() error {
		link, local := linkWith(pod.Addresses)
		if link == 0 && pod.Netns != "" {
			return errors.New("the pod's address is not on a link yet")
		}
		d, err := openDiag(link, local...)
		if errors.Is(err, errNoDiag) {
			out = assumeListening{}
			return nil
		}
		out = d
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// linkWith returns the index of the thread's link with one of the addresses.
// It is 0 for none and for loopback, which receives nothing from outside.
// all has the addresses of all links that are not link-local.
func linkWith(addresses []netip.Addr) (index int, all []netip.Addr) {
	links, err := net.Interfaces()
	if err != nil {
		return 0, nil
	}

	for _, l := range links {
		linkAddresses, err := l.Addrs()
		if err != nil {
			continue
		}

		for _, a := range linkAddresses {
			p, err := netip.ParsePrefix(a.String())
			if err != nil {
				continue
			}
			if index == 0 && l.Flags&net.FlagLoopback == 0 && slices.Contains(addresses, p.Addr()) {
				index = l.Index
			}
			if !p.Addr().IsLinkLocalUnicast() {
				all = append(all, p.Addr())
			}
		}
	}
	return index, all
}

// assumeListening reports a listener on every port, for kernels without
// inet_diag.
type assumeListening struct{}

func (assumeListening) missing([]netip.Addr, []uint16) ([]uint16, error) { return nil, nil }
func (assumeListening) elsewhere(uint16) netip.Addr                      { return netip.Addr{} }
func (assumeListening) Close() error                                     { return nil }

// connect opens a TCP connection from a pod's namespace. The dialer creates the
// socket of an address, unlike that of a name, on the calling thread.
func (h *host) connect(ctx context.Context, pod Pod, to netip.AddrPort) (net.Conn, error) {
	var c net.Conn
	err := h.inNetns(pod, func() (err error) {
		c, err = new(net.Dialer).DialContext(ctx, "tcp", to.String())
		return err
	})
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		err = errno // without the address and the names of system calls
	}
	if err != nil {
		return nil, connectError{to, err}
	}
	return c, nil
}

// connectError is the error of a connection that was not established.
type connectError struct {
	to  netip.AddrPort
	err error
}

func (e connectError) Error() string { return fmt.Sprintf("connecting to %s: %v", e.to, e.err) }
func (e connectError) Unwrap() error { return e.err }

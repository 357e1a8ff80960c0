package traffic

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestIdleBetweenPackets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		changes, packets := make(chan string, 10), make(chan error)

		w := New(func(isIdle bool) { changes <- fmt.Sprint(isIdle, " ", time.Since(start)) }, slog.New(slog.DiscardHandler))
		w.listen = func(ctx context.Context, _ string, _ []netip.Prefix) error {
			select {
			case err := <-packets:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		w.set([]string{"a", "b"}, nil)
		go w.Run(t.Context())

		time.Sleep(time.Minute)
		for range 6 { // each waits until the links are watched again
			packets <- errUsed
			time.Sleep(time.Second)
		}
		for range 3 {
			packets <- errors.New("the link is down")
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)

		var got []string
		for len(changes) > 0 {
			got = append(got, <-changes)
		}
		if want := []string{"true 25s", "false 1m0s", "true 2m45s"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestNotIdleWithoutLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		go New(func(bool) { t.Error("an overlay that is not watched has become idle") }, slog.New(slog.DiscardHandler)).Run(t.Context())
		time.Sleep(time.Hour)
	})
}

// TestOnlyPacketsOfPodsCount lets the kernel run the filter.
func TestOnlyPacketsOfPodsCount(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}

	lo, err := netlink.LinkByName("lo")
	if err == nil {
		err = netlink.LinkSetUp(lo)
	}
	for _, text := range []string{"fd00:10:244:1::1/128", "fd00:10:245:1::1/128"} {
		address, _ := netlink.ParseAddr(text)
		address.Flags = unix.IFA_F_NODAD
		err = errors.Join(err, netlink.AddrAdd(lo, address))

		// The kernel adds this route only later, and discards packets to the address until then.
		local := &netlink.Route{LinkIndex: lo.Attrs().Index, Dst: address.IPNet, Table: unix.RT_TABLE_LOCAL, Type: unix.RTN_LOCAL}
		err = errors.Join(err, netlink.RouteReplace(local))
	}
	if err != nil {
		t.Fatal(err)
	}

	ranges := []netip.Prefix{netip.MustParsePrefix("127.244.0.0/15"), netip.MustParsePrefix("fd00:10:244::/48")}
	for _, test := range []struct {
		network, to string
		data        []byte
		counts      bool
	}{
		{"udp", "127.245.1.1:9", []byte{0}, true},
		{"udp", "127.246.1.1:9", []byte{0}, false},
		{"udp", "[fd00:10:244:1::1]:9", []byte{0}, true},
		{"udp", "[fd00:10:245:1::1]:9", []byte{0}, false},
		{"ip4:icmp", "127.244.1.1", []byte{8, 0, 0xf7, 0xff, 0, 0, 0, 0}, false},
		{"ip4:icmp", "127.244.1.1", []byte{8, 0, 0xf7, 0xfe, 0, 0, 0, 1}, true},
		{"ip6:ipv6-icmp", "fd00:10:244:1::1", []byte{128, 0, 0, 0, 0, 0, 0, 0}, false},
		{"ip6:ipv6-icmp", "fd00:10:244:1::1", []byte{128, 0, 0, 0, 0, 7, 0, 0}, true},
	} {
		watcher, err := openSocket("lo", ranges)
		if err != nil {
			t.Fatal(err)
		}
		defer watcher.Close()

		sender, err := net.Dial(test.network, test.to)
		if err != nil {
			t.Fatal(err)
		}
		defer sender.Close()
		if _, err := sender.Write(test.data); err != nil {
			t.Fatal(err)
		}

		// The socket gets an outgoing packet during the call that sends it.
		raw, _ := watcher.SyscallConn()
		raw.Control(func(fd uintptr) { _, _, err = unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_DONTWAIT) })
		if (err == nil) != test.counts {
			t.Errorf("%s to %s with %v: %v", test.network, test.to, test.data, err)
		}
	}
}

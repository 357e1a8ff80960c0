//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/vishvananda/netlink"
)

// delay is a program for scripts: delay LINK DURATION creates a link that returns each packet after that
// time, until it is killed. Many kernels lack netem.
func delay() {
	fmt.Fprintln(os.Stderr, "delay:", delayPackets(os.Args[1:]))
	os.Exit(1)
}

func delayPackets(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: delay LINK DURATION")
	}
	duration, err := time.ParseDuration(args[1])
	if err != nil {
		return err
	}

	link := &netlink.Tuntap{
		LinkAttrs: netlink.LinkAttrs{Name: args[0]}, Mode: netlink.TUNTAP_MODE_TUN, Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true,
	}
	if err := netlink.LinkAdd(link); err != nil {
		return err
	}

	for device := link.Fds[0]; ; {
		packet := make([]byte, 2048)
		n, err := device.Read(packet)
		if err != nil {
			return err
		}
		time.AfterFunc(duration, func() { _, _ = device.Write(packet[:n]) })
	}
}

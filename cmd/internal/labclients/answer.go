//go:build linux

package main

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
)

// answer is a program for scripts: answer NAME PORT answers on a TCP and UDP
// port, like the lab's servers in pods, on a host without a daemon.
func answer() {
	name, port := os.Args[1], os.Args[2]
	text := func(client string) string {
		from, _ := netip.ParseAddrPort(client) // the kernel's text is valid
		return fmt.Sprintf("%s %s\n", name, from.Addr().Unmap())
	}
	packets, err := net.ListenPacket("udp", ":"+port)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	go func() {
		buffer := make([]byte, 1500)
		for {
			_, from, err := packets.ReadFrom(buffer)
			if err != nil {
				return
			}
			_, _ = packets.WriteTo([]byte(text(from.String())), from) // the client reports a missing answer
		}
	}()
	err = http.ListenAndServe(":"+port, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, text(r.RemoteAddr))
	}))
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

//go:build linux

package main

import (
	"fmt"
	"log"
	"net"
	"net/netip"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"

	"github.com/poplin-net/poplin/reconciler/linux"
)

// mesh is a program for scripts. It connects each pair of this host's pods once in each family,
// and prints how long the handshakes took. It fails if a connection does.
func mesh() {
	debug.SetGCPercent(-1)                     // collections would count as delays of the network
	pods, _ := filepath.Glob("/run/netns/*_*") // the pattern is valid

	for _, network := range []string{"tcp4", "tcp6"} {
		var servers []net.Listener
		var times []time.Duration

		for _, pod := range pods {
			err := linux.EnterPath(pod, func() error {
				for _, server := range servers {
					start := time.Now()
					conn, err := net.DialTimeout(network, server.Addr().String(), minTimeout)
					if err != nil {
						return err
					}
					times = append(times, time.Since(start))
					conn.Close()
				}

				server, err := listenInPod(network)
				servers = append(servers, server)
				return err
			})
			if err != nil {
				log.Fatalf("%s, after %d connections: %v", pod, len(times), err)
			}
		}

		slices.Sort(times)
		percentile := func(p int) time.Duration { return times[(len(times)-1)*p/100].Round(time.Microsecond) }
		fmt.Printf("%s: %d pods, %d pairs, first packet and reply: median %v, 99%% %v, slowest %v\n",
			network, len(pods), len(times), percentile(50), percentile(99), percentile(100))
	}
}

// listenInPod listens on the pod's address of a network. The kernel completes handshakes without Accept.
func listenInPod(network string) (net.Listener, error) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}

	for _, a := range addresses {
		if ip := netip.MustParsePrefix(a.String()).Addr(); ip.IsGlobalUnicast() && ip.Is4() == (network == "tcp4") {
			return net.Listen(network, netip.AddrPortFrom(ip, 0).String())
		}
	}
	return nil, fmt.Errorf("no address for %s", network)
}

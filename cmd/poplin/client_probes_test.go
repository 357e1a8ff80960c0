//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/linux"
)

// portProbe is one attempt to connect.
type portProbe struct {
	Netns string // "" for that of the host
	UDP   bool
	// SourcePort must be new: the conntrack entry of an earlier probe would let this one pass.
	SourcePort int
	To         netip.AddrPort
	// Awaited says that an answer is expected. It only decides how long the program waits.
	Awaited bool
	// Outcome is probeAnswered, an error, or "" for silence.
	Outcome string

	fd int
}

const probeAnswered = "answered"

// probeDatagram is a DNS query for the SOA record of cluster.local, so that resolvers answer it, too.
const probeDatagram = "\x00\x01\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x07cluster\x05local\x00\x00\x06\x00\x01"

// probes is a program for scripts. It reads a list of portProbe from a file of JSON, starts all at
// once, and prints the list with the outcomes.
func probes() {
	var list []*portProbe
	text, err := os.ReadFile(os.Args[1])
	if err = errors.Join(err, json.Unmarshal(text, &list)); err != nil {
		log.Fatal(err)
	}

	byNetns := map[string][]*portProbe{}
	for _, p := range list {
		byNetns[p.Netns] = append(byNetns[p.Netns], p)
	}
	for netns, list := range byNetns {
		if netns == "" {
			err = startProbes(list)
		} else {
			err = linux.EnterPath("/run/netns/"+netns, func() error { return startProbes(list) })
		}
		if err != nil {
			log.Fatalf("%s: %v", netns, err)
		}
	}

	if err := errors.Join(awaitProbes(list), json.NewEncoder(os.Stdout).Encode(list)); err != nil {
		log.Fatal(err)
	}
}

func startProbes(list []*portProbe) error {
	for _, p := range list {
		if err := p.start(); err != nil {
			return fmt.Errorf("%s: %w", p.To, err)
		}
	}

	return nil
}

func (p *portProbe) start() (err error) {
	family, kind := unix.AF_INET6, unix.SOCK_STREAM
	if p.UDP {
		kind = unix.SOCK_DGRAM
	}

	var from unix.Sockaddr = &unix.SockaddrInet6{Port: p.SourcePort}
	var to unix.Sockaddr = &unix.SockaddrInet6{Port: int(p.To.Port()), Addr: p.To.Addr().As16()}
	if p.To.Addr().Is4() {
		family = unix.AF_INET
		from, to = &unix.SockaddrInet4{Port: p.SourcePort}, &unix.SockaddrInet4{Port: int(p.To.Port()), Addr: p.To.Addr().As4()}
	}

	if p.fd, err = unix.Socket(family, kind|unix.SOCK_NONBLOCK, 0); err != nil {
		return err
	}
	if err := unix.Bind(p.fd, from); err != nil {
		return err
	}
	if err := unix.Connect(p.fd, to); err != nil && !errors.Is(err, unix.EINPROGRESS) {
		return err
	}

	p.send()
	return nil
}

// send sends a datagram. TCP repeats its SYN by itself.
func (p *portProbe) send() {
	if !p.UDP {
		return
	}

	if _, err := unix.Write(p.fd, []byte(probeDatagram)); err != nil {
		p.Outcome = err.Error()
	}
}

// awaitProbes waits long for the awaited answers. All probes have started together, so the others
// would have been answered by then. They get some more time. A slow machine cannot cause a wrong outcome of
// a probe that is rightly dropped.
func awaitProbes(list []*portProbe) error {
	const grace, resendAfter = 100 * time.Millisecond, time.Second
	end, resend := time.Now().Add(minTimeout), time.Now().Add(resendAfter)

	for isGrace := false; time.Now().Before(end); {
		list = slices.DeleteFunc(slices.Clone(list), func(p *portProbe) bool { return p.Outcome != "" })
		if !isGrace && !slices.ContainsFunc(list, func(p *portProbe) bool { return p.Awaited }) {
			isGrace, end = true, time.Now().Add(grace)
		}

		if time.Now().After(resend) {
			resend = time.Now().Add(resendAfter)
			for _, p := range list {
				p.send()
			}
		}

		if err := pollProbes(list, grace/2); err != nil {
			return err
		}
	}

	return nil
}

// pollProbes sets the outcomes of the probes that have one.
func pollProbes(list []*portProbe, timeout time.Duration) error {
	fds := make([]unix.PollFd, len(list))
	for i, p := range list {
		fds[i] = unix.PollFd{Fd: int32(p.fd), Events: unix.POLLOUT}
		if p.UDP {
			fds[i].Events = unix.POLLIN
		}
	}

	if _, err := unix.Poll(fds, int(timeout.Milliseconds())); err != nil && !errors.Is(err, unix.EINTR) {
		return err
	}

	for i, p := range list {
		if fds[i].Revents == 0 {
			continue
		}

		code, err := unix.GetsockoptInt(p.fd, unix.SOL_SOCKET, unix.SO_ERROR)
		if err != nil {
			return err
		}
		if p.Outcome = probeAnswered; code != 0 {
			p.Outcome = unix.Errno(code).Error()
		}
	}

	return nil
}

// knock is a program for scripts:
//
//	knock FILE PORT ADDRESS...
//
// It tries new TCP connections and sends datagrams to each address, until FILE.end exists. It creates
// FILE.started after the first attempts. At the end, FILE says how many were answered. It logs each answer.
//
// The source ports are the 10,000 from PORT. Those of an earlier run may still have conntrack entries.
func knock() {
	const pause, ports = 5 * time.Millisecond, 10_000
	log.SetFlags(log.Lmicroseconds)

	file, addresses := os.Args[1], os.Args[3:]
	firstPort, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}

	var attempts int
	var answered atomic.Int64
	var pending sync.WaitGroup

	for ticks := time.Tick(pause); ; <-ticks {
		if _, err := os.Stat(file + ".end"); err == nil {
			break
		}

		port := firstPort + attempts%ports
		from := []net.Addr{&net.TCPAddr{Port: port}, &net.UDPAddr{Port: port}}[attempts%2]
		to := addresses[attempts/2%len(addresses)]
		pending.Go(func() {
			if isAnswered(from, to) {
				answered.Add(1)
				log.Printf("%s from port %d to %s", from.Network(), port, to)
			}
		})

		if attempts++; attempts == 2*len(addresses) {
			if err := os.WriteFile(file+".started", nil, 0o644); err != nil {
				log.Fatal(err)
			}
		}
	}

	pending.Wait()
	if err := os.WriteFile(file, fmt.Appendf(nil, "%d of %d answered\n", answered.Load(), attempts), 0o644); err != nil {
		log.Fatal(err)
	}
}

func isAnswered(from net.Addr, to string) bool {
	dialer := net.Dialer{LocalAddr: from, Timeout: time.Second}
	conn, err := dialer.Dial(from.Network(), to)
	if err != nil {
		return false
	}
	defer conn.Close()

	if from.Network() == "udp" {
		_ = conn.SetDeadline(time.Now().Add(time.Second)) // fails only for a closed socket
		if _, err = conn.Write([]byte(probeDatagram)); err == nil {
			_, err = conn.Read(make([]byte, 512))
		}
	}

	return err == nil
}

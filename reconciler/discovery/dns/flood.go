package dns

import (
	"encoding/binary"
	"maps"
	"net"
	"net/netip"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/net/bpf"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

const (
	// FloodPause is how long queries over UDP of a client that floods the server are
	// ignored.
	FloodPause = 10 * time.Second
	// queueSize is the size in bytes of the receive buffer of a UDP socket, as the
	// kernel counts it. It has room for 5,000 queries.
	queueSize = 4 << 20
)

// ignoreFloods is called every second. It checks whether packets arrive faster than
// the server reads them for longer than that. The kernel would then drop those of all
// clients, so it ignores the clients that sent most of them for a while.
func (s *Server) ignoreFloods() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, before := time.Now(), len(s.flooding)
	maps.DeleteFunc(s.flooding, func(_ netip.Addr, since time.Time) bool { return now.Sub(since) > FloodPause })
	changed := len(s.flooding) < before
	for _, l := range s.listeners {
		packets, total := l.packets, 0
		l.packets = nil
		if l.udp != nil && l.overflows(before > 0) {
			l.packets = map[netip.Addr]int{}
		}
		for _, n := range packets {
			total += n
		}
		for client, n := range packets {
			if l.packets != nil && n > total/8 && s.flooding[client].IsZero() {
				s.log.Warn("client floods the DNS server: its queries over UDP are ignored for a while", "client", client, "duration", FloodPause)
				s.flooding[client], changed = now, true
			}
		}
	}
	for _, l := range s.listeners {
		if l.udp != nil && changed {
			if err := ignoreClients(l.udp, s.flooding); err != nil {
				s.log.Warn("cannot ignore clients that flood the DNS server", "error", err)
			}
		}
	}
}

// countPackets counts the packets of each client, also those that are not queries,
// while the queue of a UDP socket is full.
func (s *Server) countPackets(l *listener, packets []ipv4.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if l.packets != nil {
		for _, p := range packets {
			l.packets[addressOf(p.Addr)]++
		}
	}
}

// overflows reports whether the socket's queue is more than half full, or has dropped
// packets since the last call. The kernel counts those of ignored clients as dropped,
// too, so while there are any, only the queue counts. Up to a quarter of it may be in
// use without queries, because the kernel frees it late.
func (l *listener) overflows(ignoring bool) (full bool) {
	raw, err := l.udp.(syscall.Conn).SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // fails for a closed socket
		var info [9]uint32 // see SK_MEMINFO_VARS in linux/sock_diag.h
		length := uint32(unsafe.Sizeof(info))
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&length)), 0)
		used, size, dropped := info[0], info[1], info[8]
		full = errno == 0 && (used > size/2 || dropped != l.dropped && !ignoring)
		l.dropped = dropped
	})
	return full
}

// ignoreClients drops the packets of clients before they reach the socket's queue. It
// compares the last four bytes of addresses, in which the pods of a node differ.
func ignoreClients(c net.PacketConn, clients map[netip.Addr]time.Time) error {
	const networkHeader = 1<<32 - 1<<20         // SKF_NET_OFF of linux/filter.h
	end := map[bool]uint32{true: 16, false: 24} // of the source address, by whether it is IPv4
	is4 := addressOf(c.LocalAddr()).Is4()
	program := []bpf.Instruction{bpf.LoadAbsolute{Off: networkHeader + end[is4] - 4, Size: 4}}
	for a := range clients {
		if b := a.AsSlice(); a.Is4() == is4 {
			program = append(program, bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(b[len(b)-4:]), SkipTrue: 1}, bpf.RetConstant{})
		}
	}
	raw, err := bpf.Assemble(append(program, bpf.RetConstant{Val: 1<<32 - 1}))
	if err != nil {
		return err
	}
	return ipv4.NewPacketConn(c).SetBPF(raw) // also works for IPv6
}

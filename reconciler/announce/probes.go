//go:build linux

package announce

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// AnswerProbes answers ARP probes for the announced addresses until ctx ends. Hosts and DHCP
// clients send probes to learn whether an address is free. The kernel answers them for its own
// addresses, but not for proxy neighbours (arp_process in net/ipv4/arp.c).
//
// A failure is only logged, because the addresses work without these answers.
func (a *Announcer) AnswerProbes(ctx context.Context) error {
	if err := a.serveProbes(ctx); ctx.Err() == nil {
		a.log.Warn("cannot answer ARP probes for load-balancer addresses", "error", err)
	}

	<-ctx.Done()
	return nil
}

func (a *Announcer) serveProbes(ctx context.Context) error {
	socket, err := listenForARP(arpSender)
	if err != nil {
		return err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()

	return receive(socket, func(fd int, packet []byte, from unix.Sockaddr) {
		if at, ok := from.(*unix.SockaddrLinklayer); ok {
			a.answerProbe(fd, packet, at)
		}
	})
}

// maxPacket is how many bytes of a packet are read.
const maxPacket = 256

// receive handles the packets of a socket until reading fails.
func receive(socket *os.File, handle func(fd int, packet []byte, from unix.Sockaddr)) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}

	packet := make([]byte, maxPacket)
	for {
		var receiveErr error
		err := raw.Read(func(fd uintptr) bool {
			n, from, err := unix.Recvfrom(int(fd), packet, 0)
			if err == nil {
				handle(int(fd), packet[:n], from)
			}
			receiveErr = err
			return !errors.Is(err, unix.EAGAIN)
		})
		if err := errors.Join(err, receiveErr); err != nil {
			return err
		}
	}
}

// answerProbe answers a packet if it is a probe for an address that is announced on its link.
func (a *Announcer) answerProbe(fd int, packet []byte, from *unix.SockaddrLinklayer) {
	prober, address, ok := parseProbe(packet)
	if !ok || from.Pkttype == unix.PACKET_OTHERHOST || a.isOwnProbe(packet) {
		return
	}
	name, ok := a.announcedOn(address)
	if !ok {
		return
	}

	link, err := net.InterfaceByIndex(from.Ifindex)
	if err != nil || link.Name != name || len(link.HardwareAddr) != macSize {
		return
	}
	if err := unix.Sendto(fd, probeReply(link.HardwareAddr, address, prober), 0, from); err != nil {
		a.log.Debug("cannot answer an ARP probe", "address", address, "error", err)
	}
}

// arpProtocol returns the EtherType of ARP as packet sockets take it.
func arpProtocol() uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP))
}

// listenForARP returns a socket that receives the ARP packets with the address 0.0.0.0 at an offset, on all links.
// Those are probes for arpSender, and their answers for arpTarget. Its filter keeps other ARP packets from waking the daemon.
func listenForARP(offset uint32) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(arpProtocol()))
	if err != nil {
		return nil, err
	}

	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: 0, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: arpSize},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, program); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), "ARP probes"), nil
}

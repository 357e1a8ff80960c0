package mesh

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
)

// pinger sends echo requests that carry their own time, so that it keeps no state for them.
type pinger struct {
	conn   *icmp.PacketConn
	opened time.Time
	cookie []byte // tells its answers from those for other programs
}

// cookieLength makes a request 48 bytes long. WireGuard pads it to a multiple of 16.
const cookieLength = 12

func openPinger() (*pinger, error) {
	conn, err := icmp.ListenPacket("ip4:icmp", "0.0.0.0")
	if err != nil {
		return nil, err
	}

	var replies ipv4.ICMPFilter
	replies.SetAll(true)
	replies.Accept(ipv4.ICMPTypeEchoReply)
	_ = conn.IPv4PacketConn().SetICMPFilter(&replies) // without it, the requests of peers only wake the daemon in vain

	return &pinger{conn, time.Now(), []byte(rand.Text()[:cookieLength])}, nil
}

func (p *pinger) close() { _ = p.conn.Close() }

// send sends one request. One that cannot be sent counts as lost.
func (p *pinger) send(to netip.Addr) {
	data := binary.BigEndian.AppendUint64(slices.Clone(p.cookie), uint64(time.Since(p.opened)))
	message, _ := (&icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{Data: data}}).Marshal(nil) // never fails for this type

	_ = p.conn.SetWriteDeadline(time.Now().Add(hurriedInterval / 10))
	_, _ = p.conn.WriteTo(message, &net.IPAddr{IP: to.AsSlice()})
}

// listen reports answers until the pinger is closed.
func (p *pinger) listen(answered func(from netip.Addr, trip time.Duration)) {
	buffer := make([]byte, 256)
	for {
		n, sender, err := p.conn.ReadFrom(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}

		message, _ := icmp.ParseMessage(ipv4.ICMPTypeEcho.Protocol(), buffer[:n])
		if err != nil || message == nil || message.Type != ipv4.ICMPTypeEchoReply {
			continue
		}

		sent, isOwn := bytes.CutPrefix(message.Body.(*icmp.Echo).Data, p.cookie)
		if !isOwn || len(sent) != 8 {
			continue
		}

		from, _ := netip.AddrFromSlice(sender.(*net.IPAddr).IP)
		if trip := time.Since(p.opened) - time.Duration(binary.BigEndian.Uint64(sent)); trip > 0 {
			answered(from.Unmap(), trip)
		}
	}
}

package dns

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/net/ipv4"

	"github.com/poplin-net/poplin/reconciler/discovery"
)

const (
	// udpBatch is how many packets one system call reads or writes.
	udpBatch = 64
	// headerSize is the size in bytes of the header of a message.
	headerSize = 12
)

// udpServer answers the queries on one UDP socket. The library's server, with a goroutine and two system calls for each
// query, answered half as many as unbound; see `poplin-bench dns`.
//
// One goroutine at a time is the reader. It answers one query after the other. Before a query waits, for upstreams or
// for its sender, the reader starts its successor, and then only finishes that query.
type udpServer struct {
	*Server
	listener *listener
	conn     *ipv4.PacketConn // also works for IPv6
	readers  sync.WaitGroup

	// The fields below belong to the current reader.
	batch   []ipv4.Message
	unread  []ipv4.Message // the rest of batch
	replies []ipv4.Message // not sent yet
	packed  packedReplies
	err     error // that ended the reading
}

// serveUDP answers queries until ctx ends or the socket fails. It replies to all that it has read.
func (s *Server) serveUDP(ctx context.Context, l *listener) error {
	u := &udpServer{Server: s, listener: l, conn: ipv4.NewPacketConn(l.udp), batch: make([]ipv4.Message, udpBatch), packed: packedReplies{}}
	for i := range u.batch {
		u.batch[i].Buffers = [][]byte{make([]byte, maxUDPSize)}
	}
	defer context.AfterFunc(ctx, func() { _ = l.udp.SetReadDeadline(time.Now()) })() // fails for a closed socket

	u.readers.Go(u.read)
	u.readers.Wait()

	if ctx.Err() != nil {
		return nil
	}
	return u.err
}

// read is the reader, until the socket ends or a query has to wait.
func (u *udpServer) read() {
	isReader := true
	handOver := func() {
		if isReader {
			isReader = false
			u.readers.Go(u.read)
		}
	}

	for isReader && u.fill() {
		packet := u.unread[0]
		u.unread = u.unread[1:]

		from := request{client: addressOf(packet.Addr), server: u.listener.Address.Addr(), willWait: handOver}
		query := packet.Buffers[0][:packet.N]

		data := u.repeat(query, from)
		if data == nil {
			from.basis = new(basis)
			data = u.answer(query, from)
			if data != nil && isReader {
				u.packed.add(query, data, from.basis)
			}
		}
		if data == nil {
			continue
		}

		reply := ipv4.Message{Buffers: [][]byte{data}, Addr: packet.Addr}
		if isReader {
			u.replies = append(u.replies, reply)
		} else {
			u.send([]ipv4.Message{reply})
		}
	}
}

// fill makes sure that a packet is unread. Before it waits for more, it sends the replies. It returns false at the end.
func (u *udpServer) fill() bool {
	for len(u.unread) == 0 {
		u.send(u.replies)
		u.replies = u.replies[:0]

		n, err := u.conn.ReadBatch(u.batch, 0)
		if err != nil {
			u.err = err
			return false
		}

		u.unread = u.batch[:n]
		u.countPackets(u.listener, u.unread)
	}
	return true
}

// answer returns the reply to a packet, or nil. It does not use the packet once the query may wait.
func (u *udpServer) answer(packet []byte, from request) []byte {
	const response = 1 << 7 // in the third byte. Replying to a response could cause a loop.
	if len(packet) < headerSize || packet[2]&response != 0 {
		u.count(func(c *discovery.Stats) { c.Dropped++ })
		return nil
	}

	var reply *dns.Msg
	if query := new(dns.Msg); query.Unpack(packet) == nil {
		reply = u.reply(query, from)
	} else {
		u.count(func(c *discovery.Stats) { c.Dropped++ })
		query.Answer, query.Ns, query.Extra, query.Zero = nil, nil, nil, false
		reply = query.SetRcodeFormatError(query)
	}
	if reply == nil {
		return nil
	}

	data, err := reply.Pack()
	if err != nil {
		u.logUnsent(from.client, err)
		return nil
	}
	return data
}

// send sends replies. It skips those that the kernel refuses.
func (u *udpServer) send(replies []ipv4.Message) {
	for len(replies) > 0 {
		n, err := u.conn.WriteBatch(replies, 0)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			u.logUnsent(addressOf(replies[0].Addr), err)
		}
		replies = replies[max(n, 1):]
	}
}

func (s *Server) logUnsent(client netip.Addr, err error) {
	s.log.Debug("cannot send DNS reply", "client", client, "error", err)
}

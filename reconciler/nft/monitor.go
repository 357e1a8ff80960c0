package nft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"syscall"

	"github.com/mdlayher/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// monitorBuffer is the size of the socket's receive buffer in bytes. It must
// hold the events between two reads.
const monitorBuffer = 4 << 20

// monitor watches the tables for changes by other programs. Its socket queues
// events from its creation on, so a caller that has read the tables can check
// whether they changed in the meantime. It is safe for concurrent use.
//
// The generation counter of nf_tables is no alternative: it covers the whole
// network namespace, and other agents change it constantly.
type monitor struct {
	conn *netlink.Conn
	raw  syscall.RawConn

	mu           sync.Mutex
	buffer       []byte
	ownPort      uint32                 // netlink port of Poplin's own commits; 0: none
	stale        map[schema.Family]bool // families whose table was changed
	otherChanges uint64                 // number of changes to other tables
	otherChanged chan struct{}          // receives when otherChanges grows

	firewallChanged func(port uint32) // see Target.WatchFirewall; may be nil
}

// newMonitor returns a monitor for a network namespace (0: the current one).
func newMonitor(netns int) (*monitor, error) {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{NetNS: netns, Groups: 1 << (unix.NFNLGRP_NFTABLES - 1)})
	if err != nil {
		return nil, fmt.Errorf("nftables events: %w", err)
	}
	raw, err := conn.SyscallConn()
	if err == nil {
		err = conn.SetReadBuffer(monitorBuffer)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("nftables events: %w", err), conn.Close())
	}
	return &monitor{
		conn: conn, raw: raw, buffer: make([]byte, 1<<16), stale: map[schema.Family]bool{}, otherChanged: make(chan struct{}, 1),
	}, nil
}

// ignore filters out events of commits from a netlink port. Otherwise Poplin's
// own large plans would overflow the buffer.
func (m *monitor) ignore(port uint32) error {
	m.mu.Lock()
	m.ownPort = port
	m.mu.Unlock()
	// BPF loads words in network byte order, but netlink headers use host byte order.
	word := binary.BigEndian.Uint32(binary.NativeEndian.AppendUint32(nil, port))
	program, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: 12, Size: 4}, // nlmsg_pid
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: word, SkipTrue: 1},
		bpf.RetConstant{Val: 1<<32 - 1},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		return fmt.Errorf("nftables events: %w", err)
	}
	if err := m.conn.SetBPF(program); err != nil {
		return fmt.Errorf("nftables events: %w", err)
	}
	return nil
}

// stopIgnoring removes the filter of ignore, since another program may get the
// port.
func (m *monitor) stopIgnoring() error {
	m.mu.Lock()
	m.ownPort = 0
	m.mu.Unlock()
	if err := m.conn.RemoveBPF(); err != nil {
		return fmt.Errorf("nftables events: %w", err)
	}
	return nil
}

// drain processes pending events. newlyChanged is true if one of them marks a
// table as changed that was not.
func (m *monitor) drain() (newlyChanged bool, err error) {
	if e := m.raw.Control(func(fd uintptr) { newlyChanged, _, err = m.receive(int(fd)) }); e != nil {
		err = e
	}
	return newlyChanged, err
}

// wait is like drain but blocks until there are events.
func (m *monitor) wait() (newlyChanged bool, err error) {
	if e := m.raw.Read(func(fd uintptr) (done bool) {
		newlyChanged, done, err = m.receive(int(fd))
		return done || err != nil
	}); e != nil {
		err = e
	}
	return newlyChanged, err
}

// receive processes events until none is left. received is true if there were
// any.
func (m *monitor) receive(fd int) (newlyChanged, received bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for {
		n, _, err := unix.Recvfrom(fd, m.buffer, unix.MSG_DONTWAIT|unix.MSG_TRUNC)
		switch {
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EAGAIN):
			return newlyChanged, received, nil
		case errors.Is(err, unix.ENOBUFS), err == nil && n > len(m.buffer):
			// Events were lost, so any table may have changed.
			received = true
			m.otherChanges++
			wake.Signal(m.otherChanged)
			for _, f := range ruleset.Families() {
				newlyChanged = m.markChanged(f) || newlyChanged
			}
		case err != nil:
			return newlyChanged, received, fmt.Errorf("nftables events: %w", err)
		default:
			received = true
			newlyChanged = m.processDatagram(m.buffer[:n]) || newlyChanged
		}
	}
}

// processDatagram processes the messages of one datagram. In every event the
// first attribute is the table's name.
func (m *monitor) processDatagram(b []byte) (newlyChanged bool) {
	for len(b) >= unix.NLMSG_HDRLEN+nfgenmsgSize {
		length := int(binary.NativeEndian.Uint32(b))
		if length < unix.NLMSG_HDRLEN+nfgenmsgSize || length > len(b) {
			break
		}
		kind := binary.NativeEndian.Uint16(b[4:])
		port := binary.NativeEndian.Uint32(b[12:])
		if kind != uint16(nftablesType(unix.NFT_MSG_NEWGEN)) && (port != m.ownPort || port == 0) {
			body := b[unix.NLMSG_HDRLEN:length]
			table, _ := find(body[nfgenmsgSize:], unix.NFTA_TABLE_NAME)
			switch table.text() {
			default:
				m.otherChanges++
				wake.Signal(m.otherChanged)
			case FirewallTable:
				if m.firewallChanged != nil {
					m.firewallChanged(port)
				}
			case object.TableName:
				for _, f := range ruleset.Families() {
					if byte(ruleset.KernelFamily(f)) == body[0] {
						newlyChanged = m.markChanged(f) || newlyChanged
					}
				}
			}
		}
		b = b[min((length+3)&^3, len(b)):]
	}
	return newlyChanged
}

// markChanged marks a family's table as changed. The caller must hold mu.
func (m *monitor) markChanged(f schema.Family) (newlyChanged bool) {
	newlyChanged = !m.stale[f]
	m.stale[f] = true
	return newlyChanged
}

// markAllChanged marks all tables as changed, so that they are read again.
func (m *monitor) markAllChanged() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range ruleset.Families() {
		m.markChanged(f)
	}
}

// changed returns the families whose tables changed since they were last read.
func (m *monitor) changed() []schema.Family {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []schema.Family
	for _, f := range ruleset.Families() {
		if m.stale[f] {
			out = append(out, f)
		}
	}
	return out
}

// markUnchanged marks tables as unchanged before they are read. It takes a
// list, because Run may have marked other tables since the call of changed.
func (m *monitor) markUnchanged(list []schema.Family) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range list {
		delete(m.stale, f)
	}
}

func (m *monitor) close() error { return m.conn.Close() }

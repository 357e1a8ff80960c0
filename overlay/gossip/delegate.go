package gossip

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate implements memberlist's callbacks. memberlist calls them from its own
// loops with its locks held, so they only copy, queue and return.
type delegate struct{ *instance }

func addrPort(ip net.IP, port uint16) netip.AddrPort {
	addr, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(addr.Unmap(), port)
}

// NodeMeta implements memberlist.Delegate.
func (d *delegate) NodeMeta(int) []byte { return d.n.meta }

// NotifyMsg implements memberlist.Delegate.
func (d *delegate) NotifyMsg(data []byte) { d.n.inbox.Put(Message(bytes.Clone(data))) }

// GetBroadcasts implements memberlist.Delegate.
func (d *delegate) GetBroadcasts(overhead, limit int) [][]byte {
	return d.n.queue.GetBroadcasts(overhead, limit)
}

// LocalState implements memberlist.Delegate.
func (d *delegate) LocalState(bool) []byte { return d.n.local.Load().Summary() }

// MergeRemoteState implements memberlist.Delegate.
func (d *delegate) MergeRemoteState(data []byte, _ bool) { d.NotifyMsg(data) }

// NotifyAlive implements memberlist.AliveDelegate. It refuses nodes that must
// not be members. It reports other nodes with this node's name, because
// memberlist reports them only if their address differs.
func (d *delegate) NotifyAlive(node *memberlist.Node) error {
	address := addrPort(node.Addr, node.Port)
	if node.Name == d.n.config.Node {
		if !bytes.Equal(node.Meta, d.n.meta) {
			d.n.inbox.Put(Conflict{node.Name, d.binding.reachableAt(), address, bytes.Clone(node.Meta)})
		}
		return nil
	}
	if err := d.n.local.Load().Admit(node.Name, address.Addr(), node.Meta); err != nil {
		if known, alive := d.members.Load(node.Name); alive && known != address {
			d.n.inbox.Put(Conflict{node.Name, known.(netip.AddrPort), address, bytes.Clone(node.Meta)})
		}
		d.n.inbox.Count("member: " + err.Error())
		return fmt.Errorf("%s: %w", node.Name, err)
	}
	return nil
}

// NotifyJoin implements memberlist.EventDelegate.
func (d *delegate) NotifyJoin(node *memberlist.Node) { d.reportAlive(memberOf(node, true)) }

// NotifyLeave implements memberlist.EventDelegate.
func (d *delegate) NotifyLeave(node *memberlist.Node) { d.doubtFailure(memberOf(node, false)) }

// NotifyUpdate implements memberlist.EventDelegate.
func (d *delegate) NotifyUpdate(node *memberlist.Node) { d.reportAlive(memberOf(node, true)) }

func memberOf(node *memberlist.Node, alive bool) Member {
	return Member{node.Name, addrPort(node.Addr, node.Port), bytes.Clone(node.Meta), alive}
}

// NotifyConflict implements memberlist.ConflictDelegate.
func (d *delegate) NotifyConflict(existing, other *memberlist.Node) {
	d.n.inbox.Put(Conflict{
		existing.Name, addrPort(existing.Addr, existing.Port), addrPort(other.Addr, other.Port), bytes.Clone(other.Meta),
	})
}

// AckPayload implements memberlist.PingDelegate.
func (d *delegate) AckPayload() []byte { return d.n.local.Load().State }

// NotifyPingComplete implements memberlist.PingDelegate. It is called only for
// answers over UDP that arrive within ProbeTimeout.
func (d *delegate) NotifyPingComplete(other *memberlist.Node, roundTrip time.Duration, payload []byte) {
	d.n.acks.setRoundTrip(other.Name, roundTrip)
	if d.n.acks.add(other.Name, payload) && len(payload) > 0 {
		d.NotifyMsg(payload)
	}
	d.restAfterProbe()
}

// onOverdueProbe is called before a probe is repeated over TCP, and never forbids that.
func (d *delegate) onOverdueProbe(string) (disable bool) {
	d.restAfterProbe()
	return false
}

package table

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

const (
	// Memory is how long a denied client is kept after its last packet, so that an audit sees nightly jobs.
	Memory     = 24 * time.Hour
	deniedSize = 16384

	// answerTimeout is how long an audit waits for the answer of a port without a known listener.
	answerTimeout = 5 * time.Second
)

// A scan would fill a set that records every denied packet, and hide the real clients. So the sets differ in how sure it is
// that a program takes the packets:
//
//	clients     the port has a listener, or has answered
//	attempts    the port has no listener; the answer is awaited, in an audit only
//	routed      for containers and pods, where no answer can show a listener: UDP, and all under enforce
//	portless    protocols without ports, of which a scanner has only 256
//
// Each has the link on which the packet arrived. No route tells the link of 0.0.0.0 or of a link-local address.
func clientSet(f schema.Family) set {
	return deniedSet("clients", f, sourceField(f), destinationField(f), protocolField, portField, inLinkField)
}

func attemptSet(f schema.Family) set {
	s := deniedSet("attempts", f, sourceField(f), destinationField(f), protocolField, portField)
	s.timeout = answerTimeout
	return s
}

func routedSet(f schema.Family) set { return deniedSet("routed", f, clientSet(f).fields...) }

func portlessSet(f schema.Family) set {
	return deniedSet("portless", f, sourceField(f), destinationField(f), protocolField, inLinkField)
}

func deniedSet(name string, f schema.Family, fields ...field) set {
	return set{name: nameIn(name, f), fields: fields, family: f, timeout: Memory, size: deniedSize}
}

// startSet gets one element when it is created. What is left of its timeout tells how long the table has recorded.
func startSet() set {
	s := listeningSet([]schema.Ports{{}})
	s.name = "start"
	s.timeout = Memory
	s.size = 1
	return s
}

// listeningSet has the ports that have a listener.
func listeningSet(ports []schema.Ports) set {
	s := set{name: "listening", fields: []field{protocolField, portField}}
	for _, p := range ports {
		s.elements = append(s.elements, nftables.SetElement{Key: key(protocolBytes(p.Protocol), portBytes(p.First))})
	}
	return s
}

// addDenyChains adds the chains that record a client and, under enforce, drop its packet.
func (l *layout) addDenyChains(r access.Ruleset, listening []schema.Ports) {
	ports := listeningSet(listening)
	l.sets = append(l.sets, ports, startSet())
	isFirst := stateIn(expr.CtStateBitNEW | expr.CtStateBitUNTRACKED)

	var deny, routed []ruleset.Rule
	for _, f := range schema.Families() {
		l.sets = append(l.sets, clientSet(f), attemptSet(f), routedSet(f), portlessSet(f))
		deny = append(deny, ruleset.Join(isFirst, ports.has(), clientSet(f).update()), ruleset.Join(lacksPorts(), portlessSet(f).update()))

		for _, protocol := range portProtocols {
			isFirstOf := ruleset.Join(equals(protocolField, protocolBytes(protocol)), isFirst)
			if !r.Enforces() {
				deny = append(deny, ruleset.Join(isFirstOf, ports.lacks(), attemptSet(f).update()))
			}
			if r.Enforces() || protocol == schema.UDP {
				routed = append(routed, ruleset.Join(isFirstOf, routedSet(f).update()))
			}
		}
	}

	last := ruleset.Join(ruleset.Rule{&expr.Counter{}}, accept())
	if r.Enforces() {
		last = ruleset.Join(ruleset.Rule{&expr.Counter{}}, verdict(expr.VerdictDrop, ""))
	}

	l.addChain(chainDeny, append(deny, last)...)
	l.addChain(chainDenyRouted, append(routed, goTo(chainDeny))...)
}

// answerRules record the client of an attempt that gets an answer. That finds the servers whose sockets the host does not
// list: those in containers, those behind a forwarded port, and those that listen for one session.
func answerRules(r access.Ruleset) []ruleset.Rule {
	if r.Enforces() {
		return nil
	}

	out := []ruleset.Rule{ruleset.Join(isOriginal(), accept())}
	for _, f := range schema.Families() {
		reversed := []field{destinationField(f), sourceField(f), protocolField, sourcePortField}
		attempts, clients := attemptSet(f), clientSet(f)
		attempts.fields = reversed
		clients.fields = append(slices.Clip(reversed), outLinkField)

		record := ruleset.Join(attempts.has(), clients.update())
		out = append(out, ruleset.Join(acceptsConnection(), record), ruleset.Join(protocolIsNot(schema.TCP), record))
	}
	return out
}

// Denial counts the packets that one client has sent to a port which is not open to it.
type Denial struct {
	Client, To netip.Addr
	Port       schema.Ports
	// Link is the link on which the packets arrived.
	Link    string
	Packets uint64
	// Age is the time since the last packet.
	Age time.Duration
}

// Record has the denied clients of the last day. A client may be listed more than once.
type Record struct {
	Denials []Denial
	// Age is the time since the table began to record, and at most Memory.
	Age time.Duration
	// IsFull says that further clients are not recorded.
	IsFull bool
}

// ReadRecord returns what the table has recorded.
func ReadRecord() (Record, error) {
	start, err := new(nftables.Conn).GetSetElements(startSet().definition())
	if err != nil {
		return Record{}, fmt.Errorf("denied clients: %w", err)
	}

	out := Record{Age: Memory}
	if len(start) > 0 {
		out.Age = max(Memory-start[0].Expires, 0)
	}

	var errs []error
	for _, f := range schema.Families() {
		errs = append(errs, out.add(clientSet(f), true), out.add(routedSet(f), true), out.add(portlessSet(f), false))
	}
	return out, errors.Join(errs...)
}

// add adds the elements of a set, whose keys have two addresses, the protocol, the port if hasPort is true, and the link.
func (r *Record) add(s set, hasPort bool) error {
	elements, err := new(nftables.Conn).GetSetElements(s.definition())
	if err != nil {
		return fmt.Errorf("denied clients: %w", err)
	}
	r.IsFull = r.IsFull || len(elements) >= deniedSize

	for _, e := range elements {
		rest := e.Key
		next := func(size int) []byte {
			value := make([]byte, size)
			rest = rest[copy(value, rest):]
			return value
		}

		d := Denial{Packets: 1, Age: max(Memory-e.Expires, 0)}
		d.Client, _ = netip.AddrFromSlice(next(int(addressType(s.family).Bytes)))
		d.To, _ = netip.AddrFromSlice(next(int(addressType(s.family).Bytes)))

		d.Port = access.Port(schema.Protocol(next(4)[0]), 0) // each field takes whole registers
		if hasPort {
			d.Port = access.Port(d.Port.Protocol, binary.BigEndian.Uint16(next(4)))
		}
		d.Link = unix.ByteSliceToString(rest)

		if e.Counter != nil { // Linux 5.10 gives these elements no counter
			d.Packets = max(e.Counter.Packets, 1)
		}
		r.Denials = append(r.Denials, d)
	}
	return nil
}

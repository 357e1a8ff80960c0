package ruleset

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// encode returns fields of an element as they are in registers, each padded to
// four bytes. Verdicts are omitted, since they refer to a chain by name.
func encode(fields []Field, e object.Element) []byte {
	b := make([]byte, 0, 4*len(fields)) // enough for IPv4
	for _, p := range fields {
		switch p {
		case FieldAddress, FieldSameAddress, FieldIPv4, FieldIPv6:
			b = append(b, e.Address.AsSlice()...)
		case FieldPrefix:
			b = append(b, e.Prefix.Addr().AsSlice()...)
		case FieldProtocol, fieldProtocols:
			b = append(b, byte(e.Protocol), 0, 0, 0)
		case FieldPort, fieldPorts:
			b = append(binary.BigEndian.AppendUint16(b, e.Port), 0, 0)
		case FieldSlot:
			b = binary.NativeEndian.AppendUint32(b, e.Slot)
		case fieldValue:
			b = binary.BigEndian.AppendUint32(b, e.Number)
		case FieldNumber:
			b = binary.BigEndian.AppendUint32(b, e.Slot)
		case FieldNumbered:
			slots, _ := object.NumberOf(e.Chain)
			b = binary.BigEndian.AppendUint32(b, slots)
		case FieldLink:
			b = append(b, LinkBytes(e.Link)...)
		case FieldMAC:
			b = append(append(b, e.MAC[:]...), 0, 0)
		case FieldTargetAddress:
			b = append(b, e.Target.Addr().AsSlice()...)
		case FieldTargetPort:
			b = append(binary.BigEndian.AppendUint16(b, e.Target.Port()), 0, 0)
		}
	}
	return b
}

// LinkBytes returns a link's name as it is in registers.
func LinkBytes(name string) []byte {
	b := make([]byte, unix.IFNAMSIZ)
	copy(b, name)
	return b
}

// encodeEnd returns the end key of an element whose key ends with a range: the
// key with the range's last address or port.
func encodeEnd(fields []Field, e object.Element) []byte {
	if fields[len(fields)-1] == fieldPorts {
		e.Protocol = cmp.Or(e.Protocol, math.MaxUint8)
		e.Port = e.LastPort
		return encode(fields, e)
	}

	e.Prefix = netip.PrefixFrom(lastAddress(e.Prefix), e.Prefix.Bits())
	return encode(fields, e)
}

// decodeEnd sets the range of an element from its end key. The other fields
// must already be decoded.
func decodeEnd(b []byte, e *object.Element) (err error) {
	if e.Set == object.SetPolicyPorts {
		return decodeLastPort(b, e)
	}

	last, ok := netip.AddrFromSlice(b[max(0, len(b)-addressLength(e.Family)):])
	if !ok {
		return errors.New("too short")
	}
	e.Prefix, err = prefixBetween(e.Prefix.Addr(), last)
	return err
}

// decodeLastPort is decodeEnd for a list of ports.
func decodeLastPort(b []byte, e *object.Element) error {
	var last object.Element
	if err := decode(portListKey, b, &last); err != nil {
		return err
	}

	if e.LastPort = last.Port; !bytes.Equal(encodeEnd(portListKey, *e), b) {
		return errors.New("a range of lists or protocols")
	}
	return nil
}

// decode is the reverse of encode. It sets fields of e, whose family must be
// set.
func decode(fields []Field, b []byte, e *object.Element) error {
	var target netip.Addr
	for _, p := range fields {
		n := p.width(e.Family)
		if len(b) < n {
			return errors.New("too short")
		}
		part := b[:n]
		b = b[n:]
		switch p {
		case FieldAddress, FieldIPv4, FieldIPv6:
			e.Address, _ = netip.AddrFromSlice(part)
		case FieldSameAddress:
			if a, _ := netip.AddrFromSlice(part); a != e.Address {
				return fmt.Errorf("two addresses, %s and %s", e.Address, a)
			}
		case FieldPrefix:
			first, _ := netip.AddrFromSlice(part)
			e.Prefix = netip.PrefixFrom(first, first.BitLen())
		case FieldProtocol:
			if e.Protocol = schema.Protocol(part[0]); e.Protocol == 0 {
				return errors.New("the protocol is missing")
			}
		case fieldProtocols:
			e.Protocol = schema.Protocol(part[0])
		case FieldPort, fieldPorts:
			e.Port = binary.BigEndian.Uint16(part)
		case FieldSlot:
			e.Slot = binary.NativeEndian.Uint32(part)
		case fieldValue:
			e.Number = binary.BigEndian.Uint32(part)
		case FieldNumber:
			e.Slot = binary.BigEndian.Uint32(part)
		case FieldNumbered:
			e.Chain = object.ChainOf(binary.BigEndian.Uint32(part))
		case FieldLink:
			e.Link = string(bytes.TrimRight(part, "\x00"))
		case FieldMAC:
			e.MAC = object.MAC(part[:6])
		case FieldTargetAddress:
			target, _ = netip.AddrFromSlice(part)
			e.Target = netip.AddrPortFrom(target, 0)
		case FieldTargetPort:
			e.Target = netip.AddrPortFrom(target, binary.BigEndian.Uint16(part))
		}
	}
	if len(b) > 0 {
		return errors.New("too long")
	}
	return nil
}

// check returns an error unless the element is read back as it is. If it has a
// field that the set does not have, or an address of the other family, it would
// be another one.
func (l Layout) check(e object.Element) error {
	if slices.Contains(l.Key, FieldPrefix) != e.Prefix.IsValid() {
		return errors.New("a range is missing, or the set has none")
	}
	var back object.Element
	var err error
	switch raw := l.Encode([]object.Element{e}, true)[0]; {
	case l.Interval():
		back = object.Element{Family: e.Family, Set: e.Set, Prefix: e.Prefix.Masked()}
		if e.Prefix.Addr().BitLen() != 8*addressLength(e.Family) {
			err = errors.New("an address of the other family")
		}
	default:
		if back, err = l.Decode(e.Family, raw.Key, raw.KeyEnd, raw.Val); l.Verdict() {
			back.Chain = e.Chain
		}
	}
	if err == nil && back != e {
		err = fmt.Errorf("it would become %s", back)
	}
	return err
}

// Encode returns elements in the form of package nftables. Deletions need no
// values.
func (l Layout) Encode(list []object.Element, values bool) []nftables.SetElement {
	if len(list) == 0 {
		return nil
	}
	out := make([]nftables.SetElement, 0, len(list))
	for _, e := range list {
		if l.Interval() {
			out = append(out, Bounds(e.Prefix)...)
			continue
		}
		raw := nftables.SetElement{Key: encode(l.Key, e)}
		if l.EndsWithRange() {
			raw.KeyEnd = encodeEnd(l.Key, e)
		}
		switch {
		case !values || len(l.Value) == 0:
		case l.Verdict():
			raw.VerdictData = &expr.Verdict{Kind: expr.VerdictGoto, Chain: e.Chain}
		default:
			raw.Val = encode(l.Value, e)
		}
		out = append(out, raw)
	}
	return out
}

// Decode returns the element for a key, an end key and a value from the kernel.
func (l Layout) Decode(f schema.Family, key, keyEnd, value []byte) (object.Element, error) {
	e := object.Element{Family: f, Set: l.Name}
	err := errors.Join(decode(l.Key, key, &e), decode(l.Value, value, &e))
	if l.EndsWithRange() && err == nil {
		err = decodeEnd(keyEnd, &e)
	}
	return e, err
}

// Package allocator chooses cluster IPs, node ports, load-balancer addresses
// and subnets for documents that do not specify them.
//
// A choice is a function of the name alone, so that all nodes agree without
// asking each other. Two names can choose the same value: then one of them gets
// the next free one. Package parser decides which, from all documents together.
package allocator

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// maxAttempts limits how many values ChooseFree tries.
const maxAttempts = 1 << 16

// Pool is a set of values from which names choose by hash.
type Pool[T any] struct {
	purpose  string // part of the hash
	size     uint64
	overflow uint64 // number of values after the first size ones, which are used when these are taken
	at       func(index uint64) T
}

// Empty reports whether there is nothing to choose.
func (p Pool[T]) Empty() bool { return p.size == 0 }

// Choose returns the value for a name. It depends on the name and the pool
// only. The pool must not be empty, here and in ChooseFree.
func (p Pool[T]) Choose(name string) T { return p.at(p.index(name)) }

// ChooseFree returns the first value that is not taken, starting at the one
// that Choose returns.
func (p Pool[T]) ChooseFree(name string, taken func(T) bool) (value T, ok bool) {
	first := p.index(name)
	for i := range min(p.size+p.overflow, maxAttempts) {
		index := i
		if i < p.size {
			index = (first + i) % p.size
		}
		if v := p.at(index); !taken(v) {
			return v, true
		}
	}
	return value, false
}

// First returns the first value of the pool, which must not be empty.
func (p Pool[T]) First() T { return p.at(0) }

// IsSmall reports whether ChooseFree tries all values before it fails. It then fails for every name.
func (p Pool[T]) IsSmall() bool { return p.size+p.overflow <= maxAttempts }

func (p Pool[T]) index(name string) uint64 {
	sum := sha256.Sum256([]byte(p.purpose + " " + name))
	return binary.BigEndian.Uint64(sum[:8]) % p.size
}

// ClusterIPs returns the cluster IPs of a service range: all addresses except
// the first, the last and those of DNS.
func ClusterIPs(p netip.Prefix, dns []netip.Addr) Pool[netip.Addr] {
	r := schema.RangeOf(p)
	var reserved []uint64
	for _, a := range dns {
		if r.Contains(a) && a != r.First && a != r.Last {
			reserved = append(reserved, r.Index(a))
		}
	}
	slices.Sort(reserved)
	reserved = slices.Compact(reserved)
	return Pool[netip.Addr]{"cluster-ip", r.Size() - 2 - uint64(len(reserved)), 0, func(i uint64) netip.Addr {
		i++
		for _, index := range reserved {
			if i >= index {
				i++
			}
		}
		return r.At(i)
	}}
}

// NodePorts returns the automatic node ports of a range. Services choose by
// their name and the port's.
func NodePorts(r schema.PortRange) Pool[uint16] { return upperHalf("node-port", r) }

// HealthCheckNodePorts returns the automatic node ports for health checks.
func HealthCheckNodePorts(r schema.PortRange) Pool[uint16] { return upperHalf("health-check", r) }

// upperHalf leaves the lower half of a range to the ports that documents
// specify, until the upper half is full.
func upperHalf(purpose string, r schema.PortRange) Pool[uint16] {
	lower := (r.Last - r.First + 1) / 2
	upper := uint64(r.Last-r.First-lower) + 1
	return Pool[uint16]{purpose, upper, uint64(lower), func(i uint64) uint16 {
		if i < upper {
			return r.First + lower + uint16(i)
		}
		return r.First + uint16(i-upper)
	}}
}

// LoadBalancerIPs returns the addresses of one family in the ranges.
func LoadBalancerIPs(ranges []schema.AddrRange, f schema.Family) Pool[netip.Addr] {
	ranges = slices.DeleteFunc(slices.Clone(ranges), func(r schema.AddrRange) bool { return schema.FamilyOf(r.First) != f })
	size := uint64(0)
	for _, r := range ranges {
		size += min(r.Size(), ^size) // at most math.MaxUint64
	}
	return Pool[netip.Addr]{"load-balancer", size, 0, func(i uint64) netip.Addr {
		r := ranges[0]
		for _, next := range ranges[1:] {
			if i < r.Size() {
				break
			}
			i -= r.Size()
			r = next
		}
		return r.At(i)
	}}
}

// Subnets returns the prefixes of a length inside another one.
func Subnets(p netip.Prefix, length int) Pool[netip.Prefix] {
	return Pool[netip.Prefix]{"subnet", 1 << min(length-p.Bits(), 32), 0, func(i uint64) netip.Prefix {
		b := p.Addr().AsSlice()
		for bit := length - 1; bit >= p.Bits() && i > 0; bit-- {
			if i&1 == 1 {
				b[bit/8] |= 0x80 >> (bit % 8)
			}
			i >>= 1
		}
		a, _ := netip.AddrFromSlice(b)
		return netip.PrefixFrom(a, length)
	}}
}

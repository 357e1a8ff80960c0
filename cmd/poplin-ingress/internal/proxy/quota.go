package proxy

import (
	"net/netip"
	"sync"
)

// capacity limits what all clients hold together. perClient applies while more than half of total is taken.
type capacity struct{ total, perClient int }

// quota counts the connections or the requests that clients hold. The zero value is ready for use.
type quota struct {
	warnings throttle

	mu     sync.Mutex
	total  int
	counts map[netip.Prefix]int
}

// networkOf returns the addresses that count as one client. A host with IPv6 has a whole /64.
func networkOf(address netip.Addr) netip.Prefix {
	network, _ := address.Prefix(min(address.BitLen(), 64))
	return network
}

// take counts one more for a client, or returns false if that exceeds the capacity.
func (q *quota) take(address netip.Addr, s *state, limit capacity) bool {
	network := networkOf(address)
	isShared := s.hidden[address] || s.isTrusted(address) // many clients have this address

	q.mu.Lock()
	defer q.mu.Unlock()

	if q.total >= limit.total || q.total >= limit.total/2 && q.counts[network] >= limit.perClient && !isShared {
		return false
	}
	if q.counts == nil {
		q.counts = map[netip.Prefix]int{}
	}
	q.total++
	q.counts[network]++
	return true
}

// release undoes take.
func (q *quota) release(address netip.Addr) {
	network := networkOf(address)

	q.mu.Lock()
	defer q.mu.Unlock()

	q.total--
	if q.counts[network]--; q.counts[network] == 0 {
		delete(q.counts, network)
	}
}

func (q *quota) count() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.total
}

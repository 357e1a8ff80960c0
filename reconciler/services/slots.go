package services

import (
	"net/netip"
	"slices"
)

// MaxSlots is the largest number of slots for a list of endpoints. In the kernel, the
// slots of this node's endpoints start after it (object.LocalSlots).
const MaxSlots = 1<<16 - 1

// Slots assigns the endpoints of a frontend to slots, which start at 0. Endpoints in
// before keep their slot if possible. New endpoints take free slots; if more are free,
// the last endpoints move there. So replacing one endpoint changes one slot. The result
// has each endpoint as often as want.
func Slots(before, want []netip.AddrPort) []netip.AddrPort {
	if slices.Equal(before, want) {
		return before
	}
	if len(before) == 0 {
		return slices.DeleteFunc(slices.Clone(want), func(e netip.AddrPort) bool { return !e.IsValid() })
	}

	missing := make(map[netip.AddrPort]int, len(want)) // number of slots
	for _, e := range want {
		missing[e]++
	}
	kept := make(map[netip.AddrPort]int, len(missing))
	out := make([]netip.AddrPort, len(before))
	for i, e := range before {
		if missing[e] > 0 {
			out[i] = e
			missing[e]--
			kept[e]++
		}
	}
	var added []netip.AddrPort
	for _, e := range want {
		if kept[e] > 0 {
			kept[e]--
			continue
		}
		added = append(added, e)
	}
	for i := range out {
		if !out[i].IsValid() && len(added) > 0 {
			out[i], added = added[0], added[1:]
		}
	}
	out = append(out, added...)
	for i := 0; i < len(out); {
		last := len(out) - 1
		switch {
		case !out[last].IsValid():
			out = out[:last]
		case !out[i].IsValid():
			out[i], out = out[last], out[:last]
		default:
			i++
		}
	}
	return out
}

// Expand repeats each endpoint according to its weight. The weights are divided by their
// greatest common divisor. If that gives more than MaxSlots, they are first divided by the
// smallest number that makes them fit, and rounded; each endpoint keeps at least one slot.
// Endpoints beyond the first MaxSlots get none.
func Expand(list []Endpoint) []netip.AddrPort {
	list = list[:min(len(list), MaxSlots)]
	scale := 1
	for slotCount(list, scale) > MaxSlots {
		scale++
	}
	divisor := commonDivisor(list, scale)
	var out []netip.AddrPort
	for _, e := range list {
		for range e.divided(scale) / divisor {
			out = append(out, e.Target)
		}
	}
	return out
}

// slotCount returns the number of slots for a list of endpoints with weights divided by
// scale.
func slotCount(list []Endpoint, scale int) int {
	sum := 0
	for _, e := range list {
		sum += e.divided(scale)
	}
	return sum / commonDivisor(list, scale)
}

// divided returns the endpoint's weight divided by scale, rounded, and at least 1.
func (e Endpoint) divided(scale int) int { return max(1, (e.Weight+scale/2)/scale) }

// commonDivisor returns the greatest common divisor of the weights divided by scale.
func commonDivisor(list []Endpoint, scale int) int {
	divisor := 0
	for _, e := range list {
		for a, b := divisor, e.divided(scale); ; a, b = b, a%b {
			if b == 0 {
				divisor = a
				break
			}
		}
	}
	return max(divisor, 1)
}

// IDs gives each endpoint of a frontend an id that it keeps as long as it exists. A new
// endpoint gets the lowest id that is not in before. So the id of an endpoint that left
// is free again one call later, after its affinity entries were deleted.
func IDs(before map[netip.AddrPort]int, want []netip.AddrPort) map[netip.AddrPort]int {
	taken := make(map[int]bool, len(before))
	for _, id := range before {
		taken[id] = true
	}
	out := make(map[netip.AddrPort]int, len(want))
	next := 0
	for _, e := range want {
		id, known := before[e]
		if _, duplicate := out[e]; duplicate {
			continue
		}
		if !known {
			for taken[next] {
				next++
			}
			id = next
			taken[id] = true
		}
		out[e] = id
	}
	return out
}

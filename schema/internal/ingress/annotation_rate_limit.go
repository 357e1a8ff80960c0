package ingress

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/poplin-net/poplin/schema"
)

// The product of the two maxima fits into 32 bits.
const (
	maxRate            = 1_000_000
	maxBurstFactor     = 1000
	defaultBurstFactor = 5
)

// readRateLimit takes the annotations that limit the requests of each client.
func (r *optionReader) readRateLimit() {
	number := func(name string, most int) int {
		a, found := r.list.take(name)
		n, err := strconv.Atoi(a.value)
		if found && (err != nil || n < 0 || n > most) {
			r.lack(a, fmt.Sprintf(`is %.60q; write a whole number up to %d, such as "10"`, a.value, most))
			return 0
		}
		return n
	}

	limit := &schema.RouteRateLimit{
		PerSecond:   number("limit-rps", maxRate),
		PerMinute:   number("limit-rpm", maxRate),
		BurstFactor: cmp.Or(number("limit-burst-multiplier", maxBurstFactor), defaultBurstFactor),
	}

	if limit.PerSecond+limit.PerMinute == 0 {
		return // a list of ranges may then be meant as a restriction
	}

	for _, name := range []string{"limit-allowlist", "limit-whitelist"} {
		a, _ := r.list.take(name)
		if a.value == "" {
			continue
		}

		ranges := r.clientRanges(a, r.MaskedPrefix)
		if limit.Exempt != nil && ranges != nil && !slices.Equal(limit.Exempt, ranges) {
			r.lack(a, "differs from limit-allowlist; keep one of them")
		}
		limit.Exempt = ranges
	}

	r.out.RateLimit = limit
}

package names

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
)

const (
	// lookupTimeout leaves time for a second name server: the first one gets five seconds.
	lookupTimeout = 7 * time.Second
	// maxPerFamily bounds the endpoints that an answer adds.
	maxPerFamily = 4
)

// lookupFunc is net.Resolver.LookupNetIP.
type lookupFunc func(ctx context.Context, network, name string) ([]netip.Addr, error)

// resolve returns the sorted addresses of a name, or else last and an error. A family whose query fails keeps its last addresses.
func (lookup lookupFunc) resolve(ctx context.Context, name string, last []netip.Addr) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	var four, six []netip.Addr
	var err4, err6 error
	var queries sync.WaitGroup
	queries.Go(func() { four, err4 = lookup(ctx, "ip4", name) })
	queries.Go(func() { six, err6 = lookup(ctx, "ip6", name) })
	queries.Wait()

	found := slices.Concat(usable(four), usable(six))
	switch {
	case len(found) > 0:
	case len(four)+len(six) > 0:
		return last, fmt.Errorf("its address %s leads to no other host", slices.Concat(four, six)[0].Unmap())
	case hasFailed(err4) || hasFailed(err6):
		return last, errors.New("the DNS servers of this host give no answer") // the error has a port, which changes each time
	default:
		return last, errors.New("it has no A or AAAA record")
	}

	for _, a := range last {
		if (a.Is4() && hasFailed(err4)) || (a.Is6() && hasFailed(err6)) {
			found = append(found, a)
		}
	}
	slices.SortFunc(found, netip.Addr.Compare)
	return found, nil
}

// hasFailed reports whether an error leaves it open if the name has addresses.
func hasFailed(err error) bool {
	var dns *net.DNSError
	return errors.As(err, &dns) && !dns.IsNotFound
}

// usable returns the addresses that can be endpoints, in an order that does not depend on the answer's.
func usable(answer []netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, a := range answer {
		if a.IsGlobalUnicast() && a.Zone() == "" {
			out = append(out, a.Unmap())
		}
	}

	slices.SortFunc(out, netip.Addr.Compare)
	out = slices.Compact(out)
	return out[:min(len(out), maxPerFamily)]
}

// Preview resolves the names that the inputs of a plan lack, as the daemon will. It returns a note for each that fails.
func Preview(ctx context.Context, in *round.Inputs) (notes []string) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	all := map[string][]netip.Addr{}
	maps.Copy(all, in.NodeNames)

	for _, n := range namedPeers(*in) {
		if len(all[n.AdvertiseName]) > 0 {
			continue
		}

		found, err := lookupFunc(net.DefaultResolver.LookupNetIP).resolve(ctx, n.AdvertiseName, nil)
		if err != nil {
			notes = append(notes, describe(n, err))
		}
		all[n.AdvertiseName] = found
		in.NodeNames = all
	}
	return notes
}

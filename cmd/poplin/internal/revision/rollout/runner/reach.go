package runner

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// Connect opens and closes a TCP connection to a HOST:PORT, and returns the address that answered.
func Connect(ctx context.Context, server string) (netip.AddrPort, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", server)
	if err != nil {
		return netip.AddrPort{}, cause(err)
	}
	defer conn.Close()

	remote := conn.RemoteAddr().(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(remote.Addr().Unmap(), remote.Port()), nil
}

var errNoAnswer = errors.New("no answer")

// cause shortens an error to what the caller does not know.
func cause(err error) error {
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return errors.New("its name is not resolved")
	}
	if call, ok := errors.AsType[*os.SyscallError](err); ok {
		return call.Err
	}
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return errNoAnswer
	}
	return err
}

// queryTimeout is long enough for a line that an upload fills.
const queryTimeout = 4 * time.Second

// AskAny returns nil if one of the DNS servers answers a query. A server without a connection to the
// internet reports a failure for most names, so only a refusal counts against it.
func AskAny(ctx context.Context, servers []netip.AddrPort) error {
	client := &dns.Client{Timeout: queryTimeout}
	results := make(chan error, len(servers))
	for _, server := range servers {
		go func() {
			reply, _, err := client.ExchangeContext(ctx, new(dns.Msg).SetQuestion("example.com.", dns.TypeA), server.String())
			switch {
			case err != nil:
				results <- fmt.Errorf("%s: %w", server, cause(err))
			case reply.Rcode == dns.RcodeRefused:
				results <- fmt.Errorf("%s refuses queries", server)
			default:
				results <- nil
			}
		}()
	}

	err := errors.New("there are none")
	for range servers {
		if err = <-results; err == nil {
			break
		}
	}
	return err
}

const (
	lookupTimeout = 2 * time.Second
	// lookupInterval keeps a slow nameserver from delaying every revision.
	lookupInterval = 10 * time.Second
)

// Addresses resolves the names of servers. It is safe for concurrent use.
type Addresses struct {
	mu    sync.Mutex
	known map[string]resolved
}

type resolved struct {
	addresses []netip.AddrPort
	at        time.Time
}

// Of returns the addresses of each HOST:PORT. If a lookup fails, the last result stays.
func (a *Addresses) Of(servers []string) map[string][]netip.AddrPort {
	a.mu.Lock()
	defer a.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()

	results := make([]resolved, len(servers))
	var lookups sync.WaitGroup
	for i, server := range servers {
		if results[i] = a.known[server]; time.Since(results[i].at) >= lookupInterval {
			lookups.Go(func() { results[i] = lookUp(ctx, server, results[i].addresses) })
		}
	}
	lookups.Wait()

	out := map[string][]netip.AddrPort{}
	a.known = map[string]resolved{}
	for i, server := range servers {
		a.known[server] = results[i]
		out[server] = results[i].addresses
	}
	return out
}

func lookUp(ctx context.Context, server string, last []netip.AddrPort) resolved {
	host, service, splitErr := net.SplitHostPort(server)
	port, portErr := net.DefaultResolver.LookupPort(ctx, "tcp", service)
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if errors.Join(splitErr, portErr, err) != nil {
		return resolved{last, time.Now()}
	}

	out := resolved{at: time.Now()}
	for _, address := range found {
		out.addresses = append(out.addresses, netip.AddrPortFrom(address.Unmap(), uint16(port)))
	}
	slices.SortFunc(out.addresses, netip.AddrPort.Compare)
	return out
}

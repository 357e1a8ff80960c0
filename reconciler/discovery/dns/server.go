// Package dns is the DNS server on every node. It answers from the cluster's
// zone (package discovery) and forwards all other queries to upstreams.
//
//	server := dns.New(zone, store, log)
//	server.Configure(settings)    // at any time, from any goroutine
//	server.Run(ctx)               // until ctx ends
//	server.Stats()
//
// A query passes through these files:
//
//	listen.go    sockets, and the TCP server of github.com/miekg/dns
//	udp.go       reads and writes packets in batches
//	packed.go    repeats recent replies without parsing their queries
//	limits.go    limits for query rates, waiting queries and TCP connections
//	flood.go     ignores clients that send more than the server can read
//	pipeline.go  concurrent queries on one TCP connection
//	handle.go    access control, validation, and the reply
//	sender.go    holds the queries of a container until it is known
//	zone.go      records of the zone, and aliases (ExternalName)
//	forward.go   the cache, and deduplication of concurrent queries to upstreams
//	upstream.go  the list of upstreams, their health, and detection of loops
//	exchange.go  a query to an upstream
//
// Only this host and the clients in [Settings].Allowed may send queries; others
// are refused. Until there is a zone, the server replies SERVFAIL, because
// NXDOMAIN would be wrong for names that exist. Names in the cluster's zones
// are never forwarded.
//
// The UDP sockets stay open in the store when the server stops. Queries wait in
// them until the next server has its zone.
package dns

import (
	"context"
	"log/slog"
	"net/netip"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/listen"
	"github.com/poplin-net/poplin/schema/wake"
)

// Settings can change while a server runs.
type Settings struct {
	// Addresses to listen on, over UDP and TCP. They need not exist yet, but must
	// not be unspecified, because replies must come from the queried address.
	Addresses []netip.AddrPort
	// Allowed are the client addresses that may send queries, besides this host.
	Allowed []netip.Prefix
	// Namespaces has the namespaces of clients without a search list. Their short names
	// are looked up in the cluster first.
	Namespaces map[netip.Addr]string
	// Upstreams are asked in this order; only the first three are used. If there
	// are none, the server uses the nameservers in ResolvConf (default:
	// /etc/resolv.conf). If that file names systemd-resolved and ResolvedConf is
	// set, it uses the nameservers in ResolvedConf instead.
	Upstreams    []netip.AddrPort
	ResolvConf   string
	ResolvedConf string
	// Resolved says whether the server may bypass systemd-resolved. If it is nil, the server may.
	Resolved Resolved
	// IsAuthoritative says that the server has no upstreams, and refuses names outside of its zone.
	IsAuthoritative bool
	// Rate is the number of queries that a client may send per second; 0 means
	// unlimited.
	Rate int
}

// Server answers DNS queries. Its methods may be called by any goroutine.
type Server struct {
	zone     *discovery.Zone
	store    listen.Store
	log      *slog.Logger
	settings atomic.Pointer[Settings]
	changed  chan struct{} // signals new settings
	rotation atomic.Uint32 // rotates the addresses in answers
	queries  singleflight.Group
	senders  senders

	connections    listen.Limit  // over TCP
	probeTimeout   time.Duration // of an upstream
	upstreamsKnown chan struct{} // closed when Run has first read them

	ctx   context.Context // of Run
	group sync.WaitGroup  // all goroutines

	mu              sync.Mutex      // guards the fields below
	running         bool            // Run is active
	stats           discovery.Stats // only the counters and limits are set
	cache           cache
	listeners       []*listener
	upstreams       []*upstream
	upstreamProblem string
	stopProbes      context.CancelFunc
	currentSecond   int64                    // Unix time of perSecond
	perSecond       map[netip.Addr]int       // queries of each client in that second
	flooding        map[netip.Addr]time.Time // clients that are ignored, and since when
	waiting         map[netip.Addr]int       // queries of each client that wait for upstreams
}

// New returns a server without addresses.
func New(zone *discovery.Zone, store listen.Store, log *slog.Logger) *Server {
	s := &Server{
		zone: zone, store: store, log: log, changed: make(chan struct{}, 1), ctx: context.Background(), stopProbes: func() {},
		cache: newCache(8 << 20), waiting: map[netip.Addr]int{}, flooding: map[netip.Addr]time.Time{}, connections: listen.Limit{Total: 512, PerClient: 32},
		upstreamsKnown: make(chan struct{}), probeTimeout: upstreamTimeout,
		stats: discovery.Stats{
			Queries: map[string]uint64{}, Replies: map[discovery.Outcome]uint64{},
			Limits: discovery.Limits{InFlight: 2048},
		},
	}
	s.settings.Store(&Settings{})
	return s
}

// Configure replaces the settings. When it returns, the server listens on the new
// addresses if it runs. Connections and the cache are kept. The slices in settings
// must not be changed afterwards.
func (s *Server) Configure(settings Settings) {
	if reflect.DeepEqual(*s.settings.Load(), settings) {
		return
	}
	s.settings.Store(&settings)
	s.listen()
	wake.Signal(s.changed)
}

// updateInterval is how often Run retries addresses on which listening failed,
// and reads resolv.conf.
const updateInterval = time.Second

// Run serves until ctx is done. It must be called only once.
func (s *Server) Run(ctx context.Context) {
	s.ctx = ctx
	s.setRunning(true)
	setKnown := sync.OnceFunc(func() { close(s.upstreamsKnown) })
	for ctx.Err() == nil {
		s.listen()
		s.ignoreFloods()
		if settings := s.settings.Load(); len(settings.Addresses) > 0 {
			if !settings.IsAuthoritative {
				s.updateUpstreams(settings) // after listen, so that loops are detected
			}
			setKnown()
		}
		select {
		case <-ctx.Done():
		case <-s.changed:
		case <-wake.NextTick(updateInterval):
		}
	}
	s.setRunning(false)
	s.connections.Close()
	s.group.Wait()
}

func (s *Server) setRunning(running bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = running
}

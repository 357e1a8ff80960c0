package tunnel

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/overlay/udp"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// runningTunnel is a tunnel with its desired state. The target's lock guards
// all methods except alive, wait and the timers of former connections.
type runningTunnel struct {
	object    object.Tunnel
	peers     map[reconciler.Key]object.TunnelPeer
	stale     bool // the tunnel does not have these peers yet
	tunnel    *udp.Tunnel
	conn      udp.Conn
	inherited bool // the queue or the socket is inherited, and packets wait in it
	linger    time.Duration

	cancel context.CancelFunc // nil until started
	ended  chan struct{}

	mu     sync.Mutex // of former
	former map[netip.AddrPort]*formerConn
}

// formerConn is a replaced connection. Its timer closes it.
type formerConn struct {
	conn  udp.Conn
	timer *time.Timer
}

// newRunningTunnel opens the device and the socket of a tunnel. The tunnel
// forwards no packets before start.
func newRunningTunnel(want object.Tunnel, o Options) (*runningTunnel, error) {
	device, keptQueue, err := o.openDevice(want)
	if err != nil {
		return nil, err
	}
	conn, keptSocket, err := o.openConn(want)
	if err != nil {
		return nil, errors.Join(err, device.Close())
	}

	// The service manager does not tell the sender if it cannot receive a descriptor.
	if keptSocket && !keptQueue {
		o.Log.Warn("the tunnel's queue was not kept, so outgoing packets were lost during the restart", "device", want.Device,
			"remedy", "with SELinux, allow systemd to hold /dev/net/tun: see docs/reference/hosts.md#selinux")
	}

	return &runningTunnel{
		object:    want,
		peers:     map[reconciler.Key]object.TunnelPeer{},
		tunnel:    udp.New(udp.Options{Device: device, Conn: conn, Offloads: o.Offloads, Log: o.Log}),
		conn:      conn,
		inherited: keptQueue || keptSocket,
		linger:    o.Linger,
		ended:     make(chan struct{}),
		former:    map[netip.AddrPort]*formerConn{},
	}, nil
}

// ready reports whether the tunnel may forward packets. A tunnel with an
// inherited queue or socket waits for its peers, to route the waiting packets.
func (r *runningTunnel) ready() bool { return !r.inherited || len(r.peers) > 0 }

// start runs the tunnel unless it is running. It calls onEnd if the tunnel ends
// before ctx does.
func (r *runningTunnel) start(ctx context.Context, onEnd func(*runningTunnel, error)) {
	if r.cancel != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	r.cancel = cancel
	go func() {
		defer cancel()
		err := r.tunnel.Run(ctx)
		r.dropFormer()
		close(r.ended)
		if ctx.Err() == nil {
			onEnd(r, err)
		}
	}()
}

// alive reports whether the tunnel has not ended.
func (r *runningTunnel) alive() bool {
	select {
	case <-r.ended:
		return false
	default:
		return true
	}
}

// wait blocks until a started tunnel has ended.
func (r *runningTunnel) wait() { <-r.ended }

// rebind binds the tunnel to another address and port. It keeps listening on
// the former ones for a while.
func (r *runningTunnel) rebind(want object.Tunnel, o Options) error {
	if want == r.object {
		return nil
	}
	conn := r.takeFormer(want.Local)
	if conn == nil {
		var err error
		if conn, err = o.Listen(want.Local, o.Offloads); err != nil {
			return err
		}
	}
	o.Store.Remove(socketName(want.Device))
	o.keepDescriptor(socketName(want.Device), conn)
	if err := r.tunnel.SetConn(conn); err != nil {
		return err
	}
	r.keepFormer(r.object.Local, r.conn)
	r.object, r.conn = want, conn
	return nil
}

// takeFormer returns a former connection that is still open, or nil.
func (r *runningTunnel) takeFormer(local netip.AddrPort) udp.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.former[local]
	if f == nil {
		return nil
	}
	f.timer.Stop()
	delete(r.former, local)
	return f.conn
}

// keepFormer keeps a former connection open for r.linger.
func (r *runningTunnel) keepFormer(local netip.AddrPort, conn udp.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := &formerConn{conn: conn}
	f.timer = time.AfterFunc(r.linger, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.former[local] == f { // not taken meanwhile
			delete(r.former, local)
			_ = conn.Close() // a UDP socket has nothing to flush
		}
	})
	r.former[local] = f
}

// dropFormer drops former connections, which the tunnel has closed.
func (r *runningTunnel) dropFormer() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.former {
		f.timer.Stop()
	}
	clear(r.former)
}

func (r *runningTunnel) putPeer(p object.TunnelPeer) {
	if r.peers[p.Key()] != p {
		r.peers[p.Key()] = p
		r.stale = true
	}
}

func (r *runningTunnel) deletePeer(key reconciler.Key) {
	if _, ok := r.peers[key]; ok {
		delete(r.peers, key)
		r.stale = true
	}
}

// setPeers updates the tunnel's peers if they changed.
func (r *runningTunnel) setPeers() {
	if !r.stale {
		return
	}
	r.tunnel.SetPeers(collect(r.peers))
	r.stale = false
}

// collect merges the subnets that a node has at one endpoint into one peer.
func collect(objects map[reconciler.Key]object.TunnelPeer) []udp.Peer {
	type id struct {
		node     string
		endpoint netip.AddrPort
	}
	subnets := map[id][]netip.Prefix{}
	for _, p := range objects {
		subnets[id{p.Node, p.Endpoint}] = append(subnets[id{p.Node, p.Endpoint}], p.Subnet)
	}
	peers := make([]udp.Peer, 0, len(subnets))
	for id, list := range subnets {
		slices.SortFunc(list, netip.Prefix.Compare)
		peers = append(peers, udp.Peer{Node: id.node, Endpoint: id.endpoint, Subnets: list})
	}
	slices.SortFunc(peers, func(a, b udp.Peer) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), a.Endpoint.Compare(b.Endpoint))
	})
	return peers
}

// group returns the tunnel and its peers as objects.
func (r *runningTunnel) group() *reconciler.Group {
	g := &reconciler.Group{Name: "tunnel " + r.object.Device, Objects: []reconciler.Object{r.object}}
	for _, p := range r.peers {
		g.Objects = append(g.Objects, p)
	}
	return g
}

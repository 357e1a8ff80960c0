package gossip

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"
)

// instance is one run of memberlist.
type instance struct {
	n       *Network
	binding Binding
	list    *memberlist.Memberlist
	keys    [][]byte // nil: not encrypted
	address netip.AddrPort
	members sync.Map       // addresses of the alive nodes by name
	dialing sync.Map       // of netip.AddrPort: attempts in progress
	stalled sync.Map       // of netip.AddrPort: the last attempt got a connection, but failed
	dials   errgroup.Group // at most maxDials at a time
	// ended is true after memberlist was shut down. Its timers may then still
	// report that a node failed, although the next instance finds it alive.
	ended atomic.Bool

	compressor *memberlist.Memberlist // sends large messages
	transport  watchedTransport

	doubts                      doubts
	probeInterval, probeTimeout time.Duration
}

// open starts memberlist. If that fails the status says what is missing.
func (n *Network) open(b Binding) (*instance, Status) {
	i := &instance{n: n, binding: b}
	i.dials.SetLimit(maxDials)
	if b.Encrypted {
		var err error
		if i.keys, err = readKeys(n.config.KeyFile); err != nil {
			return i, Status{Waiting: "the gossip key", Problem: keyProblem(n.config.KeyFile, err)}
		}
	}
	config, err := i.config()
	if err == nil {
		n.alive.Store(0) // the instance reports all its members, itself first
		err = i.create(config)
	}
	if err != nil {
		return i, bindFailure(b.Address, err)
	}
	self := i.list.LocalNode()
	i.address = addrPort(self.Addr, self.Port)
	return i, i.status(nil)
}

// create starts both memberlists, or none.
func (i *instance) create(config *memberlist.Config) (err error) {
	i.probeInterval, i.probeTimeout = config.ProbeInterval, config.ProbeTimeout
	if i.list, err = memberlist.Create(config); err != nil {
		return err
	}

	if i.compressor, err = newCompressor(config); err != nil {
		return errors.Join(err, i.list.Shutdown())
	}
	return nil
}

// status returns the status of a network that is up. keyErr is why the current
// key file is not used.
func (i *instance) status(keyErr error) Status {
	s := Status{Address: i.address, Source: i.binding.Address.Addr(), Keys: keyDigests(i.keys)}
	if i.keys != nil {
		s.Problem = keyProblem(i.n.config.KeyFile, keyErr)
	}
	return s
}

func (i *instance) config() (*memberlist.Config, error) {
	config := memberlist.DefaultLANConfig()
	// In a small cluster a failure is noticed after 2.2 to 3.3 s.
	config.ProbeInterval, config.ProbeTimeout, config.SuspicionMult = 500*time.Millisecond, 200*time.Millisecond, 3
	// If other nodes should confirm a failure but none does, as when two of three
	// nodes fail at once, it is noticed after this many times the usual timeout.
	config.SuspicionMaxTimeoutMult = 2
	// Joining through an address that does not answer blocks for this long.
	config.TCPTimeout = lanStreamTimeout
	if i.binding.Profile == ProfileWAN {
		config = memberlist.DefaultWANConfig()
		config.TCPTimeout = 10 * time.Second
		// A failure is noticed after 5 to 8 s. memberlist's own settings take 35 to 48 s, for which the node's load-balancer
		// addresses would be dead. A wrong verdict costs little, because a node that answers pings keeps its endpoints.
		config.ProbeInterval, config.ProbeTimeout, config.SuspicionMult = 1200*time.Millisecond, 600*time.Millisecond, 3
		config.SuspicionMaxTimeoutMult = 2
	}
	n := i.n
	config.Name, config.Label = n.config.Node, n.config.Cluster
	config.BindAddr, config.BindPort = i.binding.Address.Addr().String(), int(i.binding.Address.Port())
	config.AdvertiseAddr, config.AdvertisePort = "", config.BindPort
	if a := i.binding.Advertise; a.IsValid() {
		config.AdvertiseAddr, config.AdvertisePort = a.Addr().String(), int(a.Port())
	}
	config.DeadNodeReclaimTime = time.Second
	config.EnableCompression = false // see compressAbove
	if i.keys != nil {
		ring, err := memberlist.NewKeyring(i.keys, i.keys[0])
		if err != nil {
			return nil, err
		}
		config.Keyring = ring
	}
	config.Logger = newLogger(n.config.Log, n.inbox, &n.acks)
	d := &delegate{i}
	config.Delegate, config.Events, config.Conflict, config.Alive, config.Ping = d, d, d, d, d
	config.DisableTcpPingsForNode = d.onOverdueProbe
	open := n.config.Transport
	if open == nil {
		open = n.listen
		if i.binding.Tunnelled {
			open = n.listenEarly
		}
	}

	opened, err := open(i.binding.Address)
	if err != nil {
		return nil, err
	}
	i.transport = watchedTransport{opened, n}
	config.Transport = i.transport
	return config, nil
}

// run serves until the context ends, or the binding or the keys change.
func (i *instance) run(ctx context.Context, keyChanges <-chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	i.n.running.Store(i)
	var loops sync.WaitGroup
	loops.Go(func() { i.dialAbsent(ctx) })
	loops.Go(func() { i.sendDirect(ctx) })
	for serving := true; serving; {
		select {
		case <-ctx.Done():
			serving = false
		case <-i.n.bindingChanged:
			serving = i.n.currentBinding() == i.binding
		case <-keyChanges:
			serving = !i.hasNewKeys()
		}
	}
	cancel()
	i.n.running.Store(nil)
	i.ended.Store(true)
	// There is no Leave: to its peers a stopped daemon has failed, not left.
	if err := errors.Join(i.list.Shutdown(), i.compressor.Shutdown()); err != nil {
		i.n.config.Log.Debug("gossip shutdown", "error", err)
	}
	loops.Wait()
	i.dials.Wait()
	i.n.inbox.Put(Status{Waiting: "gossip to restart"})
}

// hasNewKeys reports whether the key file has other keys than those in use, and
// false if it is invalid. It also updates the status of the key file.
func (i *instance) hasNewKeys() bool {
	if i.keys == nil {
		return false
	}
	keys, err := readKeys(i.n.config.KeyFile)
	if err != nil {
		i.n.inbox.Put(i.status(fmt.Errorf("%w; the previous keys stay in use", err)))
		return false
	}
	i.n.inbox.Put(i.status(nil))
	return !slices.EqualFunc(keys, i.keys, slices.Equal[[]byte])
}

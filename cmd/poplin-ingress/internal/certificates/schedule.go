package certificates

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// patience is the longest wait for a live peer that does not answer, or that has another table.
	patience = time.Minute
	// joinTime is the wait for a peer that has only just been reported as dead. A daemon that has started reports all
	// nodes as dead until it has joined them.
	joinTime = 10 * time.Second
	// turnLength is the time between the turns of two proxies.
	turnLength = 2 * time.Second

	fileInterval = 2 * time.Second
	// idleInterval is the longest sleep of the scheduler. It bounds the effect of a clock that jumps.
	idleInterval = time.Minute

	maxOrders = 4
	maxCopies = 16
)

// task is a running copy or order. A name has at most one, and only that task changes the name's record.
type task struct {
	ordering bool
	cancel   context.CancelFunc
}

// Run serves the peers, and keeps the certificates current. It returns nil after ctx has ended, and closes the listener.
// It may be called once.
func (m *Manager) Run(ctx context.Context, peers net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var group sync.WaitGroup
	group.Go(func() { m.watchFiles(ctx) })
	group.Go(func() { m.watchFailures(ctx) })
	group.Go(func() { m.consultServer(ctx) })
	group.Go(func() { m.schedule(ctx, &group) })

	server := m.peerServer()
	context.AfterFunc(ctx, func() { server.Close() })
	err := server.ServeTLS(netutil.LimitListener(peers, maxConnections), "", "")

	cancel()
	group.Wait()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serving other proxies: %w", err)
}

func (m *Manager) watchFiles(ctx context.Context) {
	for wake.Wait(ctx, wake.NextTick(fileInterval)) {
		m.mu.Lock()
		if m.readHost() {
			wake.Signal(m.work)
		}
		m.mu.Unlock()
	}
}

func (m *Manager) schedule(ctx context.Context, group *sync.WaitGroup) {
	var tidied time.Time
	for ctx.Err() == nil {
		m.mu.Lock()
		now := time.Now()
		if now.Sub(tidied) >= idleInterval {
			m.tidy(now)
			tidied = now
		}

		m.publish(now)
		m.startFollowing(ctx, group)
		m.startCopies(ctx, group, now)
		next := m.startOrders(ctx, group, now)
		m.publishIndex()
		m.mu.Unlock()

		resume := wake.NextRun(now)
		m.saveNotes()
		wake.Wait(ctx, time.After(time.Until(resume)))
		select {
		case <-ctx.Done():
		case <-m.work:
		case <-time.After(time.Until(next)):
		}
	}
}

// start runs a task for a name. Like all methods below, it needs m.mu.
func (m *Manager) start(ctx context.Context, group *sync.WaitGroup, name string, run func(context.Context)) *task {
	ctx, cancel := context.WithCancel(ctx)
	m.tasks[name] = &task{cancel: cancel}

	group.Go(func() {
		defer cancel()
		run(ctx)

		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.tasks, name)
		wake.Signal(m.work)
	})
	return m.tasks[name]
}

// startCopies asks peers for the records that differ from the proxy's own.
func (m *Manager) startCopies(ctx context.Context, group *sync.WaitGroup, now time.Time) {
	for _, p := range m.peers {
		if p.index == nil {
			continue
		}

		for name, e := range m.entries {
			if len(m.tasks) >= maxCopies+maxOrders {
				return
			}
			if !e.managed || m.tasks[name] != nil || !p.hasNews(m.recordOf(name), m.table.ACME, now) {
				continue
			}

			p.asked[name] = question{about: p.index.Names[name], again: now.Add(idleInterval)}
			m.start(ctx, group, name, func(ctx context.Context) { m.copyFrom(ctx, p, name) })
		}
	}
}

// startOrders starts the orders whose time has come: wildcards first, and then the oldest.
// It returns when the scheduler must run again.
func (m *Manager) startOrders(ctx context.Context, group *sync.WaitGroup, now time.Time) time.Time {
	next := now.Add(idleInterval)
	wakeAt := func(t time.Time) {
		if t.After(now) && t.Before(next) {
			next = t
		}
	}

	var ready []*entry
	turns := map[*entry]time.Time{}
	for name, e := range m.entries {
		if own := m.records[name].Certificate; own != nil {
			wakeAt(e.advice.renewalOf(own))
			wakeAt(own.lastRenewal())
		}
		if e.due.IsZero() {
			continue
		}

		turns[e] = m.turn(e)
		at := latest(turns[e], m.awaitPeers(e))
		wakeAt(at)
		wakeAt(m.awaitPeers(e)) // a missing hook is reported then
		if m.able(e) && !at.After(now) {
			ready = append(ready, e)
		}
	}

	free := maxOrders
	for _, t := range m.tasks {
		if t.ordering {
			free--
		}
	}

	slices.SortFunc(ready, func(a, b *entry) int {
		return cmp.Or(strings.Count(b.name, "*")-strings.Count(a.name, "*"), turns[a].Compare(turns[b]))
	})
	for _, e := range ready {
		if free > 0 && m.tasks[e.name] == nil && !m.ordering(e.name) && !m.peerOrdering(e.name) && !m.awaitsHook(e.name) {
			free--
			m.start(ctx, group, e.name, func(ctx context.Context) { m.order(ctx, e) }).ordering = true
		}
	}
	return next
}

// able reports whether this proxy would order a name.
func (m *Manager) able(e *entry) bool {
	return e.managed && (m.hasHook || !needsDNS(e.name, m.table.ACME))
}

// ordering reports whether this proxy orders a name or its twin. A domain and its wildcard are twins: they have the same
// TXT record, which many hooks overwrite.
func (m *Manager) ordering(name string) bool {
	domain := domainOf(name)
	plain, wildcard := m.tasks[domain], m.tasks["*."+domain]
	return plain != nil && plain.ordering || wildcard != nil && wildcard.ordering
}

// awaitsHook reports whether a name needs the DNS hook while another order uses it. Scripts for lego never run side by
// side, and the CNAMEs of many names may lead to one record.
func (m *Manager) awaitsHook(name string) bool {
	for other, t := range m.tasks {
		if t.ordering && needsDNS(other, m.table.ACME) {
			return needsDNS(name, m.table.ACME)
		}
	}
	return false
}

func (m *Manager) peerOrdering(name string) bool {
	for _, p := range m.peers {
		if p.index != nil && p.index.Names[name].Ordering {
			return true
		}
	}
	return false
}

// turn returns when this proxy may order a name that is due. The ranks rotate with each failure, since the cause may be
// the host.
func (m *Manager) turn(e *entry) time.Time {
	acme := m.table.ACME
	score := func(node string) string {
		sum := sha256.Sum256([]byte(node + " " + e.name))
		return string(sum[:])
	}

	rank, proxies, own := 0, 1, score(m.table.Node)
	for _, p := range m.peers {
		if p.able(e.name, acme) {
			proxies++
			if score(p.Node) < own {
				rank++
			}
		}
	}

	f := m.lastFailure(e)
	rank = (rank + int(f.Count)) % proxies
	first := latest(latest(e.due, e.yielded), f.Retry)
	return latest(first.Add(time.Duration(rank)*turnLength), m.outage.under(acme).Retry)
}

// awaitPeers returns until when a name that is due waits for live peers. A peer that does not answer may have the
// certificate, and one that does not know the name yet would fail the challenge.
func (m *Manager) awaitPeers(e *entry) time.Time {
	var until time.Time
	for _, p := range m.peers {
		if _, knows := p.summary(e.name, m.table.ACME); knows {
			continue
		}

		since, wait := e.due, patience
		if p.index == nil && p.lost.Before(since) {
			since = p.lost
		}
		if !p.Alive {
			wait = joinTime
		}
		until = latest(until, since.Add(wait))
	}
	return until
}

package nft

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// testCase is a pair of client and frontend: a client connects to an address.
type testCase struct {
	name     string // "outside → node port of local-c"
	client   origin
	protocol string // tcp, udp
	to       netip.AddrPort
	// noAffinity connections get a random endpoint each time.
	noAffinity bool
}

// origin is where a connection comes from.
type origin struct {
	name string
	in   *netns
	own  [2]string // addresses, IPv4 and IPv6
	sent bool      // the node itself sends
}

// TestTracerAgreesWithKernel compares the tracer with real connections for
// every pair of client and frontend, with every policy and placement of
// endpoints. Servers reply with their name and the client's address.
func TestTracerAgreesWithKernel(t *testing.T) {
	t.Parallel()
	w := newNetwork(t)
	frontends := w.agreementServices(t)
	rules := [2]*ruleset.Table{}
	seen := observe(t, target(t, w.node)).State // read by another target
	for i, f := range schema.Families() {
		rules[i] = ruleset.New(seen, f)
	}
	x := agreement{network: w, t: t, seen: seen, routes: &routeTable{node: w.node, hops: map[netip.Addr]routeResult{}}, outcomes: map[ruleset.Outcome]int{}}
	table := w.agreementTable(frontends)
	var traces []traced
	for _, c := range table {
		trace, err := rules[c.family()].Trace(c.packet(x.routes), x.routes.hop)
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		traces = append(traces, traced{c, trace})
		for _, path := range trace.Paths {
			x.outcomes[path.Outcome]++
		}
	}
	// Dropped packets only cost waiting time, so test them concurrently.
	silent := func(c traced) bool { return c.trace.Paths[0].Outcome == ruleset.Dropped }
	x.run(64, slices.DeleteFunc(slices.Clone(traces), func(c traced) bool { return !silent(c) }))
	x.run(6, slices.DeleteFunc(traces, silent))
	t.Logf("%d connections: %v", len(table), x.outcomes)
	for _, o := range []ruleset.Outcome{ruleset.Forwarded, ruleset.Delivered, ruleset.Refused, ruleset.Dropped} {
		if x.outcomes[o] == 0 {
			t.Errorf("no test case was %s, so the table is incomplete", o)
		}
	}
}

// packet returns the first packet of the test case.
func (c testCase) packet(routes *routeTable) ruleset.Packet {
	p := ruleset.Packet{Protocol: schema.TCP, Destination: c.to, Sent: c.client.sent}
	if c.protocol == "udp" {
		p.Protocol = schema.UDP
	}
	if c.client.sent {
		p.Source = routes.lookup(c.to.Addr()).source
	} else {
		p.Source = address(c.client.own[c.family()])
	}
	return p
}

// agreement compares the tracer with the kernel.
type agreement struct {
	*network
	t        *testing.T
	seen     reconciler.State
	routes   *routeTable
	outcomes map[ruleset.Outcome]int
	// affinity is held by test cases that add affinity entries, because the frontends of a port share them.
	affinity sync.Mutex
}

// traced is a test case and its trace.
type traced struct {
	testCase
	trace ruleset.Trace
}

// run compares test cases concurrently.
func (x *agreement) run(workers int, list []traced) {
	var work sync.WaitGroup
	queue := make(chan traced)
	for range workers {
		work.Go(func() {
			var rules [2]*ruleset.Table // with affinity entries
			for c := range queue {
				if c.noAffinity || !c.trace.Paths[0].Translated {
					x.compareTrace(c.testCase, c.trace)
					continue
				}
				if rules[0] == nil {
					rules = [2]*ruleset.Table{ruleset.New(x.seen, schema.IPv4), ruleset.New(x.seen, schema.IPv6)}
				}

				x.affinity.Lock()
				if got := x.compareTrace(c.testCase, c.trace); len(c.trace.Paths) > 1 {
					x.compareAffinity(c.testCase, rules[c.family()], got)
				}
				x.affinity.Unlock()
			}
		})
	}
	for _, c := range list {
		queue <- c
	}
	close(queue)
	work.Wait()
}

// compareAffinity checks that the trace respects the client's affinity entry.
func (x *agreement) compareAffinity(c testCase, rules *ruleset.Table, got string) {
	p := c.packet(x.routes)
	clients, err := x.target.ReadAffinityKeys(x.t.Context(), p.Source)
	if err != nil {
		x.t.Error(err)
	}
	rules.AddAffinityKeys(clients)
	trace, err := rules.Trace(p, x.routes.hop)
	if err != nil || len(trace.Paths) != 1 || x.expectedReply(trace.Paths[0]) != got {
		x.t.Errorf("%s: the client got %s before, but the trace is%s, %v", c.name, got, describe(trace), err)
	}
}

// family returns 0 for IPv4 and 1 for IPv6.
func (c testCase) family() int {
	if c.to.Addr().Is6() {
		return 1
	}
	return 0
}

// compareTrace connects until it has seen every result of the trace, and fails
// on any other. It returns the last result.
func (x *agreement) compareTrace(c testCase, trace ruleset.Trace) (got string) {
	missing := map[string]bool{}
	var all []string
	for _, path := range trace.Paths {
		all = append(all, x.expectedReply(path))
		missing[x.expectedReply(path)] = true
	}
	const tries = 300
	for range tries {
		got = c.try(all[0] == string(ruleset.Dropped))
		if !slices.Contains(all, got) {
			x.t.Errorf("%s: got %s, but the trace has %q%s", c.name, got, all, describe(trace))
			return got
		}
		delete(missing, got)
		if len(missing) == 0 || !c.noAffinity {
			return got
		}
	}
	x.t.Errorf("%s: never got %v, which the trace has%s", c.name, missing, describe(trace))
	return got
}

// expectedReply returns the result of a path as the client sees it.
func (w *network) expectedReply(path ruleset.Path) string {
	if path.Outcome != ruleset.Forwarded && path.Outcome != ruleset.Delivered {
		return string(path.Outcome)
	}
	to := path.Destination.Addr().String()
	for name, list := range map[string][2]string{"a": podsA, "b": podsB, "c": podsC, "node": nodes, "node2": node2s, "client": client} {
		if slices.Contains(list[:], to) && path.Destination.Port() == 8080 {
			return name + " " + path.Source.String()
		}
	}
	if path.Outcome == ruleset.Delivered {
		return string(ruleset.Refused) // no listener
	}
	return "no server is at " + path.Destination.String()
}

// try connects once. It waits for a timeout only if silence is expected.
func (c testCase) try(silence bool) string {
	if silence {
		return c.listen()
	}
	got, err := c.client.in.ask(c.protocol, c.to.Addr().String(), c.to.Port())
	switch {
	case errors.Is(err, unix.ECONNREFUSED):
		return string(ruleset.Refused)
	case errors.Is(err, unix.ENETUNREACH), errors.Is(err, unix.EHOSTUNREACH):
		return string(ruleset.Unrouted)
	case err != nil:
		return err.Error()
	}
	return got
}

// listen sends a packet that should get no reply and returns the result.
func (c testCase) listen() string {
	const patience = 300 * time.Millisecond
	err := c.client.in.do(func() error {
		conn, err := net.DialTimeout(c.protocol, c.to.String(), patience)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		if _, err := conn.Write([]byte("x")); err != nil {
			return err
		}
		if err := conn.SetReadDeadline(time.Now().Add(patience)); err != nil {
			return err
		}
		_, err = conn.Read(make([]byte, 10))
		return err
	})
	var timeout net.Error
	switch {
	case err == nil:
		return "an answer"
	case errors.As(err, &timeout) && timeout.Timeout(), errors.Is(err, os.ErrDeadlineExceeded):
		return string(ruleset.Dropped)
	case c.client.sent && errors.Is(err, unix.EPERM): // dropped on the sending host
		return string(ruleset.Dropped)
	}
	return err.Error()
}

// describe formats a trace for an error message.
func describe(trace ruleset.Trace) string {
	var b strings.Builder
	for _, path := range trace.Paths {
		fmt.Fprintf(&b, "\n  %.0f %% %s %s → %s", 100*path.Share, path.Outcome, path.Source, path.Destination)
		for _, s := range path.Steps {
			fmt.Fprintf(&b, "\n    %s %s: %s → %s", s.Hook, s.Chain, s.Rule, s.Verdict)
		}
	}
	return b.String()
}

// routeTable looks up routes in a namespace and caches them.
type routeTable struct {
	node *netns
	mu   sync.Mutex
	hops map[netip.Addr]routeResult
}

type routeResult struct {
	hop    ruleset.Hop
	source netip.Addr
}

func (r *routeTable) hop(to netip.Addr) ruleset.Hop { return r.lookup(to).hop }

func (r *routeTable) lookup(to netip.Addr) routeResult {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known, ok := r.hops[to]; ok {
		return known
	}
	out, err := r.node.try("ip route get " + to.String())
	var x routeResult
	x.hop.Local = strings.HasPrefix(out, "local ")
	if err != nil {
		x.hop.Refused = err.Error()
	}
	words := strings.Fields(out)
	for i, word := range words[:max(len(words)-1, 0)] {
		switch value := words[i+1]; word {
		case "dev":
			x.hop.Link = value
		case "via":
			x.hop.Gateway = address(value)
		case "src":
			x.source = address(value)
		}
	}
	i := 0
	if to.Is6() {
		i = 1
	}
	switch x.hop.Link { // each link has one address
	case "eth0":
		x.hop.Address = address(nodes[i])
	case "br0":
		x.hop.Address = address(bridge[i])
	}
	r.hops[to] = x
	return x
}

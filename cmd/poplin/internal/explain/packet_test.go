//gate:norace The package has no goroutines.

package explain

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/listing"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/services"
)

// newTracer returns an explainer with the tables that the documents
// ask for.
func newTracer(t *testing.T, peer record.Liveness) Tracer {
	t.Helper()
	return explainerOf(t, roundtest.Documents, peer)
}

func explainerOf(t *testing.T, documents string, peer record.Liveness) Tracer {
	t.Helper()
	snap := roundtest.Snapshot(t, documents, peer)
	return Tracer{
		Snapshot: snap, Tables: snap.Result.State, Hop: packetRoutes,
		Clients: func(netip.Addr) (ruleset.AffinityKeys, error) { return nil, nil },
		Foreign: foreignRules{}, Firewalls: subjects.Firewalls,
		Pods: func(q api.ListQuery) (api.Pods, error) { return listing.Pods(snap, nil, q) },
	}
}

// packetRoutes returns the next hop on node-1.
func packetRoutes(to netip.Addr) linux.NextHop {
	a := netip.MustParseAddr
	for _, r := range []struct {
		prefix string
		hop    linux.NextHop
	}{
		{"127.0.0.0/8", linux.NextHop{Local: true, Source: to}},
		{"192.0.2.1/32", linux.NextHop{Local: true, Source: to}},
		{"10.244.1.0/24", linux.NextHop{Link: "poplin-br0", Source: a("10.244.1.1"), Masquerade: a("10.244.1.1")}},
		{"10.96.0.0/16", linux.NextHop{Link: "poplin-br0", Source: a("10.244.1.1"), Masquerade: a("10.244.1.1")}},
		{"10.244.2.0/24", linux.NextHop{Link: "poplin0", Source: a("10.244.1.0"), Masquerade: a("10.244.1.0")}},
		{"192.0.2.0/24", linux.NextHop{Link: "eth0", Source: a("192.0.2.1"), Masquerade: a("192.0.2.1")}},
		{"10.0.0.0/8", linux.NextHop{Link: "eth0", Gateway: a("192.0.2.254"), Source: a("192.0.2.1"), Masquerade: a("192.0.2.1")}},
	} {
		if netip.MustParsePrefix(r.prefix).Contains(to) {
			return r.hop
		}
	}
	return linux.NextHop{Refused: "no route"}
}

// packetLines formats a trace in short form.
func packetLines(trace api.PacketExplanation) string {
	out := []string{fmt.Sprintf("%s %s %s", trace.From.Pod, trace.From.Node, trace.From.Address)}
	for _, w := range trace.Paths {
		line := fmt.Sprintf("%.0f%% %s", 100*w.Share, w.Outcome)
		if w.Outcome == "forwarded" || w.Outcome == "delivered" {
			line += fmt.Sprintf(" %s %s@%s %s from %s", w.Destination, w.Endpoint.Pod, w.Endpoint.Node, w.Link, w.Source)
		}
		if w.Reason != "" {
			line += ": " + w.Reason
		}
		out = append(out, line)
	}
	for _, n := range trace.Notes {
		out = append(out, "note: "+n)
	}
	return strings.Join(out, "\n")
}

const inputNote = "\nnote: input rules of a firewall do not apply, because the packet is translated and forwarded; " +
	"spec.firewall can restrict the port"

// TestExplainPacketToProgramOfHost covers a node port whose packets do pass the input chain, but with another port.
func TestExplainPacketToProgramOfHost(t *testing.T) {
	p := explainerOf(t, roundtest.Documents+`---
{apiVersion: v1, kind: Service, metadata: {name: host}, spec: {type: NodePort, ports: [{port: 80, nodePort: 30099}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: host, labels: {kubernetes.io/service-name: host}},
  addressType: IPv4, ports: [{port: 80}], endpoints: [{addresses: [192.0.2.1]}]}
`, record.Alive)

	const want = "input rules for 192.0.2.1:30099 do not apply, because the packet is translated to 192.0.2.1:80 first"
	if got := packetLines(p.mustExplain(t, "192.0.2.77", "192.0.2.1:30099")); !strings.Contains(got, want) {
		t.Error(got)
	}
}

func TestExplainPacket(t *testing.T) {
	for _, c := range []struct{ from, to, want string }{
		{"default/a", "10.96.0.20:80/tcp", "default/a node-1 10.244.1.11\n50% forwarded 10.244.1.11:80 default/a@node-1 poplin-br0 from 10.244.1.1\n50% forwarded 10.244.2.11:80 default/b@node-2 poplin0 from 10.244.1.11"},
		{"", "10.96.0.20:80", " node-1 10.244.1.1\n50% forwarded 10.244.1.11:80 default/a@node-1 poplin-br0 from 10.244.1.1\n50% forwarded 10.244.2.11:80 default/b@node-2 poplin0 from 10.244.1.1"},
		{"192.0.2.77", "192.0.2.1:30080", "  192.0.2.77\n50% forwarded 10.244.1.11:80 default/a@node-1 poplin-br0 from 192.0.2.77\n50% forwarded 10.244.2.11:80 default/b@node-2 poplin0 from 10.244.1.0" + inputNote},
		{"a", "10.96.0.20:80/udp", "default/a node-1 10.244.1.11\n100% refused: no service has port 80/udp at this address; default/web has 80/tcp"},
		{"a", "10.96.0.99:80", "default/a node-1 10.244.1.11\n100% refused: no service has the address 10.96.0.99"},
		{"a", "10.96.0.21:80", "default/a node-1 10.244.1.11\n100% refused: service default/nobody has no ready endpoints"},
		{"a", "10.96.0.22:80", "default/a node-1 10.244.1.11\n100% dropped: internalTrafficPolicy of service default/near is Local, and no endpoint is on this node"},
		{"192.0.2.77", "192.0.2.1:30022", "  192.0.2.77\n100% dropped: externalTrafficPolicy of service default/near is Local, and no endpoint is on this node"},
		{"a", "192.0.2.1:30022", "default/a node-1 10.244.1.11\n100% forwarded 10.244.2.11:80 default/b@node-2 poplin0 from 10.244.1.11"},
		{"192.0.2.77", "192.0.2.1:30023", "  192.0.2.77\n100% dropped: source 192.0.2.77 is not in loadBalancerSourceRanges of service default/few"},
		{"10.244.77.1", "10.244.1.11:80", "  10.244.77.1\n100% dropped: source 10.244.77.1 is not valid on link eth0 (possible spoofing)\nnote: the packet takes this path only if its sender routes it to node-1"},
		{"192.0.2.77", "192.0.2.1:8285/udp", "  192.0.2.77\n100% dropped: port 8285 is for the overlay, and no peer has the address 192.0.2.77"},
		{"a", "10.96.0.20", "default/a node-1 10.244.1.11\n100% delivered 10.96.0.20:0 @  from 10.244.1.11"},
		{"a", "10.244.2.99:80", "default/a node-1 10.244.1.11\n100% forwarded 10.244.2.99:80 @node-2 poplin0 from 10.244.1.11: no pod has the address 10.244.2.99"},
		{"a", "10.244.77.1:80", "default/a node-1 10.244.1.11\n100% forwarded 10.244.77.1:80 @ eth0 from 10.244.1.11: no node has a subnet with 10.244.77.1"},
		{"a", "10.244.9.5:80", "default/a node-1 10.244.1.11\n100% forwarded 10.244.9.5:80 @router eth0 from 10.244.1.11"}, // an external node does not publish its pods
		{"a", "198.51.100.1:80", "default/a node-1 10.244.1.11\n100% unrouted: 198.51.100.1 cannot be reached: no route"},
		{"", "127.0.0.1:30080", " node-1 127.0.0.1\n100% delivered 127.0.0.1:30080 @  from 127.0.0.1: node port 30080 of service default/web does not answer on 127.0.0.1 (nodePortAddresses of the Cluster): delivered to the host"},
		{"proxy", "10.244.1.12:80", "default/proxy node-1 10.244.1.1\n100% forwarded 10.244.1.12:80 default/new@node-1 poplin-br0 from 10.244.1.1: pod default/new has no interface yet"},
		{"new", "192.0.2.1:22", "default/new node-1 10.244.1.12\n100% delivered 192.0.2.1:22 @node-1  from 10.244.1.12: not the address and port of a service: delivered to the host\nnote: pod default/new has no interface yet"},
		{"b", "10.244.1.11:80", "default/b node-2 10.244.2.11\n100% forwarded 10.244.1.11:80 default/a@node-1 poplin-br0 from 10.244.2.11"},
		{"node-2", "192.0.2.1:30022", " node-2 192.0.2.2\n100% dropped: externalTrafficPolicy of service default/near is Local, and no endpoint is on this node"},
		{"a", "10.244.1.11:80", "default/a node-1 10.244.1.11\n100% forwarded 10.244.1.11:80 default/a@node-1 poplin-br0 from 10.244.1.11\nnote: the packet does not leave the pod, so the rules of this node do not apply"},
		{"192.0.2.1", "10.96.0.24:80", " node-1 192.0.2.1\n50% forwarded 10.244.1.11:80 default/a@node-1 poplin-br0 from 192.0.2.1\n50% forwarded 10.244.2.11:80 default/b@node-2 poplin0 from 10.244.1.0\nnote: session affinity: later connections of the client go to the same endpoint"},
	} {
		p := newTracer(t, record.Alive)
		if got := packetLines(p.mustExplain(t, c.from, c.to)); got != c.want {
			t.Errorf("%s → %s: got\n%s\nwant\n%s", c.from, c.to, got, c.want)
		}
	}
}

func (p Tracer) mustExplain(t *testing.T, from, to string) api.PacketExplanation {
	t.Helper()
	var err error
	if p.Query, err = api.ParsePacketQuery(from, to); err != nil {
		t.Fatal(err)
	}

	trace, err := p.Explain()
	if err != nil {
		t.Fatal(err)
	}
	return trace
}

func TestExplainPacketToFailedNode(t *testing.T) {
	p := newTracer(t, record.Failed)
	const direct = "default/a node-1 10.244.1.11\n100% forwarded 10.244.2.11:80 default/b@node-2 poplin0 from 10.244.1.11: node node-2 has failed"
	if got := packetLines(p.mustExplain(t, "a", "10.244.2.11:80")); got != direct {
		t.Error(got)
	}
	if got := p.mustExplain(t, "a", "10.96.0.20:80"); len(got.Paths) != 1 || got.Paths[0].Endpoint.Pod != "default/a" {
		t.Error(packetLines(got))
	}
}

// TestExplainPacketToTheDaemon covers ports on which the daemon answers.
func TestExplainPacketToTheDaemon(t *testing.T) {
	p := newTracer(t, record.Alive)
	web := p.Result.Services[len(p.Result.Services)-1].Document
	p.Result.Outside = services.Outside{
		HealthChecks: []services.HealthCheck{{Service: web, Port: 31000}},
		LocalPorts:   []services.LocalPort{{Service: web, At: netip.MustParseAddrPort("127.0.0.1:30080"), Target: netip.MustParseAddrPort("10.96.0.20:80")}},
	}
	for to, want := range map[string]string{
		"127.0.0.1:30080": "the daemon forwards the connection to 10.96.0.20:80 of service default/web (localhostNodePorts)",
		"192.0.2.1:31000": "health check of service default/web, answered by the daemon",
	} {
		if got := p.mustExplain(t, "", to); got.Paths[0].Reason != want {
			t.Errorf("%s: %s", to, packetLines(got))
		}
	}
}

// TestExplainPacketWithoutTable checks the note about a missing table.
func TestExplainPacketWithoutTable(t *testing.T) {
	p := newTracer(t, record.Alive)
	p.Tables = reconciler.State{}
	trace := p.mustExplain(t, "a", "10.96.0.20:80")
	if len(trace.Notes) != 1 || !strings.HasPrefix(trace.Notes[0], "there is no table ip poplin") || trace.Paths[0].Translated {
		t.Error(packetLines(trace))
	}
}

func TestExplainPacketFromUnknownSender(t *testing.T) {
	p := newTracer(t, record.Alive)
	for from, want := range map[string]string{
		"default/none": "there is no such pod or node", "node-9": "there is no such pod or node", "a/b/c": "is not a pod",
		"fd00::1": "has no IPv4 address", "default/a": "has no IPv6 address",
	} {
		to := "10.96.0.20:80"
		if strings.Contains(want, "IPv6") {
			to = "[fd96::20]:80"
		}
		target, err := api.ParsePacketTarget(to)
		if err != nil {
			t.Fatal(err)
		}
		p.Query = api.PacketQuery{From: from, To: target}
		if _, err := p.Explain(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, not %q", from, err, want)
		}
	}
}

package round

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// serviceTree returns services with endpoints from EndpointSlices, one file
// each.
func serviceTree(services, endpoints int) []schema.File {
	files := []schema.File{{Path: "cluster.yaml", Content: []byte(`apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: bench}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: node-1}
spec: {cidrs: [10.244.0.0/24], node: node-1}
`)}}
	for i := range services {
		files = append(files, serviceFile(i, endpoints))
	}
	slices.SortFunc(files, func(a, b schema.File) int { return strings.Compare(a.Path, b.Path) })
	return files
}

func serviceFile(i, endpoints int) schema.File {
	var b strings.Builder
	fmt.Fprintf(&b, `apiVersion: v1
kind: Service
metadata: {name: s%d}
spec: {clusterIP: 10.96.%d.%d, ports: [{name: http, port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: s%d, labels: {kubernetes.io/service-name: s%d}}
addressType: IPv4
ports: [{name: http, port: 8080, protocol: TCP}]
endpoints:
`, i, 1+i/200, 20+i%200, i, i)
	for e := range endpoints {
		fmt.Fprintf(&b, "- addresses: [10.244.%d.%d]\n", 1+i%200, 1+e)
	}
	return schema.File{Path: fmt.Sprintf("services/s%d.yaml", i), Content: []byte(b.String())}
}

// podTree returns ten nodes, and services with pods on nine of them. Each
// service and each pod has a file.
func podTree(services, pods int) []schema.File {
	files := []schema.File{{Path: "cluster.yaml", Content: []byte(`apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: bench}
spec: {podCIDRs: [10.128.0.0/9], serviceCIDRs: [10.96.0.0/16], subnetLength: {ipv4: 16}}
`)}}
	for n := range 10 {
		files = append(files, schema.File{Path: fmt.Sprintf("nodes/%d.yaml", n), Content: fmt.Appendf(nil, `apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-%d}
spec: {addresses: [192.0.2.%d]}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: subnet-%d}
spec: {cidrs: [10.%d.0.0/16], node: node-%d}
`, n+1, n+1, n, 128+n, n+1)})
	}
	for i := range services {
		files = append(files, schema.File{Path: fmt.Sprintf("services/s%d.yaml", i), Content: fmt.Appendf(nil, `apiVersion: v1
kind: Service
metadata: {name: s%d}
spec: {clusterIP: 10.96.%d.%d, selector: {app: s%d}, ports: [{port: 80, targetPort: 8080}]}
`, i, 1+i/200, 20+i%200, i)})
		for k := range pods {
			files = append(files, podFile(i, k, 1))
		}
	}
	slices.SortFunc(files, func(a, b schema.File) int { return strings.Compare(a.Path, b.Path) })
	return files
}

// podFile returns a pod of a service. No pod is on node-1.
func podFile(service, pod, weight int) schema.File {
	return schema.File{Path: fmt.Sprintf("pods/s%d-%d.yaml", service, pod), Content: fmt.Appendf(nil, `apiVersion: v1
kind: Pod
metadata: {name: s%d-%d, labels: {app: s%d, tier: web}, annotations: {poplin/weight: "%d"}}
spec: {nodeName: node-%d}
`, service, pod, service, weight, 2+(service+pod)%9)}
}

// podPeers returns peers with all pods of a tree, ready.
func podPeers(services, pods int) []peerlist.Peer {
	var peers []peerlist.Peer
	for n := range 9 {
		peers = append(peers, peerlist.Peer{Peer: record.Peer{Name: fmt.Sprintf("node-%d", 2+n), State: record.Alive, Info: record.Info{
			Underlay: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(2 + n)})}, Backend: record.Backend{Kind: "udp", Port: 8285}, HasHostPods: true,
		}}})
	}
	slices.SortFunc(peers, func(a, b peerlist.Peer) int { return strings.Compare(a.Name, b.Name) })
	for i := range services {
		for k := range pods {
			n := (i + k) % 9
			index := slices.IndexFunc(peers, func(p peerlist.Peer) bool { return p.Name == fmt.Sprintf("node-%d", 2+n) })
			peers[index].Pods = append(peers[index].Pods, record.Pod{
				Namespace: "default", Name: fmt.Sprintf("s%d-%d", i, k), Ready: true,
				Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, byte(129 + n), byte(i >> 5), byte(i<<3 | k%8)})},
			})
		}
	}
	for i := range peers {
		slices.SortFunc(peers[i].Pods, func(a, b record.Pod) int { return strings.Compare(a.Name, b.Name) })
	}
	return peers
}

// BenchmarkRound measures a round from files and gossip to a target's plan:
// parse, validate, compile, diff and observe again.
func BenchmarkRound(b *testing.B) {
	for _, n := range []int{1000, 10000} {
		files := serviceTree(n, 10)
		b.Run(fmt.Sprintf("full/%d", n), func(b *testing.B) {
			measure(b, func() { newPipeline(b).round(b, files) })
		})
		b.Run(fmt.Sprintf("endpoint in a slice/%d", n), func(b *testing.B) {
			p := newPipeline(b)
			p.round(b, files)
			index := slices.IndexFunc(files, func(f schema.File) bool { return f.Path == "services/s500.yaml" })
			endpoints := 10
			measure(b, func() {
				endpoints = 19 - endpoints // 9, 10, 9, …
				files[index] = serviceFile(500, endpoints)
				p.round(b, files)
			})
		})
	}
}

// BenchmarkRoundPods is BenchmarkRound with pods as endpoints.
func BenchmarkRoundPods(b *testing.B) {
	const services, pods = 10000, 10
	files, peers := podTree(services, pods), podPeers(services, pods)
	p := newPipeline(b)
	p.peers = peers
	p.round(b, files)
	b.ResetTimer()
	b.Run("weight of a pod", func(b *testing.B) {
		index := slices.IndexFunc(files, func(f schema.File) bool { return f.Path == "pods/s500-3.yaml" })
		weight := 1
		measure(b, func() {
			weight = 3 - weight
			files[index] = podFile(500, 3, weight)
			p.round(b, files)
		})
	})
	b.Run("readiness of a pod", func(b *testing.B) {
		measure(b, func() {
			// Gossip replaces a node's list of pods as a whole.
			peers[3].Pods = slices.Clone(peers[3].Pods)
			pod := &peers[3].Pods[1000]
			pod.Ready = !pod.Ready
			p.round(b, files)
		})
	})
	b.Run("node with 11,111 pods", func(b *testing.B) {
		measure(b, func() {
			state := &peers[5].State
			if *state == record.Alive {
				*state = record.Failed
			} else {
				*state = record.Alive
			}
			p.round(b, files)
		})
	})
}

// measure runs f repeatedly and also reports CPU time, which is more reliable
// than wall-clock time on a busy machine.
func measure(b *testing.B, f func()) {
	n, before := 0, processorTime(b)
	for b.Loop() {
		if n++; n == 1 {
			before = processorTime(b) // start after the garbage collection in Loop
		}
		f()
	}
	b.ReportMetric(float64(processorTime(b)-before)/float64(n)/1e6, "cpu-ms/op")
}

func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// pipeline has the state that a daemon keeps between rounds.
type pipeline struct {
	parser   *parser.Parser
	compiler *compile.Compiler
	engine   *reconciler.Engine
	peers    []peerlist.Peer
	last     *schema.Config
}

func newPipeline(b *testing.B) *pipeline {
	parser := parser.New()
	return &pipeline{parser: parser, compiler: compile.New(), engine: reconciler.NewEngine(&fakeTarget{})}
}

func (p *pipeline) round(b *testing.B, files []schema.File) {
	config, diagnostics := p.parser.Parse(files)
	if config == nil {
		b.Fatal(diagnostics)
	}
	if p.last != nil {
		current, next := admission.Documents{Config: p.last}, admission.Documents{Config: config}
		if reason := admission.Check(subjects.Guards, nil, current, next).String(); reason != "" {
			b.Fatal(reason)
		}
	}
	p.last = config
	in := Inputs{
		Host: compile.Host{Node: "node-1", Underlay: compile.Underlay{Link: "eth0", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, MTU: 1500}}, Revision: &revision.Revision{Config: config}, Members: peerlist.Snapshot{Joined: true, Peers: p.peers}, Gossip: true,
	}
	round := p.engine.Converge(b.Context(), func(o reconciler.Observation) (reconciler.Desired, error) {
		in.Observed = o.State
		result := Compute(in, p.compiler)
		return reconciler.Desired{State: result.State, Cause: reconciler.CauseConfig, Complete: result.Complete}, nil
	})
	if round.Err != nil || len(round.Plan) == 0 {
		b.Fatal("no difference: ", round.Err)
	}
}

// fakeTarget is a target that applies every plan successfully.
type fakeTarget struct{ state reconciler.State }

func (o *fakeTarget) Kinds() []reconciler.Kind {
	var kinds []reconciler.Kind
	for k := range reconciler.KindElement + 1 {
		kinds = append(kinds, k)
	}
	return kinds
}

func (o *fakeTarget) Changes() <-chan struct{} { return nil }

func (o *fakeTarget) Observe(context.Context) (reconciler.Observation, error) {
	return reconciler.Observation{State: o.state}, nil
}

func (o *fakeTarget) Apply(_ context.Context, _ reconciler.Plan, desired reconciler.State) error {
	o.state = desired
	return nil
}

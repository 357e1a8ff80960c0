package round

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

// TestRuntimePods checks which containers of another node become pods.
func TestRuntimePods(t *testing.T) {
	const documents = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], runtimePods: [docker]}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: two}
spec: {cidrs: [10.244.2.0/24], node: node-2}
---
apiVersion: v1
kind: Pod
metadata: {name: db-node-2}
spec: {nodeName: node-2}
`
	pod := func(change func(p *record.Pod)) record.Pod {
		p := record.Pod{
			Namespace: "default", Name: "web-1-node-2", Engine: "docker", Ready: true, Addresses: []netip.Addr{netip.MustParseAddr("10.244.2.130")},
			Labels: map[string]string{"app": "web", "poplin/port.http": "8080", "poplin/port.dns": "53/udp", "poplin/weight": "3"},
		}
		change(&p)
		return p
	}
	tests := []struct {
		name   string
		pod    record.Pod
		joined bool
	}{
		{"allowed", pod(func(*record.Pod) {}), true},
		{"other engine", pod(func(p *record.Pod) { p.Engine = "podman" }), false},
		{"address of another node", pod(func(p *record.Pod) { p.Addresses[0] = netip.MustParseAddr("10.244.3.130") }), false},
		{"name of a documented pod", pod(func(p *record.Pod) { p.Name = "db-node-2" }), false},
		{"name of another node's pod", pod(func(p *record.Pod) { p.Name = "web-1-node-3" }), false},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			in := Inputs{Members: peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{{
				Peer: record.Peer{Name: "node-2", State: record.Alive, Info: record.Info{Backend: record.Backend{Kind: "udp"}}, Pods: []record.Pod{test.pod}},
			}}}}
			in.Node = "node-1"
			r := &revision.Revision{Config: goldentest.Config(t, documents)}
			in.Revision = r
			var pods RuntimePods
			got := pods.AddTo(r, in)
			if joined := len(got.Config.Pods) == 2; joined != test.joined {
				t.Fatalf("%d pods, want joined %t", len(got.Config.Pods), test.joined)
			}
			if pods.AddTo(r, in) != got {
				t.Error("the same inputs gave another revision")
			}
			if !test.joined {
				return
			}
			p := got.Config.PodsOn("node-2")[1]
			if p.Weight != 3 || p.Place.String() != "docker:web-1" || len(p.Ports) != 2 || p.Ports[0] != (schema.ContainerPort{Name: "dns", Port: 53, Protocol: schema.UDP}) {
				t.Errorf("got %+v", p)
			}
		})
	}
}

// TestTargetPorts checks on which ports a container should listen.
func TestTargetPorts(t *testing.T) {
	c := goldentest.Config(t, `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], runtimePods: [podman]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{name: a, port: 80, targetPort: 8080}, {name: b, port: 81, targetPort: http}, {name: c, port: 53, protocol: UDP}]}
---
apiVersion: v1
kind: Service
metadata: {name: front}
spec: {selector: {app: web, tier: front}, ports: [{name: b, port: 443}, {name: a, port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: other}
spec: {selector: {app: web}, ports: [{port: 1}]}
`)
	for _, test := range []struct {
		labels map[string]string
		want   []uint16
	}{
		{nil, nil},
		{map[string]string{"tier": "front"}, nil},
		{map[string]string{"app": "web"}, []uint16{8080}},
		{map[string]string{"app": "web", "tier": "front"}, []uint16{443, 8080}},
		{map[string]string{"app": "web", "poplin/port.http": "81", "poplin/port.unused": "82"}, []uint16{81, 8080}},
		{map[string]string{"app": "web", "poplin/port.http": "81/udp"}, []uint16{8080}},
	} {
		var got []uint16
		var index selectorIndex
		index.update(c)
		for _, p := range index.targetPorts("node-1", record.Pod{Namespace: "default", Labels: test.labels}) {
			got = append(got, p.Port)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%v: ports %v, want %v", test.labels, got, test.want)
		}
	}
}

func TestPortLabels(t *testing.T) {
	for value, want := range map[string]schema.Protocol{
		"53": schema.TCP, "53/tcp": schema.TCP, "53/UDP": schema.UDP, "53/sctp": schema.SCTP,
		"53/upd": 0, "53/": 0, "53/udp/tcp": 0, "0": 0, "65536": 0, "": 0, "dns": 0, " 53": 0, "53-54": 0,
	} {
		labels := map[string]string{"poplin/port.dns": value}
		ports := runtimePod("node", Container{Pod: record.Pod{Labels: labels}}).Ports
		problems := LabelProblems("resolver", labels)

		if want != 0 && (len(problems) > 0 || !slices.Equal(ports, []schema.ContainerPort{{Name: "dns", Port: 53, Protocol: want}})) {
			t.Errorf("%q: ports %v, problems %v", value, ports, problems)
		}
		if want == 0 && (len(ports) > 0 || !strings.Contains(fmt.Sprint(problems), "poplin/port.dns="+value+" of container resolver")) {
			t.Errorf("%q: ports %v, problems %v", value, ports, problems)
		}
	}

	for key, value := range map[string]string{"poplin/port.": "53", "poplin.namespace": "shop", "poplin/namespace": "Shop"} {
		if len(LabelProblems("resolver", map[string]string{key: value})) != 1 {
			t.Errorf("%s=%s is no problem", key, value)
		}
	}
}

func TestLabelsThatNoServiceCanName(t *testing.T) {
	for _, label := range []string{
		"poplin/namespace=-shop", "poplin/namespace=shop-", "poplin/namespace=my_shop", "poplin/namespace=a.b",
		"poplin/namespace=" + strings.Repeat("a", 64), "poplin/port.HTTP=80", "poplin/port.web_1=80",
	} {
		key, value, _ := strings.Cut(label, "=")
		if problems := LabelProblems("web", map[string]string{key: value}); len(problems) != 1 {
			t.Errorf("%s: problems %v", label, problems)
		}
	}
}

// TestSelectorThatThePeerLacks checks selectors with keys that the revision of the pod's node does not have.
func TestSelectorThatThePeerLacks(t *testing.T) {
	labels := map[string]string{"app": "web", "tier": "front", "com.docker.compose.project": "shop", "secret": "hunter2"}
	for i := range 100 {
		labels[fmt.Sprint("org.example.image.detail.", i)] = "x"
	}
	pod := record.Pod{
		Namespace: "default", Name: "web-1-node-2", Engine: "docker", Addresses: []netip.Addr{netip.MustParseAddr("10.244.2.130")},
		Labels: map[string]string{"app": "web"}, Digests: record.DigestLabels(labels),
	}
	if err := pod.Check(); err != nil {
		t.Fatal(err)
	}

	for selector, want := range map[string]bool{
		"{app: web}": true, "{app: web, tier: front}": true, "{tier: front, com.docker.compose.project: shop}": true,
		"{app: web, tier: back}": false, "{app: web, zone: front}": false, "{app: db, tier: front}": false,
	} {
		in := Inputs{Members: peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{{
			Peer: record.Peer{
				Name: "node-2", State: record.Alive, Info: record.Info{Backend: record.Backend{Kind: "udp"}}, Pods: []record.Pod{pod},
			},
		}}}}
		in.Node = "node-1"
		in.Revision = &revision.Revision{Config: goldentest.Config(t, `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], runtimePods: [docker]}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: two}
spec: {cidrs: [10.244.2.0/24], node: node-2}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {ports: [{port: 80}], selector: `+selector+"}")}

		c := new(RuntimePods).AddTo(in.Revision, in).Config
		if got := c.Pods[0].HasLabels(c.Services[0].Selector); got != want || len(pod.Labels) != 1 {
			t.Errorf("selector %s matches: %t; published labels: %v", selector, got, pod.Labels)
		}
	}
}

package access

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

const documents = `
{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test}, spec: {
  podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], externalIPCIDRs: [203.0.113.0/24], runtimePods: [docker],
  overlay: {backend: vxlan}, metrics: {port: 8287, allowFrom: [198.51.100.8/32]}, gossip: {allowedCIDRs: [198.51.100.64/26]},
  firewall: {mode: enforce, restrict: [30081], allow: [{ports: [5432], from: [nodes]}, {from: [198.51.100.99]}]}}}
---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: alpha}, spec: {addresses: [192.0.2.1], firewall: {allow: [{links: [wg*]}]}}}
---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: beta}, spec: {addresses: [192.0.2.2], firewall: {allow: [{ports: [25]}]}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, externalIPs: [203.0.113.80], selector: {app: web},
  ports: [{name: a, port: 80, targetPort: http, nodePort: 30080}, {name: b, port: 81, targetPort: 8081, nodePort: 30081}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {nodeName: alpha, hostNetwork: true,
  containers: [{ports: [{name: http, containerPort: 8080}]}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: here}, spec: {nodeName: alpha, containers: [{ports: [{containerPort: 1, hostPort: 443}]}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: there}, spec: {nodeName: beta, containers: [{ports: [{containerPort: 1, hostPort: 444}]}]}}
`

func parse(t *testing.T, replacements ...string) *schema.Config {
	t.Helper()
	content := strings.NewReplacer(replacements...).Replace(documents)

	config, diagnostics := parser.New().Parse([]schema.File{{Path: "all.yaml", Content: []byte(content)}})
	if config == nil {
		t.Fatal(diagnostics)
	}
	return config
}

// expect checks lines of LINK SOURCE DESTINATION PROTOCOL VERDICT, with the bridge of a routed packet at the end.
func expect(t *testing.T, r Ruleset, lines string) {
	t.Helper()
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		f := append(strings.Fields(line), "")
		p := Packet{
			Link: f[0], Source: netip.AddrPortFrom(netip.MustParseAddr(f[1]), 40000), Destination: netip.MustParseAddrPort(f[2]),
			Protocol: map[string]schema.Protocol{"tcp": schema.TCP, "udp": schema.UDP, "icmp": ICMP, "vrrp": 112}[f[3]], Bridge: f[5],
		}

		if v := r.Check(p); v.Passes != (f[4] == "passes") {
			t.Errorf("%s: got %+v", strings.TrimSpace(line), v)
		}
	}
}

var testHost = hostfit.Access{
	Node: "alpha", SSHPorts: []uint16{2222}, Engines: []string{"docker0", "poplin-docker"}, Guests: []string{"virbr0"},
}

func TestWhatIsOpen(t *testing.T) {
	expect(t, Compile(parse(t), nil, testHost), `
		eth0       198.51.100.1  192.0.2.1:2222   tcp  passes
		eth0       198.51.100.1  192.0.2.1:22     tcp  dropped
		eth0       198.51.100.1  192.0.2.1:0      icmp passes
		eth0       198.51.100.1  192.0.2.1:30080  tcp  passes
		eth0       198.51.100.1  192.0.2.1:30080  udp  dropped
		eth0       198.51.100.1  192.0.2.1:30081  tcp  dropped
		eth0       198.51.100.1  192.0.2.1:443    tcp  passes
		eth0       198.51.100.1  192.0.2.1:444    tcp  dropped
		eth0       198.51.100.1  192.0.2.1:25     tcp  dropped
		eth0       198.51.100.1  203.0.113.80:80  tcp  passes
		eth0       198.51.100.1  192.0.2.1:80     tcp  dropped
		eth0       198.51.100.1  192.0.2.1:51820  udp  dropped
		eth0       198.51.100.1  192.0.2.1:8286   tcp  dropped
		eth0       198.51.100.65 192.0.2.1:8286   tcp  passes
		eth0       198.51.100.65 192.0.2.1:5432   tcp  dropped
		eth0       192.0.2.2     192.0.2.1:8472   udp  passes
		eth0       192.0.2.2     192.0.2.1:5432   tcp  passes
		eth0       192.0.2.2     192.0.2.1:6379   tcp  dropped
		eth0       10.244.2.2    192.0.2.1:8080   tcp  passes
		eth0       192.0.2.2     192.0.2.1:8081   tcp  passes
		eth0       198.51.100.1  192.0.2.1:8080   tcp  dropped
		eth0       192.0.2.2     10.96.0.10:53    udp  passes
		eth0       192.0.2.2     192.0.2.1:53     udp  dropped
		eth0       198.51.100.8  192.0.2.1:8287   tcp  passes
		eth0       198.51.100.1  192.0.2.1:8287   tcp  dropped
		eth0       198.51.100.1  192.0.2.1:68     udp  dropped
		eth0       198.51.100.1  192.0.2.1:5353   udp  dropped
		eth0       198.51.100.1  224.0.0.251:5353 udp  passes
		eth0       198.51.100.1  224.0.0.18:0     vrrp dropped
		eth0       198.51.100.99 224.0.0.18:0     vrrp passes
		wg1        198.51.100.1  192.0.2.1:6379   tcp  passes
		poplin-wg  10.244.2.2    192.0.2.1:6379   tcp  dropped
		poplin-wg  10.244.2.2    192.0.2.1:5432   tcp  passes
		poplin-br0 10.244.1.2    192.0.2.1:6379   tcp  passes
		virbr0     192.168.122.2 192.0.2.1:6379   tcp  passes
		br-lan     192.168.1.2   192.0.2.1:6379   tcp  dropped
		eth0       198.51.100.1  172.17.0.2:443   tcp  dropped docker0
		eth0       198.51.100.99 172.17.0.2:443   tcp  passes  docker0
		eth0       10.244.2.2    10.244.1.130:80  tcp  passes  poplin-docker
		eth0       198.51.100.1  192.168.1.2:80   tcp  passes  br-lan`)
}

func TestRestrictedSSHAdmitsPeersButNoPods(t *testing.T) {
	h := testHost
	h.PeerSubnets = []netip.Prefix{netip.MustParsePrefix("10.244.2.0/24"), netip.MustParsePrefix("fd00:244:0:2::/64")}

	expect(t, Compile(parse(t, "restrict: [30081]", "restrict: [2222]"), nil, h), `
		poplin.1      10.244.2.2      10.244.1.1:2222      tcp dropped
		poplin-relay  fd00:244:0:2::2 [fd00:244::1]:2222   tcp dropped
		poplin-br0    10.244.1.2      10.244.1.1:2222      tcp dropped
		poplin-docker 10.244.1.130    192.0.2.1:2222       tcp dropped
		docker0       172.17.0.2      172.17.0.1:2222      tcp dropped
		docker0       172.17.0.2      172.17.0.1:6379      tcp passes
		docker0       172.17.0.2      10.244.2.1:2222      tcp dropped poplin
		docker0       172.17.0.2      10.244.2.2:2222      tcp passes  poplin
		virbr0        192.168.122.2   192.0.2.1:2222       tcp passes
		lo            192.0.2.1       192.0.2.1:2222       tcp passes
		poplin.1      10.244.2.0      10.244.1.1:2222      tcp passes
		poplin-wg     fd00:244:0:2::1 [fd00:244::1]:2222   tcp passes
		poplin.1      10.244.2.0      10.244.1.1:6379      tcp dropped
		eth0          192.0.2.2       192.0.2.1:2222       tcp dropped`)

	expect(t, Compile(parse(t, "restrict: [30081]", "restrict: [2222]", "ports: [5432]", "ports: [2222]"), nil, h), `
		poplin.1   10.244.2.2 10.244.1.1:2222 tcp passes
		poplin-br0 10.244.1.2 10.244.1.1:2222 tcp passes`)
}

func TestRoutesToPodsAndContainers(t *testing.T) {
	h := testHost
	h.Underlay = "eth0"
	c := parse(t, "runtimePods:", "clientCIDRs: [100.64.0.8/32], runtimePods:",
		"{from: [198.51.100.99]}", "{ports: [80]}, {ports: [81], links: [tun0]}")

	expect(t, Compile(c, nil, h), `
		tun0      100.64.0.1   10.244.1.2:80  tcp dropped poplin-br0
		tun0      100.64.0.1   10.244.2.2:443 tcp dropped poplin.1
		tun0      100.64.0.1   10.96.0.20:80  tcp dropped eth0
		tun0      100.64.0.1   10.244.1.2:81  tcp passes  poplin-br0
		tun0      100.64.0.8   10.96.0.20:80  tcp passes  eth0
		wg0       100.64.0.1   10.244.1.2:80  tcp passes  poplin-br0
		eth0      198.51.100.1 10.244.1.2:80  tcp passes  poplin-br0
		poplin.1  198.51.100.1 10.244.1.2:80  tcp passes  poplin-br0
		eth0      198.51.100.1 172.17.0.2:80  tcp passes  docker0
		eth0      198.51.100.1 172.17.0.2:81  tcp dropped docker0
		eth0      198.51.100.1 172.17.0.2:443 tcp dropped docker0`)
}

func TestNoEntryOpensLoopbackAddresses(t *testing.T) {
	expect(t, Compile(parse(t), nil, testHost), `
		eth0    192.0.2.2     127.0.0.1:5432  tcp dropped
		eth0    198.51.100.99 127.0.0.53:53   udp dropped
		eth0    198.51.100.1  127.0.0.1:30080 tcp dropped
		docker0 172.17.0.2    127.0.0.1:5432  tcp dropped
		lo      127.0.0.1     127.0.0.1:5432  tcp passes`)
}

func TestEntryOpensOnlyItsProtocol(t *testing.T) {
	expect(t, Compile(parse(t, "{from: [198.51.100.99]}", "{protocols: [vrrp], from: [198.51.100.99]}"), nil, testHost), `
		eth0 198.51.100.99 224.0.0.18:0   vrrp passes
		eth0 198.51.100.1  224.0.0.18:0   vrrp dropped
		eth0 198.51.100.99 192.0.2.1:6379 tcp  dropped`)
}

func TestSpareNodePortsAreClosed(t *testing.T) {
	const pool, local = "loadBalancerCIDRs: [192.0.2.128/28], ", "type: LoadBalancer, externalTrafficPolicy: Local"

	for _, c := range []struct {
		cluster, service string
		isOpen           bool
	}{
		{pool, local, false},
		{pool, local + ", loadBalancerClass: example.com/other", true},
		{"", local, true},
		{pool, "type: NodePort", true},
	} {
		config := parse(t, "runtimePods:", c.cluster+"runtimePods:", "type: NodePort", c.service, ", nodePort: 30081", "")
		r, s := Compile(config, nil, testHost), config.Services[0]

		for port, want := range map[uint16]bool{30080: true, s.Ports[1].NodePort: c.isOpen, s.HealthCheckNodePort: c.isOpen} {
			to := netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), port)
			p := Packet{Link: "eth0", Protocol: schema.TCP, Source: netip.MustParseAddrPort("198.51.100.1:40000"), Destination: to}

			if port != 0 && r.Check(p).Passes != want {
				t.Errorf("%+v: port %d is open: %t", c, port, !want)
			}
		}
	}
}

func TestProbationKeepsThePortsOfBothRevisions(t *testing.T) {
	confirmed := parse(t)
	candidate := parse(t, "backend: vxlan", "backend: wireguard", "gossip: {", "gossip: {port: 7946, ", "ports: [5432]", "ports: [5433]")

	expect(t, Compile(candidate, confirmed, testHost), `
		eth0 192.0.2.2    192.0.2.1:8286  tcp passes
		eth0 192.0.2.2    192.0.2.1:7946  tcp passes
		eth0 192.0.2.2    192.0.2.1:8472  udp passes
		eth0 198.51.100.1 192.0.2.1:51820 udp passes
		eth0 192.0.2.2    192.0.2.1:5432  tcp dropped`)
}

func TestNodesAreNeverEverybody(t *testing.T) {
	c := *parse(t, ", gossip: {allowedCIDRs: [198.51.100.64/26]}", "")
	c.Nodes = nil

	h := testHost
	h.Peers = map[string][]netip.Addr{"beta": {netip.MustParseAddr("192.0.2.2")}}

	expect(t, Compile(&c, nil, h), `
		eth0 198.51.100.1 192.0.2.1:8286 tcp passes
		eth0 198.51.100.1 192.0.2.1:5432 tcp dropped
		eth0 192.0.2.2    192.0.2.1:5432 tcp passes`)
}

func TestMeshTrustsPrivateAddressesOnlyInItsSite(t *testing.T) {
	c := parse(t)
	c.Cluster.Overlay.Mesh = true
	c.Nodes[1].Addresses = []netip.Addr{netip.MustParseAddr("192.168.1.2")}
	c.Nodes[0].Labels = map[string]string{schema.ZoneLabel: "home"}

	c.Nodes[1].Labels = map[string]string{schema.ZoneLabel: "office"}
	expect(t, Compile(c, nil, testHost), "eth0 192.168.1.2 192.0.2.1:5432 tcp dropped")

	c.Nodes[1].Labels = c.Nodes[0].Labels
	expect(t, Compile(c, nil, testHost), "eth0 192.168.1.2 192.0.2.1:5432 tcp passes")
}

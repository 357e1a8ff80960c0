package services_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

const hostPortDocuments = `
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16],
  externalIPCIDRs: [192.0.2.0/24], nodePortAddresses: [all], overlay: {backend: udp}}}
--- {apiVersion: v1, kind: Pod, metadata: {name: proxy}, spec: {nodeName: a, containers: [{ports: [{containerPort: 80, hostPort: 80}]}]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: far}, spec: {nodeName: b, containers: [{ports: [{containerPort: 81, hostPort: 81}]}]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: host}, spec: {nodeName: a, hostNetwork: true,
  containers: [{ports: [{containerPort: 91}]}]}}
--- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: LoadBalancer, externalIPs: [192.0.2.1],
  externalTrafficPolicy: Local, healthCheckNodePort: 30081, ports: [{port: 443, nodePort: 30080}]}}
`

func hostPort(address string, port uint16) schema.HostPort {
	a, _ := netip.ParseAddr(address)
	return schema.HostPort{Address: a, Port: port, ContainerPort: 8080, Protocol: schema.TCP}
}

func TestCheckHostPorts(t *testing.T) {
	c := goldentest.Config(t, hostPortDocuments)
	udp := func(port uint16) schema.HostPort {
		return schema.HostPort{Port: port, ContainerPort: 53, Protocol: schema.UDP}
	}

	for _, test := range []struct {
		pod   string
		ports []schema.HostPort
		want  string
	}{
		{"new", []schema.HostPort{hostPort("", 81), udp(80), udp(30080), hostPort("192.0.2.2", 443), hostPort("192.0.2.1", 53)}, "<nil>"},
		{"proxy", []schema.HostPort{hostPort("", 80)}, "<nil>"},
		{"new", []schema.HostPort{hostPort("192.0.2.1", 80)}, "host port 192.0.2.1:80/TCP is used by pod default/proxy"},
		{"new", []schema.HostPort{hostPort("", 91)}, "is used by pod default/host"},
		{"new", []schema.HostPort{hostPort("", 82), hostPort("0.0.0.0", 82)}, "is listed twice"},
		{"new", []schema.HostPort{hostPort("", 30080)}, "is a node port of service default/web"},
		{"new", []schema.HostPort{hostPort("", 30081)}, "is a node port of service default/web"},
		{"new", []schema.HostPort{hostPort("192.0.2.1", 443)}, "is used by service default/web"},
		{"new", []schema.HostPort{udp(8285)}, "is used by the overlay"},
		{"new", []schema.HostPort{udp(53)}, "is used by the cluster's DNS"},
		{"new", []schema.HostPort{hostPort("127.0.0.1", 82)}, "loopback"},
		{"new", []schema.HostPort{hostPort("", 0)}, "from 1 to 65535"},
	} {
		err := services.CheckHostPorts(c, "a", schema.Name{Namespace: "default", Name: test.pod}, test.ports)
		if !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%s with %v: got %v, want %q", test.pod, test.ports, err, test.want)
		}
	}
}

// TestHostPortsOfContainers adds and removes a Service with the port of a container.
func TestHostPortsOfContainers(t *testing.T) {
	full := goldentest.Config(t, hostPortDocuments)
	addresses := map[schema.Name][]netip.Addr{{Namespace: "default", Name: "proxy"}: {netip.MustParseAddr("10.244.1.2")}}

	// The containers come first by name. There are enough of them for incremental updates.
	var containers []*schema.Pod
	for i := range 20 {
		meta := schema.Meta{Name: schema.Name{Namespace: "default", Name: fmt.Sprintf("c%02d", i)}}
		containers = append(containers, &schema.Pod{Meta: meta, Engine: schema.Podman, NodeName: "a"})
		addresses[meta.Name] = []netip.Addr{netip.AddrFrom4([4]byte{10, 244, 1, byte(10 + i)})}
	}
	containers[0].HostPorts = []schema.HostPort{hostPort("", 80), hostPort("", 82)}
	containers[1].HostPorts = []schema.HostPort{hostPort("", 30080)}

	full.Pods = slices.Concat(containers, full.Pods)
	full.PodsByNode = nil
	without := *full
	without.Services = nil

	r := services.NewResolver(&without)
	for i, step := range []struct {
		config *schema.Config
		want   string
	}{
		{&without, "proxy:80 c00:82 c01:30080 pod default/c00"},
		{full, "proxy:80 c00:82 pod default/c00 pod default/c01"},
		{&without, "proxy:80 c00:82 c01:30080 pod default/c00"},
	} {
		r.Update(step.config)
		ports, problems := r.HostPorts("a", nil, addresses)

		var got []string
		for _, p := range ports {
			for _, f := range p.Frontends {
				got = append(got, fmt.Sprintf("%s:%d", p.Pod.Meta.Name.Name, f.Port))
			}
		}
		for _, p := range problems {
			got = append(got, p.Subject)
		}

		if strings.Join(got, " ") != step.want {
			t.Errorf("step %d: got %q, want %q", i, got, step.want)
		}
	}
}

package hostfit

import (
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

func TestPortInUseHoldsBack(t *testing.T) {
	base := documents("podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]", "")
	pod := func(port string) string {
		return "\n--- {apiVersion: v1, kind: Pod, metadata: {name: p}, " +
			"spec: {nodeName: a, containers: [{ports: [{containerPort: 80, " + port + "}]}]}}"
	}
	service := func(spec string) string {
		return "\n--- {apiVersion: v1, kind: Service, metadata: {name: s}, spec: {" + spec + "}}"
	}
	external := func(endpoint string) string {
		return service("externalIPs: [192.0.2.1], ports: [{port: 30080}]") + `
--- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: s, labels: {kubernetes.io/service-name: s}},
  addressType: IPv4, ports: [{port: 30080}], endpoints: [{addresses: [` + endpoint + `]}]}`
	}
	hostPort := pod("hostPort: 30080")
	nodePort := service("type: NodePort, selector: {a: b}, ports: [{port: 80, nodePort: 30080}]")
	healthCheck := service("type: LoadBalancer, loadBalancerIP: 192.0.2.250, externalTrafficPolicy: Local, " +
		"healthCheckNodePort: 30080, selector: {a: b}, ports: [{port: 80}]")

	for name, test := range map[string]struct {
		current, next string
		booting, held bool
	}{
		"host port":                  {next: hostPort, held: true},
		"node port":                  {next: nodePort, held: true},
		"external IP":                {next: external("192.0.2.77"), held: true},
		"the program is an endpoint": {next: external("192.0.2.1")},
		"program on loopback":        {next: pod("hostPort: 30081")},
		"taken already":              {current: hostPort, next: hostPort},
		"taken by another document":  {current: hostPort, next: nodePort},
		"taken for another protocol": {current: pod("hostPort: 30080, protocol: UDP"), next: hostPort, held: true},
		"the daemon's own socket":    {current: healthCheck, next: nodePort},
		"new port during a boot":     {next: pod("hostPort: 80"), booting: true, held: true},
		"old port during a boot":     {current: pod("hostPort: 80"), next: pod("hostPort: 80"), booting: true},
	} {
		facts := plainHost()
		facts.Booting = test.booting
		facts.Listeners = append(facts.Listeners, Listener{Protocol: schema.UDP, Address: netip.MustParseAddrPort("0.0.0.0:30080")})

		current, next := goldentest.Config(t, base+test.current), goldentest.Config(t, base+test.next)
		if reason := HoldBack(current, next, "a", facts); (reason != "") != test.held {
			t.Errorf("%s: got %q, want it held back: %t", name, reason, test.held)
		}
		if reason := HoldBack(nil, next, "a", facts); reason != "" {
			t.Errorf("%s: the first start waits: %s", name, reason)
		}
	}
}

package hostfit

import (
	"net/netip"
	"strings"
	"testing"
)

func TestProtectedServers(t *testing.T) {
	const ranges = "podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]"
	const balancer = "type: LoadBalancer, loadBalancerIP: 192.0.2.250"
	before := config(t, "podCIDRs: [172.30.0.0/16], serviceCIDRs: [172.31.0.0/16]", "", "")

	for name, c := range map[string]struct{ server, cluster, service, taker string }{
		"elsewhere":     {server: "203.0.113.9:22"},
		"pod range":     {server: "10.244.9.9:22", taker: "the pod range"},
		"service range": {server: "10.96.9.9:22", taker: "the service range"},
		"DNS":           {server: "203.0.113.9:22", cluster: "dns: {addresses: [203.0.113.9]}", taker: "the cluster's DNS"},
		"DNS for the LAN": {
			server: "192.0.2.251:22", taker: "the DNS server for the LAN",
			cluster: "dns: {lan: {zone: lb.test, addresses: [192.0.2.251], allowFrom: [192.0.2.0/24]}}",
		},
		"DNS that is off":  {server: "203.0.113.9:22", cluster: "dns: {enabled: false, addresses: [203.0.113.9]}"},
		"pool":             {server: "192.0.2.250:22", service: balancer + ", ports: [{port: 80}]", taker: "service"},
		"external IP":      {server: "192.0.2.9:443", service: "externalIPs: [192.0.2.9], ports: [{port: 443}]", taker: "service"},
		"its other port":   {server: "192.0.2.9:443", service: "externalIPs: [192.0.2.9], ports: [{port: 80}]"},
		"its UDP port":     {server: "192.0.2.9:443", service: "externalIPs: [192.0.2.9], ports: [{port: 443, protocol: UDP}]"},
		"port of a peer":   {server: "192.0.2.2:30022", service: "type: NodePort, ports: [{port: 80, nodePort: 30022}]", taker: "service"},
		"port of a server": {server: "192.0.2.9:30022", service: "type: NodePort, ports: [{port: 80, nodePort: 30022}]"},
	} {
		t.Run(name, func(t *testing.T) {
			address := netip.MustParseAddrPort(c.server)
			facts := plainHost()
			facts.Protected = []Server{{Name: "git.example.com:22", Address: address}}
			next := config(t, ranges, `rollout: {protect: ["`+c.server+`"]}, `+c.cluster, c.service)

			reason := HoldBack(before, next, "a", facts)
			if !strings.HasPrefix(reason, c.taker) || (reason == "") != (c.taker == "") {
				t.Errorf("held back for %q, want %q", reason, c.taker)
			}
			if got := Diverts(before, next, address); (got == "") != (c.taker == "") {
				t.Errorf("diverted by %q, want %q", got, c.taker)
			}
			if got := Warnings(next); (got == nil) != (c.taker == "") {
				t.Errorf("warnings %v, want one about %q", got, c.taker)
			}

			// A server that the cluster runs already holds nothing back, and is no problem.
			if reason := HoldBack(next, next, "a", facts) + Diverts(next, next, address); reason != "" {
				t.Errorf("without a change: %s", reason)
			}
			if problems := Problems(Check(next, "a", facts)); len(problems) > 0 {
				t.Errorf("problems: %v", problems)
			}
		})
	}
}

func TestFirstStartProtectsOnlyTheSource(t *testing.T) {
	next := config(t, "podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]", "", "")

	for _, isSource := range []bool{false, true} {
		facts := plainHost()
		facts.Protected = []Server{{Name: "git.example.com:22", Address: netip.MustParseAddrPort("10.96.9.9:22"), IsSource: isSource}}
		if reason := HoldBack(nil, next, "a", facts); (reason != "") != isSource {
			t.Errorf("source %t: held back for %q", isSource, reason)
		}
	}
}

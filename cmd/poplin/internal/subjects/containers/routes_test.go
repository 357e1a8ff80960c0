package containers

import (
	"os/exec"
	"testing"

	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

// TestRulesOfEarlierDaemon changes the networks of a container with isolated egress while no daemon runs.
func TestRulesOfEarlierDaemon(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	sh := func(script string) {
		t.Helper()
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %s", script, out)
		}
	}
	sh("ip netns add app; ip -n app link add eth0 up type veth peer name eth1; ip -n app link set eth1 up")

	onNetworks := func(endpoints ...string) []docker.Container {
		c := container("app", "", "", endpoints...)
		c.Netns = "/run/netns/app"
		return []docker.Container{c}
	}

	for _, test := range []struct{ endpoint, commands string }{
		{"backend 172.18.0.2", "ip -n app route add default via 172.18.0.1"},
		{"poplin 10.244.1.131", "ip -n app address add 10.244.1.131/25 dev eth1; ip -n app route replace default via 10.244.1.129"},
	} {
		sh("ip -n app address replace 172.18.0.2/16 dev eth0; ip -n app address add 10.244.1.130/25 dev eth1")
		both := onNetworks("backend 172.18.0.2", "poplin 10.244.1.130")
		network := settings.Network
		isolated := routing{both[0].Endpoints, both[0].Addresses, network.Subnets, network.Gateways, nil, schema.PolicyEnforce}
		if err := newRouter().apply(both[0].Netns, isolated); err != nil {
			t.Fatal(err)
		}

		// A daemon lists the containers before it has its settings, and must not lift the isolation meanwhile.
		newRouter().update(both, DockerSettings{})
		both[0].Addresses = nil // the client has not got the network yet
		newRouter().update(both, settings)
		sh("ip -n app rule | grep unreachable")

		sh("ip -n app address flush dev eth1; " + test.commands)
		r := newRouter()
		r.update(onNetworks(test.endpoint), DockerSettings{})
		if problems := r.update(onNetworks(test.endpoint), settings); len(problems) > 0 {
			t.Errorf("%s: %v", test.endpoint, problems)
		}
		sh("ip -n app route get 192.0.2.9")
	}
}

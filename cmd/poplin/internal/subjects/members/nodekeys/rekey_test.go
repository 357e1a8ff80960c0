package nodekeys

import (
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/reconciler/wireguard"
)

func TestRevertBringsTheKeyBack(t *testing.T) {
	dir := t.TempDir()
	start := func() Keeper {
		keys, err := wireguard.OpenKeys(dir)
		if err != nil {
			t.Fatal(err)
		}
		return Keeper{
			Node: "nas", Keys: keys, Revoked: func() rollout.Revocations { return nil }, Kick: func() {}, Log: slog.New(slog.DiscardHandler),
		}
	}

	keys := start().Keys
	if err := errors.Join(keys.Ensure(), keys.Prepare()); err != nil {
		t.Fatal(err)
	}

	for step, key := range []string{keys.Next(), keys.Public(), keys.Next()} {
		k := start()
		err := k.Follow(parse(t, cluster+document("Node", "nas", `addresses: [192.0.2.1], publicKey: "`+key+`"`)))
		if err != nil || k.Keys.Public() != key || start().Keys.Public() != key {
			t.Fatalf("commit %d has the key %s, and the host %s: %v", step, key, k.Keys.Public(), err)
		}
	}
}

func TestSourcesInsideTheCluster(t *testing.T) {
	c := parse(t, strings.Replace(cluster, "spec: {", "spec: {loadBalancerCIDRs: [192.0.2.240/28], ingress: {classes: [{name: web}]}, ", 1)+
		document("Node", "nas", "addresses: [192.0.2.1]")+`
--- {apiVersion: v1, kind: Service, metadata: {name: git},
  spec: {type: LoadBalancer, loadBalancerIP: 192.0.2.241, ports: [{port: 22, nodePort: 30022}]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: proxy, labels: {poplin/ingress-class: web}},
  spec: {nodeName: nas, containers: [{name: proxy, ports: [{containerPort: 443, hostPort: 443}]}]}}`)

	for server, want := range map[string]bool{
		"10.244.1.2:9418": true, "10.96.0.5:22": true, "192.0.2.241:22": true, "192.0.2.1:30022": true, "192.0.2.1:443": true,
		"192.0.2.1:22": false, "198.51.100.1:443": false,
	} {
		if leadsToPod(c, netip.MustParseAddrPort(server)) != want {
			t.Errorf("%s: want %t", server, want)
		}
	}
}

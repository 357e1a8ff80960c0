package daemon

import (
	"net/netip"
	"os"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
)

// FuzzStateFiles plans for a node with damaged state files.
func FuzzStateFiles(f *testing.F) {
	f.Add(`{"default/web": ["10.244.1.9", "fd00::9"]}`, `{"announced": {"kind": "vxlan", "port": 8472, "vni": 4294967295}, "former": [{"kind": "udp", "Since": "2026-01-01T00:00:00Z"}]}`,
		`{"pods": {"18446744073709551615": ["10.96.0.9"]}}`, `{"pods": {"default/web": 7}}`)
	f.Add(`{"default/web": ["10.244.1.255", "10.244.1.1", "::ffff:10.244.1.3", "fe80::1%a", ""]}`, `{"announced": null}`, `{"pods": null}`, `null`)
	next, err := parseTree(api.Tree{Files: []schema.File{{Path: "all.yaml", Content: []byte(`
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: fuzz}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: one}
spec: {node: node-1, cidrs: [10.244.1.0/24]}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {clusterIP: 10.96.0.20, selector: {app: web}, ports: [{port: 80}]}
`)}}})
	if err != nil {
		f.Fatal(err)
	}
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, addressData, backendData, dnsData, readinessData string) {
		for name, data := range map[durable.Name]string{
			durable.Addresses: addressData, durable.Backends: backendData, durable.DNSAddresses: dnsData, durable.Readiness: readinessData,
		} {
			if err := os.WriteFile(name.In(dir), []byte(`{"version": 1, "data": `+data+`}`), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var addresses map[schema.Name][]netip.Addr
		if durable.Load(dir, durable.Addresses, &addresses) != nil {
			return
		}
		backends, err := openBackendHistory(durable.OpenSpool(dir, ""))
		if err != nil {
			return
		}
		history, _ := loadDNSHistory(durable.OpenSpool(dir, ""))
		in := round.Inputs{
			Host: compile.Host{
				Node: "node-1", PodAddresses: addresses, RunDir: "/run/poplin",
				Underlay: compile.Underlay{Link: "eth0", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, MTU: 1500},
			},
			Revision: next, Backends: backends.all(), DNSAddresses: history.addresses(), Health: containers.LastHealth(dir, next.Config.Pods, nil),
		}
		plan, err := (&savedNode{current: in, next: in, parsed: next, accepted: []*revision.Revision{next}}).plan()
		if err != nil || len(plan.Operations) == 0 {
			t.Fatalf("%+v: %v", plan, err)
		}
	})
}

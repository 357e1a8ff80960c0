//go:build linux

package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// shop is the size of a cluster for the web page.
type shop struct{ nodes, services int }

// daemons returns the number of real nodes. The others are copies; see serveCopies.
func (s shop) daemons() int { return min(s.nodes, maxDaemons) }

// shopApps are the pods of every node. A service selects each app.
var shopApps = []string{"storefront", "checkout", "catalog"}

// retiredApps have a service but no pods.
var retiredApps = []string{"coupons", "legacy-cart", "newsletter"}

const (
	// sliceEndpoints is the number of endpoints of each service without a selector.
	sliceEndpoints = 3
	tunnelPort     = "8285"
)

func parseShop(text string) (shop, error) {
	left, right, _ := strings.Cut(text, "x")
	nodes, nodesErr := strconv.Atoi(left)
	services, servicesErr := strconv.Atoi(right)

	if nodesErr != nil || servicesErr != nil || nodes < 3 || nodes > 200 || services < 10 || services > 60000 {
		return shop{}, fmt.Errorf("size %q: want NODESxSERVICES, from 3x10 to 200x60000", text)
	}
	return shop{nodes, services}, nil
}

// commonDocuments returns the files that all nodes have: the Cluster, the Nodes and the Pods.
// The Pods declare no ports, so they are ready without servers.
func (s shop) commonDocuments() map[string]string {
	var nodes, pods strings.Builder
	for n := 1; n <= s.daemons(); n++ {
		fmt.Fprintf(&nodes, `---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: %s}
spec: {addresses: [%s]}
`, nodeName(n), nodeAddress(n))

		for _, app := range shopApps {
			fmt.Fprintf(&pods, `---
apiVersion: v1
kind: Pod
metadata: {name: %[1]s-%[2]d, namespace: shop, labels: {app: %[1]s, track: stable}}
spec: {nodeName: %[3]s, containers: [{name: %[1]s}]}
`, app, n, nodeName(n))
		}
	}

	cluster := `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: shop}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  overlay: {backend: udp, port: ` + tunnelPort + `}
  dns: {upstreams: [` + serverAddress + `]}
`
	return map[string]string{"cluster.yaml": cluster, "nodes.yaml": nodes.String(), "pods.yaml": pods.String()}
}

// allDocuments returns the files of node-1, which also has the services.
func (s shop) allDocuments() map[string]string {
	files := s.commonDocuments()
	selecting := slices.Concat(shopApps, retiredApps)
	for i, app := range selecting {
		files[app+".yaml"] = fmt.Sprintf(`apiVersion: v1
kind: Service
metadata: {name: %[1]s, namespace: shop}
spec: {clusterIP: 10.96.0.%[2]d, selector: {app: %[1]s}, ports: [{name: http, port: 80, targetPort: 8080}]}
`, app, 100+i)
	}

	for i := range s.services - len(selecting) {
		files[serviceFile(i)] = service(i, sliceEndpoints, 0)
	}
	return files
}

//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/lab"
)

const ingressCluster = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: bench}
spec:
  podCIDRs: [10.244.0.0/16]
  serviceCIDRs: [10.96.0.0/16]
  ingress: {classes: [{name: poplin, default: true}]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-1}
spec: {addresses: [192.0.2.1]}
---
apiVersion: v1
kind: Pod
metadata: {name: proxy, namespace: ingress, labels: {poplin/ingress-class: poplin}}
spec: {nodeName: node-1, containers: [{name: proxy, ports: [{containerPort: 80, hostPort: 80}]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: node-1, containers: [{name: web, ports: [{containerPort: 8080}]}]}
`

// siteDocuments returns a Service, and an Ingress that leads to it from a host.
func siteDocuments(site int, host string) string {
	return fmt.Sprintf(`---
apiVersion: v1
kind: Service
metadata: {name: site-%d}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: site-%[1]d}
spec:
  rules:
  - host: %s
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: site-%[1]d, port: {number: 80}}}}]}
`, site, host)
}

// changeRoutes measures, in a lab, how soon one of many sites is served under a new name.
func (b *bench) changeRoutes(ctx context.Context) error {
	routes := b.scaled(1000, 20)
	progress("%d routes", routes)

	documents := map[string]string{"cluster.yaml": ingressCluster}
	for site := 1; site < routes; site++ {
		documents[fmt.Sprintf("sites-%d.yaml", site/100)] += siteDocuments(site, fmt.Sprintf("site-%d.test", site))
	}
	c, err := b.start(ctx, documents)
	if err != nil {
		return err
	}
	c.serve(ctx, "node-1", "default/web", b.self, "agent", "web", ":8080")

	// The first change also waits for the start of the proxy and of the endpoint.
	for round := range b.rounds + 1 {
		host := fmt.Sprintf("name-%d.test", round)
		change, err := b.changeRoute(ctx, c, host)
		if err != nil {
			return err
		}

		if round > 0 {
			row := fmt.Sprintf("a change of %d routes is served after ", routes)
			b.report.add(ingressColumn, row+"the file is written (ms)", change.Served.Sub(change.Written).Seconds()*1000)
			b.report.add(ingressColumn, row+"the daemon accepts it (ms)", change.Served.Sub(change.Accepted).Seconds()*1000)
		}
	}
	return nil
}

// routeChange has the times of a change. The agent prints it without Accepted, which is in the status of the node.
type routeChange struct {
	Written, Served time.Time
	Accepted        time.Time `json:"accepted,omitzero"`
}

func (b *bench) changeRoute(ctx context.Context, c *cluster, host string) (change routeChange, err error) {
	next := c.dir + ".next"
	if err := os.WriteFile(next, []byte(siteDocuments(0, host)), 0o644); err != nil {
		return change, err
	}

	text, err := c.exec(ctx, lab.ClientName, "", b.self, "agent", "route", next, filepath.Join(c.dir, "changed.yaml"), host)
	if err != nil {
		return change, err
	}
	if err := json.Unmarshal(text, &change); err != nil {
		return change, err
	}

	return change, waitFor(ctx, func() error {
		text, err := c.exec(ctx, "node-1", "", "poplin", "status", "--output", "json")
		if err = errors.Join(err, json.Unmarshal(text, &change)); err == nil && change.Accepted.Before(change.Written) {
			return errors.New("the status lacks the new revision")
		}
		return err
	})
}

// awaitRoute moves a file into the documents, waits until the node serves a host, and prints a routeChange.
func awaitRoute(from, to, host string, out io.Writer) error {
	change := routeChange{Written: time.Now()}
	if err := os.Rename(from, to); err != nil {
		return err
	}

	for !isServed(firstNode.String(), host) {
		if time.Since(change.Written) > time.Minute {
			return fmt.Errorf("%s is not served after a minute", host)
		}
		time.Sleep(2 * time.Millisecond)
	}

	change.Served = time.Now()
	return json.NewEncoder(out).Encode(change)
}

// isServed reports whether the server at an address answers a request for a host with 200.
func isServed(address, host string) bool {
	request, err := http.NewRequest(http.MethodGet, "http://"+address, nil)
	if err != nil {
		return false
	}
	request.Host = host

	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Second}
	response, err := client.Do(request)
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}

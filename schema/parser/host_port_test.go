package parser_test

import (
	"fmt"
	"testing"
)

// TestAutomaticNodePortAvoidsHostPort adds and removes a pod with the port that a Service prefers.
func TestAutomaticNodePortAvoidsHostPort(t *testing.T) {
	p := newParser(t)
	tree := map[string]string{
		"cluster.yaml": base,
		"web.yaml":     "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, ports: [{port: 80}]}}",
	}
	nodePort := func() uint16 {
		t.Helper()
		config, diagnostics := p.Parse(filesOf(tree))
		if config == nil {
			t.Fatal(diagnostics)
		}
		return config.Services[0].Ports[0].NodePort
	}

	preferred := nodePort()
	tree["pod.yaml"] = fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: a},
  spec: {nodeName: node-1, containers: [{ports: [{containerPort: 80, hostPort: %d}]}]}}`, preferred)
	if got := nodePort(); got == preferred {
		t.Errorf("the Service has the host port %d", got)
	}

	delete(tree, "pod.yaml")
	if got := nodePort(); got != preferred {
		t.Errorf("without the pod, the node port is %d, want %d", got, preferred)
	}
}

// TestHostPortOfUnchangedService adds a pod with the node port of a Service that was parsed before.
func TestHostPortOfUnchangedService(t *testing.T) {
	p := newParser(t)
	tree := map[string]string{
		"cluster.yaml": base,
		"web.yaml": `{apiVersion: v1, kind: Service, metadata: {name: web},
  spec: {type: NodePort, ports: [{port: 80, nodePort: 30080}]}}`,
	}
	if config, diagnostics := p.Parse(filesOf(tree)); config == nil {
		t.Fatal(diagnostics)
	}

	tree["pod.yaml"] = `{apiVersion: v1, kind: Pod, metadata: {name: a},
  spec: {nodeName: node-1, containers: [{ports: [{containerPort: 80, hostPort: 30080}]}]}}`
	if config, _ := p.Parse(filesOf(tree)); config != nil {
		t.Error("the documents were accepted")
	}
}

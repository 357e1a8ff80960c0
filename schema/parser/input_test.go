package parser_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

// parseBeside parses a file together with the base Cluster.
func parseBeside(t *testing.T, path, content string) (*schema.Config, schema.Diagnostics) {
	t.Helper()

	return newParser(t).Parse([]schema.File{{Path: "cluster.yaml", Content: []byte(base)}, {Path: path, Content: []byte(content)}})
}

func TestJSONObjectsInARow(t *testing.T) {
	const service = `{"apiVersion": "v1", "kind": "Service", "metadata": {"name": %q}, "spec": {"ports": [{"port": 80}]}}`
	a, b := fmt.Sprintf(service, "a"), fmt.Sprintf(service, "b")

	for _, path := range []string{"stdin", "a.yaml"} {
		for _, between := range []string{"", "\n", "\r\n\t", "\n---\n"} {
			if config, found := parseBeside(t, path, "\n"+a+between+b); config == nil || len(config.Services) != 2 {
				t.Errorf("%s with %q between the objects: %v", path, between, found)
			}
		}

		config, found := parseBeside(t, path, a+"\n"+b[:20])
		if config != nil || !strings.Contains(fmt.Sprint(found), "inside a JSON value") {
			t.Errorf("%s with an incomplete object: %v", path, found)
		}
	}
}

func TestListWithNullItems(t *testing.T) {
	for _, test := range []struct {
		path, content string
		valid         bool
	}{
		{"a.yaml", "apiVersion: v1\nkind: List\nitems:\n", true},
		{"a.yaml", "apiVersion: v1\nkind: List\nitems: null\n", true},
		{"a.json", `{"apiVersion": "v1", "kind": "List", "items": null}`, true},
		{"a.yaml", "apiVersion: v1\nkind: List\n", true},
		{"a.yaml", "apiVersion: v1\nkind: List\nitems: no\n", false},
		{"a.yaml", "apiVersion: v1\nkind: List\nitems:\nspec: {}\n", false},
	} {
		if config, found := parseBeside(t, test.path, test.content); (config != nil) != test.valid || test.valid && len(found) > 0 {
			t.Errorf("%q: want valid %v, got %v", test.content, test.valid, found)
		}
	}
}

// TestAdvice checks that messages give advice that works.
func TestAdvice(t *testing.T) {
	for _, test := range []struct{ path, content, want string }{
		{"patch.yaml", "- {op: replace, path: /spec/replicas, value: 2}", "this is a patch of kustomize"},
		{"patch.json", `[{"op": "remove", "path": "/spec/replicas"}]`, "list this file in .poplinignore"},
		{"a.yaml", "- {path: /}", "but this is a list"},
		{"a.yaml", "[]", "but this is a list"},
		{"kustomization.yaml", "patches: [{path: patch.yaml}]", "list this file and any patch files in .poplinignore"},
		{"a.yaml", serviceWith("", "ports: [{port: 080}]"), "write a plain decimal number, and use quotes only for text"},
		{"a.yaml", serviceWith("annotations: {a: b}", port80), "load-balancer-source-ranges and MetalLB's loadBalancerIPs"},
		{"a.yaml", serviceWith("annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: '192.0.2.0/24,bad'}", loadBalancer),
			`"bad" is not a range, and is skipped`},
	} {
		if _, found := parseBeside(t, test.path, test.content); !strings.Contains(fmt.Sprint(found), test.want) {
			t.Errorf("%s with %s: want %q, got %v", test.path, test.content, test.want, found)
		}
	}
}

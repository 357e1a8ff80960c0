package parser_test

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestKustomizations(t *testing.T) {
	const kind = "apiVersion: kustomize.config.k8s.io/v1beta1, kind: Kustomization"

	for _, test := range []struct{ path, content, fields string }{
		{"kustomization.yaml", "resources: [web.yaml, db/, a/../b]", ""},
		{"shop/kustomization.yaml", "resources: [../base]", ""},
		{"kustomization.yaml", "resources: [web.yaml, ../policies]", "resources"},
		{"shop/kustomization.yaml", "bases: [../../base]", "bases"},
		{"shop/kustomization.yaml", "resources: [/srv/policy.yaml]", "resources"},
		{"kustomization.yaml", "resources: ['https://example.com/policy.yaml']", "resources"},
		{"kustomization.yaml", "resources: ['git@example.com:a/b']", "resources"},
		{"kustomization.yaml", "resources: ['github.com/a/b/policies']", "resources"},
		{"kustomization.yaml", "resources: ['example.com/a/b?ref=v1']", "resources"},
		{"kustomization.yaml", "patches: [{target: {name: &k Service, kind: *k}, path: a.json}]", "patches"},
		{"other.yaml", "{" + kind + ", namespace: shop}", "namespace"},
		{"other.yaml", "{" + kind + ", resources: [web.yaml]}", ""},
		{"other.yaml", "{apiVersion: v1, kind: List, items: [{" + kind + ", namePrefix: a}]}", "namePrefix"},
	} {
		files := []schema.File{{Path: "cluster.yaml", Content: []byte(base)}, {Path: test.path, Content: []byte(test.content)}}
		config, found := newParser(t).Parse(files)
		if config == nil {
			t.Fatal(found)
		}

		got := config.Unapplied
		if len(got) != min(len(test.fields), 1) || len(got) > 0 && !strings.Contains(got[0], ": "+test.fields+";") {
			t.Errorf("%s with %s: got %q, want the fields %q", test.path, test.content, got, test.fields)
		}
	}
}

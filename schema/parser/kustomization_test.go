package parser_test

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestKustomizationsThatAddDocuments(t *testing.T) {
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
		{"kustomization.yaml", "{resources: [web.yaml], helmCharts: [{name: db}]}", "helmCharts"},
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

func TestKustomizationsThatChangeDocuments(t *testing.T) {
	const (
		kind      = "apiVersion: kustomize.config.k8s.io/v1beta1, kind: Kustomization"
		flux      = "apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization"
		top       = "kustomization.yaml"
		changed   = "may change Service default/web"
		workloads = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}}"
	)

	for _, test := range []struct{ path, content, want string }{
		{top, "{resources: [base], namespace: shop}", "the field namespace " + changed},
		{top, "{resources: [base], namespace: default}", ""},
		{top, "{resources: [base/web.yaml], commonLabels: {a: b}}", changed},
		{top, "{resources: [workloads.yaml], namespace: shop, namePrefix: a}", ""},
		{top, "{resources: [base], images: [{name: a}], commonAnnotations: {}}", ""},
		{top, "{resources: [base], vars: [{name: A}]}", ""},
		{top, "{resources: [base], patches: [{target: {kind: Deployment}}, {target: {kind: 'Serv.*'}}]}", "patches[1]"},
		{top, "{resources: [base], patches: [{target: {name: &k Service, kind: *k}, path: a.json}]}", ""},
		{top, "{resources: [base], patches: [{target: {labelSelector: a=b}, path: a.json}]}", changed},
		{top, "{resources: [base], patches: [{patch: '{kind: Service, metadata: {name: web}}'}]}", changed},
		{top, "{resources: [base], patches: [{patch: '{kind: Service, metadata: {name: other}}'}]}", ""},
		{top, `{resources: [base], patchesStrategicMerge: ["kind: Deployment\n---\nkind: Service\n"]}`, changed},
		{top, "{resources: [base], patchesStrategicMerge: [workloads.yaml]}", ""},
		{top, "{resources: [base], patchesStrategicMerge: [ignored.yaml]}", changed},
		{top, "{resources: [base], replacements: [{source: {kind: Service}, targets: [{select: {kind: Deployment}}]}]}", ""},
		{top, "{resources: [base], replacements: [{targets: [{select: {kind: Service}}]}]}", changed},
		{top, "{resources: [base], components: [component]}", "component/kustomization.yaml:1"},
		{top, "{resources: [workloads.yaml], components: [component]}", ""},
		{top, "{resources: [., base], nameSuffix: a}", changed},
		{top, "{resources: [unlisted], patches: [{target: {kind: Service}}]}", "may change Service default/db"},
		{top, "resources: [base", "cannot be read"},
		{"empty/kustomization.yaml", "resources: [base", ""},
		{"base/other.yaml", "{" + kind + ", namespace: shop}", changed},
		{"base/other.yaml", "{apiVersion: v1, kind: List, items: [{" + kind + ", namePrefix: a}]}", changed},
		{"flux/apps.yaml", "{" + flux + ", spec: {path: ./apps, patches: [{target: {kind: Service}}]}}", "spec.ignoreKinds"},
		{"flux/apps.yaml", "{" + flux + ", spec: {path: ./apps, patches: [{target: {kind: Deployment}}]}}", ""},
		{"flux/apps.yaml", "{" + flux + ", spec: {path: ./network/base, targetNamespace: shop}}", changed},
		{"flux/apps.yaml", "{" + flux + ", spec: {path: ./base, commonMetadata: {annotations: {a: b}}}}", changed},
		{"flux/apps.yaml", "{" + flux + ", spec: {path: ./overlay, patches: [{target: {kind: Service}}]}}", changed},
		{"flux/apps.yaml", "{" + flux + ", spec: {path: ./component, targetNamespace: shop, interval: 1m}}", ""},
	} {
		t.Run(test.content, func(t *testing.T) {
			wantUnsafe(t, map[string]string{
				"cluster.yaml":                 base,
				"workloads.yaml":               workloads,
				"base/kustomization.yaml":      "resources: [web.yaml]",
				"base/web.yaml":                serviceWith("", "ports: [{port: 80}]"),
				"component/kustomization.yaml": "{kind: Component, patches: [{target: {kind: Service}}]}",
				"overlay/kustomization.yaml":   "resources: [../base]",
				"unlisted/db.yaml":             "{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {ports: [{port: 80}]}}",
				test.path:                      test.content,
			}, test.want)
		})
	}
}

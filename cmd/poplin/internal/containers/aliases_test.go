package containers

import (
	"testing"

	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

func TestOwnPodsMayHaveTheNameOfAService(t *testing.T) {
	const private, shared = "shop_default 172.18.0.2 web", "poplin 10.244.1.130"

	for name, test := range map[string]struct {
		owner      docker.Container
		targetPort string
		replicas   int
		hides      bool
	}{
		"compose service":        {container("shop_shop-web-1", "shop", "shop", private, shared), "8080", 3, false},
		"not selected":           {container("blog-web-1", "shop", "blog", private, shared), "80", 1, true},
		"name of the only pod":   {container("web", "shop", "shop", shared), "80", 1, false},
		"name with another port": {container("web", "shop", "shop", shared), "8080", 1, true},
		"name of one replica":    {container("web", "shop", "shop", shared), "80", 2, true},
	} {
		config := goldentest.Config(t, `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], runtimePods: [docker]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {selector: {com.docker.compose.project: shop}, ports: [{port: 80, targetPort: `+test.targetPort+`}]}
`)
		for range test.replicas {
			config.Pods = append(config.Pods, &schema.Pod{Meta: schema.Meta{Name: schema.Name{Namespace: "shop"}, Labels: test.owner.Labels}})
		}

		if problems := nameProblems([]docker.Container{test.owner}, "poplin", config); (len(problems) > 0) != test.hides {
			t.Errorf("%s: %v", name, problems)
		}
	}
}

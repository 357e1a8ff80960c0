package containers

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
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
		"service of a Project":   {deployed(container("blog-web-1", "shop", "blog", private, shared)), "80", 1, false},
		"shared by a Project":    {deployed(container("web", "shop", "blog", shared)), "80", 1, true},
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

// deployed makes a container one of the service web of a Project.
func deployed(c docker.Container) docker.Container {
	c.Labels[deploy.DigestLabel] = "1"
	c.Labels[composeService] = "web"
	return c
}

func TestLocalNames(t *testing.T) {
	d, client := newFake(func(string, routing) error { return nil })
	d.deployerDir = t.TempDir()

	dir := deploy.ProjectStateDir(d.deployerDir, "blog")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "names.json"), []byte(`{"web":["db"],"cron":["queue"]}`), 0o600); err != nil {
		t.Fatal(err)
	}

	client.running = []docker.Container{
		deployed(container("a", "", "blog", "blog_default 172.18.0.2", "poplin 10.244.1.130")),
		deployed(container("b", "", "wiki", "poplin 10.244.1.131")),
		deployed(container("c", "", "../projects/blog", "poplin 10.244.1.132")),
	}
	d.admit()

	for _, test := range []struct {
		client, name string
		want         bool
	}{
		{"10.244.1.130", "db.", true}, {"172.18.0.2", "DB.", true}, {"10.244.1.130", "db.default.", false}, {"10.244.1.130", "queue.", false},
		{"10.244.1.131", "db.", false}, {"10.244.1.132", "db.", false}, {"10.244.1.5", "db.", false},
	} {
		if got := d.IsLocalName(netip.MustParseAddr(test.client), test.name); got != test.want {
			t.Errorf("%s from %s: got %t", test.name, test.client, got)
		}
	}
}

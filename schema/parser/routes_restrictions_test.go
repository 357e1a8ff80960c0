package parser_test

import (
	"strings"
	"testing"
)

// wantRoutes adds documents to routedTree, and compares the routes and certificates. Each line has to start with the wanted text.
func wantRoutes(t *testing.T, tree map[string]string, documents string, want ...string) {
	t.Helper()
	tree["sites.yaml"] = documents

	config, diagnostics := newParser(t).Parse(filesOf(tree))
	got := strings.Split(strings.TrimSpace(string(routesText(config))), "\n")

	isRight := len(got) == len(want)
	for i := 0; isRight && i < len(got); i++ {
		isRight = strings.HasPrefix(got[i], want[i])
	}
	if !isRight {
		t.Errorf("got:\n%s\nwant:\n%s\n%v", strings.Join(got, "\n"), strings.Join(want, "\n"), diagnostics)
	}
}

const privateRange = "poplin/source-ranges: 10.0.0.0/8"

func TestAllowedRangesWinOverDeniedOnes(t *testing.T) {
	for _, annotation := range []string{nginx + "denylist-source-range: 192.0.2.1", `poplin/source-ranges: "0.0.0.0/0, ::/0"`} {
		wantRoutes(t, routedTree(), site{name: "a", annotations: annotation}.String()+site{name: "b", annotations: privateRange}.String(),
			"poplin http://a.test/* by default/b: http default/web:80 allow [10.0.0.0/8]")
	}
}

func TestWildcardCertificateAppliesToSharedHost(t *testing.T) {
	first := site{name: "a", host: "shop.a.test", spec: `tls: [{hosts: ["*.a.test"], secretName: a}],`}
	wantRoutes(t, routedTree(), first.String()+site{name: "b", host: "shop.a.test", path: "/b"}.String()+site{host: "www.a.test"}.String(),
		"poplin https://shop.a.test/* by default/a: http default/web:80 redirect",
		"poplin https://shop.a.test/b/* by default/b: http default/web:80 redirect",
		"poplin http://www.a.test/* by default/site",
		"poplin certificate *.a.test")
}

func TestMistakenClassIsNotTheDefault(t *testing.T) {
	tree := routedTree()
	tree["cluster.yaml"] = strings.Replace(tree["cluster.yaml"], "default: true}", "default: true}, {name: private}", 1)

	for _, class := range []string{"ingressClassname: private", "ingressClass: private", "ingressClassName: [private]"} {
		wantRoutes(t, tree, site{name: "a", spec: class + ", tls: [{secretName: a}],"}.String()+site{name: "b"}.String(),
			"poplin http://a.test/* by default/b: http default/web:80",
			"private https://a.test/* by default/a: refused",
			"private certificate a.test")
	}
}

func TestAmbiguousMetadataSparesOtherPaths(t *testing.T) {
	for _, annotations := range []string{privateRange + ", " + privateRange, "poplin/source-ranges: !env RANGES"} {
		wantRoutes(t, routedTree(), site{name: "a", path: "/admin", annotations: annotations}.String()+site{name: "b"}.String(),
			"poplin http://a.test/* by default/b: http default/web:80",
			"poplin http://a.test/admin/* by default/a: refused")
	}

	// Here a path is lost, so the restriction may be meant for any.
	twice := strings.Replace(site{name: "a", path: "/admin", annotations: privateRange}.String(), "pathType:", "path: /x, pathType:", 1)
	wantRoutes(t, routedTree(), twice+site{name: "b"}.String(),
		"poplin http://a.test/* by default/a: refused",
		"poplin http://a.test/admin/* by default/a: refused")
}

func TestRestrictionsOfBackends(t *testing.T) {
	for annotation, want := range map[string]string{
		"haproxy.org/auth-type: basic-auth":                            "refused: the annotation haproxy.org/auth-type of Service",
		"haproxy.org/allow-list: 10.0.0.0/8":                           "refused",
		"konghq.com/plugins: key-auth":                                 "refused",
		"alb.ingress.kubernetes.io/auth-type: oidc":                    "refused",
		"haproxy.org/load-balance: leastconn":                          "http",
		"traefik.ingress.kubernetes.io/service.serversscheme: http":    "http",
		"service.beta.kubernetes.io/load-balancer-source-ranges: ::/0": "http",
	} {
		service := "--- {apiVersion: v1, kind: Service, metadata: {name: app, annotations: {" + annotation + "}},\n" +
			"  spec: {ports: [{port: 80}]}}\n"
		wantRoutes(t, routedTree(), service+site{service: "app"}.String(), "poplin http://a.test/* by default/site: "+want)
	}
}

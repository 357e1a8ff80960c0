package discovery_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

func TestNamesOfContainers(t *testing.T) {
	const db = ".db.default.svc.cluster.local"

	c := goldentest.Config(t, goldentest.ClusterText+`
--- {apiVersion: v1, kind: Service, metadata: {name: db}, spec: {clusterIP: None, selector: {app: db}, ports: [{name: sql, port: 5432}]}}`)
	endpoint := func(address, hostname, container string) services.HeadlessEndpoint {
		return services.HeadlessEndpoint{Address: netip.MustParseAddr(address), Hostname: hostname, Container: container, Weight: 1}
	}
	all := []services.HeadlessEndpoint{
		endpoint("10.244.1.9", "", "pg-alpha"), endpoint("10.244.2.9", "", "pg-beta"), endpoint("fd00::9", "", "pg-beta"),
		endpoint("10.244.2.2", "main-beta", ""), endpoint("10.244.2.3", "", "main-beta"),
		endpoint("10.244.3.3", "", strings.Repeat("x", 64)),
	}
	all[0].Ports = []services.HeadlessPort{{Name: "sql", Protocol: schema.TCP, Port: 5432}}

	zone := discovery.NewZone()
	check := func(s *schema.Service, want map[string]string) {
		t.Helper()
		zone.Update(discovery.Input{Cluster: c.Cluster, Services: []*services.Service{{Document: s, Headless: all}}})
		for question, answer := range want {
			name, rrType, _ := strings.Cut(question, " ")
			if got := ask(zone.Table(), name, dns.StringToType[rrType]); got != answer {
				t.Errorf("%s: %q, want %q", question, got, answer)
			}
		}
	}

	check(c.Services[0], map[string]string{
		"pg-alpha" + db + " A":        "A 10.244.1.9",
		"pg-beta" + db + " A":         "A 10.244.2.9",
		"pg-beta" + db + " AAAA":      "AAAA fd00::9",
		"main-beta" + db + " A":       "A 10.244.2.2",
		"9.1.244.10.in-addr.arpa PTR": "PTR 10-244-1-9" + db + ".",
		"_sql._tcp" + db + " SRV":     "SRV 0 1 5432 10-244-1-9" + db + "., IN A 10.244.1.9",
	})

	named := *c.Services[0]
	named.NamesContainers = true
	check(&named, map[string]string{
		"10-244-1-9" + db + " A":      "A 10.244.1.9",
		"9.1.244.10.in-addr.arpa PTR": "PTR pg-alpha" + db + ".",
		"_sql._tcp" + db + " SRV":     "SRV 0 1 5432 pg-alpha" + db + "., IN A 10.244.1.9",
		"3.2.244.10.in-addr.arpa PTR": "PTR 10-244-2-3" + db + ".",
		"3.3.244.10.in-addr.arpa PTR": "PTR 10-244-3-3" + db + ".",
	})
}

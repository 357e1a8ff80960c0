package explain

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/discovery"
)

const namesText = roundtest.Documents + `---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: shop, annotations: {poplin/ip: 10.244.1.13}}
spec: {nodeName: node-1, containers: [{ports: [{name: http, containerPort: 8080}]}]}
---
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Service
  metadata: {name: web, namespace: shop}
  spec:
    clusterIP: 10.96.0.30
    ports: [{name: https, port: 443}, {name: quic, port: 443, protocol: UDP}, {name: log, port: 514, protocol: UDP}]
- {apiVersion: v1, kind: Service, metadata: {name: db, namespace: shop}, spec: {clusterIP: None, selector: {a: b}}}
- {apiVersion: v1, kind: Service, metadata: {name: db, namespace: test}, spec: {type: ExternalName, externalName: db.example.com}}
- apiVersion: v1
  kind: Service
  metadata: {name: all}
  spec: {clusterIP: None, selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8000}]}
`

func TestExplainPacketToName(t *testing.T) {
	p := explainerOf(t, namesText, record.Alive)
	zone := discovery.NewZone()
	zone.Update(discovery.Input{Cluster: p.Inputs.Revision.Config.Cluster, Services: p.Result.Services, View: p.Result.View})
	p.Zone = zone.Table()

	container := record.Pod{Namespace: "default", Name: "redis-node-2", Addresses: []netip.Addr{netip.MustParseAddr("10.244.2.130")}}
	peer := p.Result.View.Peer("node-2")
	peer.Pods = append(peer.Pods, container)

	for _, c := range []struct{ from, to, want string }{
		{"a", "web", "10.96.0.20:80/tcp; web is service default/web"},
		{"a", "web:81", "10.96.0.20:81/tcp"},
		{"a", "shop/web:443", "10.96.0.30:443/tcp; shop/web is service shop/web; a pod has the same name; for that, write pod/shop/web"},
		{"a", "shop/web:443/udp", "10.96.0.30:443/udp"},
		{"a", "shop/web/tcp", "10.96.0.30:443/tcp"},
		{"a", "web.shop:514", "10.96.0.30:514/udp"},
		{"a", "Web.Shop.svc.cluster.local.:quic", "10.96.0.30:443/udp"},
		{"shop/web", "web:https", "10.96.0.30:443/tcp"},
		{"10.244.1.13", "web:https", "10.96.0.30:443/tcp"},
		{"shop/web", "sticky", "10.96.0.24:80/tcp"},
		{"a", "pod/shop/web:http", "10.244.1.13:8080/tcp"},
		{"a", "b", "10.244.2.11; b is pod default/b"},
		{"a", "proxy:22", "192.0.2.1:22/tcp"},
		{"a", "node-2:30080", "192.0.2.2:30080/tcp"},
		{"a", "redis-node-2:6379", "10.244.2.130:6379/tcp"},
		{"new", "all", "all; all is headless service default/all; the client chooses one of its 2 endpoints"},
		{"a", "10-244-2-11.all:http", "10.244.2.11:8000/tcp; 10-244-2-11.all is pod default/b"},
		{"a", "10-244-2-11.all.default.svc.cluster.local", "10.244.2.11:8000/tcp"},
		{"a", "10.96.0.20", "10.96.0.20"},
		{"new", "app=web:80", "app=web:80; app=web selects default/a, default/b"},
		{"app=web", "shop/*:http", "shop/*:http; app=web selects default/a, default/b; shop/* selects shop/web"},
		{"a", "https://shop.example/cart", "https://shop.example/cart; no node gets the packet"},

		{"a", "shop/web", "--to: service shop/web has several ports; write shop/web:PORT with one of 443/tcp (https), 443/udp (quic)"},
		{"a", "web:http", "--to: service default/web has no such port; it has 80/tcp"},
		{"a", "b:http", "--to: pod default/b declares no ports; write b:NUMBER"},
		{"a", "db:5432", `--to: "db" is ambiguous; use one of shop/db, test/db`},
		{"a", "redis:6379", `--to: there is no Service, pod or node "redis"; did you mean default/redis-node-2?`},
		{"a", "db.shop:5432", "--to: headless service shop/db has no ready endpoint"},
		{"a", "db.test:5432", "--to: service test/db is an alias of db.example.com"},
		{"a", "example.com:443", `--to: there is no Service, pod or node "example.com"; for a host outside`},
		{"a", "job/shop/web", `--to: "job/shop/web" must start with service/ or pod/`},
		{"a", "app=wbe:80", `--to "app=wbe:80": no pod has these labels`},
		{"app=wbe", "web", `--from "app=wbe": no pod has these labels`},
		{"a", "ftp://shop.example", `"ftp://shop.example" is not a destination`},
		{"nobody", "web", `--from "nobody": there is no such pod or node`},
		{"a", "web:65536", `"web:65536": the port must be from 1 to 65535`},
		{"a", "10.96.0.300:80", `"10.96.0.300:80" is not ADDRESS:PORT`},
		{"a", "10.96.0.20/udp", `"10.96.0.20/udp" is not ADDRESS:PORT`},
		{"a", "web:80/icmp", `"web:80/icmp" is not ADDRESS:PORT`},
	} {
		var trace api.PacketExplanation
		var err error
		if p.Query, err = api.ParsePacketQuery(c.from, c.to); err == nil {
			trace, err = p.Explain()
		}

		got := strings.Join(append([]string{trace.To}, trace.Notes...), "; ")
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s → %s: got\n%s\nwant\n%s", c.from, c.to, got, c.want)
		}
	}
}

package scraping

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/listing"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// documents has the nodes a (this one), b, c, d, which has never run, and a router.
const documents = `
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},
  spec: {podCIDRs: [10.244.0.0/16, "fd00::/48"], serviceCIDRs: [10.96.0.0/16], runtimePods: [podman], overlay: {backend: udp}, METRICS}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: b, labels: {rack.example/id: "7"}}, spec: {addresses: [192.0.2.2]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: c}, spec: {addresses: [192.0.2.3]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: d}, spec: {addresses: [192.0.2.4, "2001:db8::4"]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: router}, spec: {addresses: [192.0.2.9], external: true}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: a}, spec: {node: a, cidrs: [10.244.1.0/24, "fd00:0:0:1::/64"]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: b}, spec: {node: b, cidrs: [10.244.2.0/24, "fd00:0:0:2::/64"]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: c}, spec: {node: c, cidrs: [10.244.3.0/24, "fd00:0:0:3::/64"]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: r}, spec: {node: router, cidrs: [10.244.9.0/24, "fd00:0:0:9::/64"]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: db, namespace: shop, labels: {app: db}},
  spec: {nodeName: b, containers: [{name: db, ports: [{name: sql, containerPort: 5432}, {name: metrics, containerPort: 9187}]}]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: stray}, spec: {nodeName: b}}
--- {apiVersion: v1, kind: Pod, metadata: {name: agent, namespace: edge}, spec: {nodeName: b, hostNetwork: true}}
--- {apiVersion: v1, kind: Service, metadata: {name: alias}, spec: {type: ExternalName, externalName: example.org}}
--- {apiVersion: v1, kind: Service, metadata: {name: db, namespace: shop},
  spec: {selector: {app: db}, ports: [{name: main, port: 1, targetPort: sql}, {name: metrics, port: 2, targetPort: 9999}]}}
--- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}}`

func addresses(texts ...string) (out []netip.Addr) {
	for _, text := range texts {
		out = append(out, netip.MustParseAddr(text))
	}
	return out
}

// container returns a container of the Service web, with the value of its label for the port "metrics".
func container(name, port string, at ...string) record.Pod {
	p := record.Pod{Namespace: "default", Name: name, Engine: "podman", Addresses: addresses(at...), Ready: true}
	p.Labels = map[string]string{"app": "web"}
	if port != "" {
		p.Labels["poplin/port.metrics"] = port
	}
	p.Digests = record.DigestLabels(map[string]string{"app": "web", "name": name})
	return p
}

// members has the live node b, and the failed node c with a metrics port of its own.
func members() peerlist.Snapshot {
	peer := func(name string, state record.Liveness, info record.Info, pods ...record.Pod) peerlist.Peer {
		return peerlist.Peer{ID: "1", Peer: record.Peer{Name: name, State: state, Info: info, Pods: record.NormalizePods(pods)}}
	}

	return peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{
		peer("b", record.Alive, record.Info{Underlay: addresses("192.0.2.2")},
			container("web-b", "9100", "10.244.2.9", "fd00:0:0:2::9"), container("udp-b", "9100/udp", "10.244.2.10"),
			container("foreign-b", "9100", "198.51.100.1"),
			record.Pod{Namespace: "default", Name: "stray", Addresses: addresses("198.51.100.2")},
			record.Pod{Namespace: "shop", Name: "db", Addresses: addresses("10.244.2.2")}),
		peer("c", record.Failed, record.Info{Underlay: addresses("192.0.2.3"), MetricsPort: 9000}, container("web-c", "9100", "10.244.3.9")),
	}}
}

// lastRound returns a round of the node a. metrics is a field of the Cluster's spec, or "".
func lastRound(t *testing.T, metrics string, members peerlist.Snapshot) round.Snapshot {
	c, diagnostics := parser.New().Parse([]schema.File{{Path: "a.yaml", Content: []byte(strings.Replace(documents, "METRICS", metrics, 1))}})
	if c == nil {
		t.Fatal(diagnostics)
	}

	in := round.Inputs{
		Host:   compile.Host{Node: "a", Underlay: compile.Underlay{Link: "eth0", MTU: 1500, Addresses: addresses("192.0.2.1")}},
		Gossip: true, Members: members, Containers: []round.Container{{Pod: container("web-a", "9101", "10.244.1.9")}},
	}
	in.Revision = &revision.Revision{Config: c}
	in.Revision = new(round.RuntimePods).AddTo(in.Revision, in)
	return round.Snapshot{Inputs: in, Result: round.Compute(in, compile.New())}
}

func sourceOf(snap round.Snapshot) Source {
	return Source{
		LastRound: func() round.Snapshot { return snap }, Started: time.Now(),
		Pods: func(q api.ListQuery) (api.Pods, error) { return listing.Pods(snap, nil, q) },
	}
}

func ask(s Source, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	NewDiscovery(s).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/discovery/"+path, nil))
	return w
}

// summarize returns the targets as INSTANCE=ADDRESS, or the status and the text of an error.
func summarize(t *testing.T, w *httptest.ResponseRecorder) string {
	if w.Code != http.StatusOK {
		return fmt.Sprint(w.Code, " ", strings.TrimSpace(w.Body.String()))
	}

	var groups []group
	if err := json.Unmarshal(w.Body.Bytes(), &groups); err != nil || groups == nil || w.Header().Get("Content-Type") != "application/json" {
		t.Fatalf("Prometheus would refuse %v %s: %v", w.Header(), w.Body, err)
	}
	var words []string
	for _, g := range groups {
		words = append(words, fmt.Sprint(strings.TrimPrefix(g.Labels["instance"], "default/"), "=", g.Targets[0]))
	}
	return strings.Join(words, " ")
}

func TestTargets(t *testing.T) {
	const web = "web-a=10.244.1.9:9101 web-b=10.244.2.9:9100 web-c=10.244.3.9:9100"
	source := sourceOf(lastRound(t, "metrics: {port: 8287}", members()))

	for path, want := range map[string]string{
		"pods":                                     web + " shop/db=10.244.2.2:9187",
		"pods?namespace=default":                   web,
		"pods?namespace=none":                      "",
		"pods?family=ipv6":                         "web-b=[fd00:0:0:2::9]:9100",
		"pods?port=sql":                            "shop/db=10.244.2.2:5432",
		"pods?labelSelector=name%3Dweb-b":          "web-b=10.244.2.9:9100",
		"pods?node=b&port=1":                       "udp-b=10.244.2.10:1 web-b=10.244.2.9:1 edge/agent=192.0.2.2:1 shop/db=10.244.2.2:1",
		"pods?service=web":                         "udp-b=10.244.2.10:8080 " + web,
		"pods?service=web&port=metrics":            web,
		"pods?service=shop/db":                     "shop/db=10.244.2.2:9999",
		"pods?service=shop/db&port=1":              "shop/db=10.244.2.2:1",
		"pods?service=db&namespace=shop&port=main": "shop/db=10.244.2.2:5432",

		"nodes":                               "a=192.0.2.1:8287 b=192.0.2.2:8287 c=192.0.2.3:9000 d=192.0.2.4:8287",
		"nodes?port=9100":                     "a=192.0.2.1:9100 b=192.0.2.2:9100 c=192.0.2.3:9100 d=192.0.2.4:9100",
		"nodes?family=ipv6":                   "d=[2001:db8::4]:8287",
		"nodes?labelSelector=rack.example/id": "b=192.0.2.2:8287",

		"pods?service=db":                  `404 there is no Service "default/db"`,
		"pods?service=alias":               "400 Service default/alias has no selector, so it has no pods",
		"pods?service=shop/":               "400 service must be NAME or NAMESPACE/NAME",
		"pods?service=shop/db&namespace=x": "400 the parameters service and namespace name different namespaces",
		"pods?port=65536":                  `400 port "65536" is neither a number from 1 to 65535 nor the name of a port`,
		"pods?port=1&port=2":               "400 the parameter port needs exactly one value",
		"pods?service=":                    "400 the parameter service needs exactly one value",
		"pods?family=6":                    `400 family "6" is neither ipv4 nor ipv6`,
		"pods?labelSelector=a,":            `400 invalid label selector "a,": a comma needs a requirement on both sides`,
		"pods?port=%":                      `400 invalid query: invalid URL escape "%"`,
		"nodes?service=web":                `400 unknown parameter "service": use labelSelector, port, family`,
		"nodes?port=http":                  "400 the port of nodes must be a number",
	} {
		if got := summarize(t, ask(source, path)); got != want {
			t.Errorf("%s:\n got %s\nwant %s", path, got, want)
		}
	}
}

func TestLabels(t *testing.T) {
	source := sourceOf(lastRound(t, "metrics: {port: 8287}", members()))
	for path, want := range map[string]map[string]string{
		"pods?service=web&node=c": {
			"instance": "default/web-c", "namespace": "default", "pod": "web-c", "container": "web", "node": "c", "service": "web",
			"__meta_poplin_ready": "false", "__meta_poplin_engine": "podman",
			"__meta_poplin_label_app": "web", "__meta_poplin_label_poplin_port_metrics": "9100",
		},
		"nodes?labelSelector=rack.example/id": {"instance": "b", "__meta_poplin_ready": "true", "__meta_poplin_label_rack_example_id": "7"},
	} {
		var groups []group
		if err := json.Unmarshal(ask(source, path).Body.Bytes(), &groups); err != nil || len(groups) != 1 {
			t.Fatalf("%s: got %v, %v", path, groups, err)
		}
		if diff := cmp.Diff(want, groups[0].Labels); diff != "" {
			t.Errorf("%s: -want +got:\n%s", path, diff)
		}
	}
}

func TestOwnFlag(t *testing.T) {
	source := sourceOf(lastRound(t, "metrics: {port: 8287}", members()))
	for flag, want := range map[string]string{
		":9000": "a=192.0.2.1:9000 b=", "[::]:9000": "a=192.0.2.1:9000 b=", "192.0.2.1:9000": "a=192.0.2.1:9000 b=",
		"127.0.0.1:9000": "b=", "localhost:9000": "b=", Off: "b=",
	} {
		source.Address = flag
		if got := summarize(t, ask(source, "nodes")); !strings.HasPrefix(got, want) {
			t.Errorf("with --metrics-address=%s: got %s, want %s…", flag, got, want)
		}
	}

	if got := summarize(t, ask(sourceOf(lastRound(t, "", members())), "nodes")); !strings.HasPrefix(got,
		"400 the Cluster has no spec.metrics") {
		t.Errorf("without a port: got %s", got)
	}
}

func TestNoListBeforeTheClusterIsKnown(t *testing.T) {
	alone := sourceOf(lastRound(t, "", peerlist.Snapshot{Joined: true}))
	aloneForLong := alone
	aloneForLong.Started = time.Now().Add(-patience)
	lostPeer := peerlist.Peer{Peer: record.Peer{Name: "b", State: record.Failed}, LastSeen: time.Now()}

	for _, c := range []struct {
		source Source
		want   string
	}{
		{sourceOf(round.Snapshot{}), "503 this node is not configured yet"},
		{sourceOf(lastRound(t, "", peerlist.Snapshot{})), "503 this node has not joined gossip yet"},
		{alone, "503 this node has not heard from another node yet"},
		{aloneForLong, "web-a=10.244.1.9:9101"},
		{sourceOf(lastRound(t, "", peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{lostPeer}})), "web-a=10.244.1.9:9101"},
	} {
		if got := summarize(t, ask(c.source, "pods")); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

package containers

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// fakeClient has the containers that a test sets.
type fakeClient struct {
	running []docker.Container
	stopped bool
	waited  bool
}

func (f *fakeClient) Run(context.Context) error     { return nil }
func (f *fakeClient) SetNetwork(*docker.Network)    {}
func (f *fakeClient) WaitForList(time.Duration)     { f.waited = true }
func (f *fakeClient) Connected() []docker.Container { return f.running }
func (f *fakeClient) Stopped() bool                 { return f.stopped }

func (f *fakeClient) Absent(context.Context) ([]docker.Absent, error) { return nil, nil }
func (f *fakeClient) Problem() record.Problem                         { return record.Problem{} }
func (f *fakeClient) Failures() []record.Problem                      { return nil }

var settings = DockerSettings{
	Network: &docker.Network{
		Name:     "poplin",
		Subnets:  []netip.Prefix{netip.MustParsePrefix("10.244.1.128/25"), netip.MustParsePrefix("fd00:1::/64")},
		Gateways: []netip.Addr{netip.MustParseAddr("10.244.1.129"), netip.MustParseAddr("fd00:1::1")},
	},
	Ranges: []netip.Prefix{
		netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("10.96.0.0/16"), netip.MustParsePrefix("fd00::/16"),
	},
}

// container returns a container with endpoints such as "poplin 10.244.1.130 ALIAS…".
func container(name, namespace, project string, endpoints ...string) docker.Container {
	c := docker.Container{ID: name, Name: name, Labels: map[string]string{"poplin/namespace": namespace, composeProject: project}}
	for _, text := range endpoints {
		words := strings.Fields(text)
		e := docker.Endpoint{Network: words[0], Addresses: []netip.Addr{netip.MustParseAddr(words[1])}, Names: append(words[2:], name)}

		c.Endpoints = append(c.Endpoints, e)
		if e.Network == "poplin" {
			c.Addresses = e.Addresses
		}
	}
	return c
}

func newFake(apply func(string, routing) error) (*Docker, *fakeClient) {
	d, client := newDocker(&router{apply: apply}), new(fakeClient)
	d.client = client
	d.Configure(settings)
	return d, client
}

func TestIdentify(t *testing.T) {
	d, client := newFake(func(string, routing) error { return nil })
	_, first := d.Identify(netip.MustParseAddr("10.244.1.130"), true)

	client.running = []docker.Container{
		container("app", "shop", "", "backend 172.18.0.2", "poplin 10.244.1.130"), container("db", "shop", "", "backend 172.18.0.3"),
	}
	d.admit()
	select {
	case <-first:
	default:
		t.Error("the first query still waits")
	}

	for _, test := range []struct {
		client    string
		allowed   bool
		namespace string
		pending   bool
	}{
		{"10.244.1.130", true, "shop", false}, {"172.18.0.2", false, "shop", false}, {"172.18.0.3", false, "", false},
		{"10.244.1.131", true, "", true}, {"172.19.0.2", false, "", true},
		{"10.244.1.129", true, "", false}, {"10.244.1.5", true, "", false}, {"192.0.2.1", true, "", false},
	} {
		namespace, pending := d.Identify(netip.MustParseAddr(test.client), test.allowed)
		if namespace != test.namespace || (pending != nil) != test.pending {
			t.Errorf("%s: namespace %q, pending %t", test.client, namespace, pending != nil)
		}
	}

	if all := d.Containers(); len(all) != 1 || all[0].ContainerName != "app" || all[0].Namespace != "shop" {
		t.Errorf("containers %v", all)
	}

	d.Configure(DockerSettings{})
	if _, pending := d.Identify(netip.MustParseAddr("172.19.0.2"), false); pending != nil {
		t.Error("a query waits although no container can join")
	}
}

// TestAddressOfEndedContainer checks that the next container with the address does not get the namespace of the last.
func TestAddressOfEndedContainer(t *testing.T) {
	d, client := newFake(func(string, routing) error { return nil })
	start := func(namespace string) docker.Container {
		c := container(namespace, namespace, "", "poplin 10.244.1.130")
		c.Netns = filepath.Join(t.TempDir(), "netns")
		if err := os.WriteFile(c.Netns, nil, 0o644); err != nil {
			t.Fatal(err)
		}
		return c
	}
	check := func(want string) {
		t.Helper()
		if got, pending := d.Identify(netip.MustParseAddr("10.244.1.130"), true); got != want || (pending != nil) != (want == "") {
			t.Errorf("namespace %q, pending %t; want %q", got, pending != nil, want)
		}
	}

	shop := start("shop")
	client.running = []docker.Container{shop}
	d.admit()
	check("shop")

	if err := os.Remove(shop.Netns); err != nil {
		t.Fatal(err)
	}
	check("")
	d.admit()
	check("")

	blog := start("blog")
	for _, client.running = range [][]docker.Container{{blog, shop}, {shop, blog}} {
		d.admit()
		check("blog")
	}

	job := start("job") // it ends before its first admission
	if err := os.Remove(job.Netns); err != nil {
		t.Fatal(err)
	}
	client.running = []docker.Container{job}
	d.admit()
	check("")
}

func TestRoutesAreRetried(t *testing.T) {
	calls, failure := 0, errors.New("no such file")
	d, client := newFake(func(string, routing) error {
		calls++
		return failure
	})
	client.running = []docker.Container{
		container("app", "", "", "backend 172.18.0.2", "poplin 10.244.1.130"), container("web", "", "", "poplin 10.244.1.131"),
	}

	if d.admit() || len(d.Problems()) != 1 || d.Problems()[0].Subject != "container app" {
		t.Errorf("problems %v", d.Problems())
	}

	failure = nil
	d.admit()
	if !d.admit() || len(d.Problems()) > 0 || calls != 4 { // each container fails once, and succeeds once
		t.Errorf("%d calls, problems %v", calls, d.Problems())
	}
}

func TestKernelRoutes(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	ip := func(command string) string {
		out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput()
		if err != nil {
			t.Fatalf("ip %s: %s", command, out)
		}
		return string(out)
	}
	for _, command := range []string{
		"link add eth0 up type veth peer name eth1", "link set eth1 up",
		"address add 172.18.0.2/16 dev eth0", "address add fd77::2/64 dev eth0 nodad",
		"route add default via 172.18.0.1", "route add default via fd77::1",
		"address add 10.244.1.130/25 dev eth1", "address add fd00:1::2/64 dev eth1 nodad",
	} {
		ip(command)
	}

	r := routing{
		endpoints: container("app", "", "", "backend 172.18.0.2", "poplin 10.244.1.130").Endpoints,
		addresses: []netip.Addr{netip.MustParseAddr("10.244.1.130"), netip.MustParseAddr("fd00:1::2")},
		subnets:   settings.Network.Subnets, gateways: settings.Network.Gateways, ranges: settings.Ranges,
	}
	check := func(routes map[string]string) {
		t.Helper()
		if err := errors.Join(r.install(), r.install()); err != nil {
			t.Fatal(err)
		}
		for packet, want := range routes {
			if got := ip("route get " + packet); !strings.Contains(got, want) {
				t.Errorf("%s: %s", packet, got)
			}
		}
	}

	check(map[string]string{
		"10.96.0.10": "via 10.244.1.129 dev eth1 table 24400 src 10.244.1.130", "10.244.2.2": "via 10.244.1.129",
		"10.244.1.131": "10.244.1.131 dev eth1", "fd00:2::2": "via fd00:1::1 dev eth1",
		"192.0.2.9 from 10.244.1.130": "via 10.244.1.129", "2001:db8::9 from fd00:1::2": "via fd00:1::1",
		"192.0.2.9": "via 172.18.0.1", "172.18.0.3": "dev eth0", "2001:db8::9": "via fd77::1",
	})

	// The reply to the first query arrives on the other network, and must pass the check of its source.
	if err := os.WriteFile("/proc/sys/net/ipv4/conf/all/rp_filter", []byte("1"), 0); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("/proc/sys/net/ipv4/conf/eth0/rp_filter", []byte("1"), 0); err != nil {
		t.Fatal(err)
	}
	check(map[string]string{"172.18.0.2 from 10.96.0.10 iif eth0": "local 172.18.0.2"})

	r.ranges = []netip.Prefix{netip.MustParsePrefix("10.97.0.0/16")}
	check(map[string]string{
		"10.97.0.10": "via 10.244.1.129", "10.96.0.10": "via 172.18.0.1", "192.0.2.9 from 10.244.1.130": "via 10.244.1.129",
	})

	// With an egress policy, only the neighbours are left of the other network. The pod has no IPv6.
	r.endpoints[0].Addresses = append(r.endpoints[0].Addresses, netip.MustParseAddr("fd77::2"))
	r.addresses = r.addresses[:1]
	ip("-6 route flush table 24400")
	r.egress = schema.PolicyAudit
	check(map[string]string{"192.0.2.9": "via 10.244.1.129", "192.0.2.9 from 172.18.0.2": "via 172.18.0.1", "172.18.0.3": "dev eth0"})

	r.egress = schema.PolicyEnforce
	check(map[string]string{
		"192.0.2.9": "via 10.244.1.129", "192.0.2.9 from 172.18.0.2": "via 10.244.1.129", "192.0.2.9 oif eth0": "192.0.2.9 dev eth0",
		"172.18.0.3": "dev eth0", "fd77::3": "dev eth0",
	})
	if out, err := exec.Command("ip", "route", "get", "2001:db8::9").CombinedOutput(); err == nil {
		t.Errorf("IPv6 bypasses the policy: %s", out)
	}

	r.egress = ""
	check(map[string]string{"192.0.2.9": "via 172.18.0.1", "192.0.2.9 from 10.244.1.130": "via 10.244.1.129", "2001:db8::9": "via fd77::1"})
}

func TestNameProblems(t *testing.T) {
	config := goldentest.Config(t, `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], runtimePods: [docker]}
---
apiVersion: v1
kind: Service
metadata: {name: db, namespace: shop}
spec: {ports: [{port: 6379}]}
`)
	app := container("shop-app-1", "shop", "shop", "shop_default 172.18.0.2", "poplin 10.244.1.130")
	const onPoplin = "poplin 10.244.1.131 "

	for name, test := range map[string]struct {
		others []docker.Container
		want   string
	}{
		"no alias":          {[]docker.Container{container("blog-db-1", "blog", "blog", onPoplin)}, ""},
		"name":              {[]docker.Container{container("db", "", "", onPoplin)}, "container-hides-service"},
		"alias":             {[]docker.Container{container("blog-db-1", "blog", "blog", onPoplin+"db")}, "container-hides-service"},
		"with namespace":    {[]docker.Container{container("x", "", "", onPoplin+"db.shop")}, "container-hides-service"},
		"full name":         {[]docker.Container{container("x", "", "", onPoplin+"db.shop.svc.cluster.local")}, "container-hides-service"},
		"other domain":      {[]docker.Container{container("x", "", "", onPoplin+"db.shop.example.com")}, ""},
		"private network":   {[]docker.Container{container("db-1", "", "", "shop_default 172.18.0.3 db")}, "container-hides-service"},
		"network of others": {[]docker.Container{container("blog-db-1", "", "blog", "blog_default 172.19.0.3 db")}, ""},
		"replicas": {[]docker.Container{
			container("a-web-1", "", "a", onPoplin+"web"), container("a-web-2", "", "a", onPoplin+"web"),
		}, ""},
		"two projects": {[]docker.Container{
			container("a-web-1", "", "a", onPoplin+"web"), container("b-web-1", "", "b", onPoplin+"web"),
		}, "container-name-shared"},
		"private name on the shared network": {[]docker.Container{
			container("blog-cache-1", "", "blog", onPoplin+"cache"), container("cache-1", "", "shop", "shop_default 172.18.0.3 cache"),
		}, "container-name-shared"},
		"private name of others": {[]docker.Container{
			container("blog-cache-1", "", "blog", onPoplin+"cache"), container("cache-1", "", "wiki", "wiki_default 172.19.0.3 cache"),
		}, ""},
		"two namespaces": {[]docker.Container{
			container("one", "a", "", onPoplin+"web"), container("two", "b", "", onPoplin+"web"),
		}, "container-name-shared"},
	} {
		problems := nameProblems(append(test.others, app), "poplin", config)
		if test.want == "" && len(problems) == 0 {
			continue
		}
		if len(problems) != 1 || string(problems[0].Code) != test.want || !strings.Contains(problems[0].What, test.others[0].Name) {
			t.Errorf("%s: %v", name, problems)
		}
	}
}

// TestFirstList checks that a daemon waits for Docker after a restart, but not after a boot.
func TestFirstList(t *testing.T) {
	withBridge := reconciler.NewState(&reconciler.Group{Name: "host", Objects: []reconciler.Object{object.Link{Name: "poplin-br0"}}})

	for want, observed := range map[bool]reconciler.State{true: withBridge, false: {}} {
		client, d := &fakeClient{}, newDocker(nil)
		d.client = client

		d.NoteBoot(observed)
		d.AwaitFirstList("poplin")
		if client.waited != want {
			t.Errorf("with %d objects in the kernel: waited %v, want %v", observed.Len(), client.waited, want)
		}
	}
}

package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/poplin-net/poplin/schema"
)

// poplin is the network that Docker has in testdata.
var poplin = Network{
	Name: "poplin", Bridge: "poplin-docker", MTU: 1450,
	Subnets:  []netip.Prefix{netip.MustParsePrefix("10.244.59.0/24"), netip.MustParsePrefix("fd00:10:244:59::/64")},
	Gateways: []netip.Addr{netip.MustParseAddr("10.244.59.1"), netip.MustParseAddr("fd00:10:244:59::1")},
}

// fakeDocker gives recorded answers.
type fakeDocker struct {
	t       *testing.T
	socket  string
	version string // of the API
	client  *Client
	timing  timing

	mu       sync.Mutex
	answers  map[string]any // by path; a string is an error
	requests []string       // with the bodies of POST requests
	events   chan string
	faults   map[string]http.HandlerFunc // by path; they replace the answer
	server   *httptest.Server
}

var versionPrefix = regexp.MustCompile(`^/v1\.[0-9]+`)

// newFake returns the Docker of a file in testdata. It does not listen yet.
func newFake(t *testing.T, file string) *fakeDocker {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	d := &fakeDocker{t: t, socket: filepath.Join(t.TempDir(), "docker.sock"), events: make(chan string, 2000), timing: defaultTiming}
	if err := json.Unmarshal(text, &d.answers); err != nil {
		t.Fatal(err)
	}
	d.timing.list = time.Hour // tests of events get no help from lists
	d.faults = map[string]http.HandlerFunc{}
	d.version = d.answers["/_version"].(string)
	return d
}

func (d *fakeDocker) start() {
	d.t.Helper()
	if err := os.WriteFile(strings.TrimSuffix(d.socket, ".sock")+".pid", nil, 0o644); err != nil {
		d.t.Fatal(err)
	}
	listener, err := net.Listen("unix", d.socket)
	if err != nil {
		d.t.Fatal(err)
	}
	d.server = httptest.NewUnstartedServer(d)
	d.server.Listener.Close()
	d.server.Listener = listener
	d.server.Start()
	d.t.Cleanup(d.stop)
}

func (d *fakeDocker) stop() {
	d.server.CloseClientConnections()
	d.server.Close()
	_ = os.Remove(strings.TrimSuffix(d.socket, ".sock") + ".pid")
}

func (d *fakeDocker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Api-Version", d.version)
	path := versionPrefix.ReplaceAllString(r.URL.Path, "")
	if fault := d.fault(path); fault != nil {
		fault(w, r)
		return
	}
	if path == "/events" {
		_ = http.NewResponseController(w).Flush()
		for {
			select {
			case e := <-d.events:
				fmt.Fprintln(w, e)
				_ = http.NewResponseController(w).Flush()
			case <-r.Context().Done():
				return
			}
		}
	}
	body, _ := io.ReadAll(r.Body)
	d.mu.Lock()
	defer d.mu.Unlock()
	request := r.Method + " " + path
	if r.URL.RawQuery != "" {
		path += "?all"
	}
	answer, ok := d.answers[path]
	switch {
	case r.Method == http.MethodPost:
		request += " " + string(body)
		if !ok {
			var created any
			_ = json.Unmarshal(body, &created)
			d.answers["/networks/poplin"], answer, ok = created, map[string]string{"Id": "1"}, true
		}
	case r.Method == http.MethodDelete:
		delete(d.answers, path)
	}
	d.requests = append(d.requests, request)
	if message, refused := answer.(string); refused || !ok {
		w.WriteHeader(http.StatusNotFound)
		answer = map[string]string{"message": message}
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// set changes an answer. A nil answer removes it.
func (d *fakeDocker) set(path string, answer any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.answers[path] = answer; answer == nil {
		delete(d.answers, path)
	}
}

// sent returns the requests whose first characters are prefix.
func (d *fakeDocker) sent(prefix string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(d.requests), func(r string) bool { return !strings.HasPrefix(r, prefix) })
}

func (d *fakeDocker) emit(kind, action, id, network, container string) {
	d.events <- fmt.Sprintf(`{"Type":%q,"Action":%q,"Actor":{"ID":%q,"Attributes":{"name":%q,"container":%q}}}`, kind, action, id, network, container)
}

// run starts a client for the network.
func (d *fakeDocker) run(n *Network) {
	d.client = New(d.socket, slog.New(slog.DiscardHandler), func() {})
	d.client.timing = d.timing
	d.client.SetNetwork(n)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- d.client.Run(ctx) }()
	d.t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			d.t.Error(err)
		}
	})
}

// names returns the names of the containers, separated by spaces.
func (d *fakeDocker) names() string {
	var names []string
	for _, c := range d.client.Containers() {
		names = append(names, c.Name)
	}
	return strings.Join(names, " ")
}

func eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !is(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within 20 s: %s", what)
		}
	}
}

// id returns the ID of a container in testdata.
func (d *fakeDocker) id(name string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.answers["/containers/json"].([]any) {
		if c := c.(map[string]any); c["Names"].([]any)[0] == "/"+name {
			return c["Id"].(string)
		}
	}
	d.t.Fatalf("no container %s", name)
	return ""
}

// TestContainers reads the answers of several versions of Docker. There are three
// containers: web-1, another one in its network namespace, and one on docker0.
func TestContainers(t *testing.T) {
	files, _ := filepath.Glob("testdata/docker-*.json")
	if len(files) != 3 {
		t.Fatal(files)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			d := newFake(t, file)
			d.start()
			d.run(&poplin)
			eventually(t, "web-1 is known", func() bool { return d.names() != "" })
			want := []Container{{
				Name: "web-1", Labels: map[string]string{"app": "web", "poplin/port.http": "80"}, Health: "healthy",
				Addresses: []netip.Addr{netip.MustParseAddr("10.244.59.2"), netip.MustParseAddr("fd00:10:244:59::2")},
				Ports:     []schema.ContainerPort{{Port: 9, Protocol: schema.SCTP}, {Port: 53, Protocol: schema.UDP}, {Port: 80, Protocol: schema.TCP}},
				Published: []schema.HostPort{
					{Address: netip.IPv4Unspecified(), Port: 8080, ContainerPort: 80, Protocol: schema.TCP},
					{Address: netip.IPv6Unspecified(), Port: 8080, ContainerPort: 80, Protocol: schema.TCP},
				},
			}}
			got := d.client.Containers()
			ignored := cmpopts.IgnoreFields(Container{}, "Netns", "ID", "ResolvConf", "Endpoints")
			opts := []cmp.Option{ignored, cmpopts.EquateComparable(netip.Addr{})}
			if diff := cmp.Diff(want, got, opts...); diff != "" {
				t.Error(diff)
			}
			if !strings.HasPrefix(got[0].Netns, "/var/run/docker/netns/") {
				t.Errorf("netns %s", got[0].Netns)
			}
			if p := d.client.Problem(); p.What != "" || len(d.sent("POST")) > 0 {
				t.Errorf("problem %v, created %v", p, d.sent("POST"))
			}
		})
	}
}

// TestCreateNetwork checks what each version of Docker is asked to create.
func TestCreateNetwork(t *testing.T) {
	for file, mode := range map[string]string{"docker-20.10.json": "", "docker-26.1.json": "", "docker-28.5.json": "nat-unprotected"} {
		t.Run(file, func(t *testing.T) {
			d := newFake(t, "testdata/"+file)
			d.set("/networks/poplin", nil)
			d.start()
			d.run(&poplin)
			eventually(t, "the network is created", func() bool { return len(d.sent("POST /networks/create")) == 1 })
			var created definition
			if err := json.Unmarshal([]byte(strings.TrimPrefix(d.sent("POST")[0], "POST /networks/create ")), &created); err != nil {
				t.Fatal(err)
			}
			want := newFake(t, "testdata/"+file).answers["/networks/poplin"].(map[string]any)
			if diff := cmp.Diff(want["Options"], toAny(created.Options)); diff != "" {
				t.Error(diff)
			}
			if created.Options["com.docker.network.bridge.gateway_mode_ipv4"] != mode || !created.EnableIPv6 || len(created.IPAM.Config) != 2 {
				t.Errorf("created %+v", created)
			}
		})
	}
}

func toAny(m map[string]string) any {
	converted := map[string]any{}
	for k, v := range m {
		converted[k] = v
	}
	return converted
}

// TestProblems checks networks that cannot be as desired.
func TestProblems(t *testing.T) {
	other := poplin
	other.Subnets = []netip.Prefix{netip.MustParsePrefix("10.244.60.0/24")}
	other.Gateways = []netip.Addr{netip.MustParseAddr("10.244.60.1")}
	docker0 := other
	docker0.Name, docker0.Bridge = "bridge", ""
	for name, test := range map[string]struct {
		network Network
		answers map[string]any
		want    string
	}{
		"foreign": {poplin, map[string]any{"/networks/poplin": map[string]string{"Name": "poplin"}},
			"Docker has another network poplin"},
		"in use": {other, map[string]any{"/containers/json?all": []any{map[string]string{"Id": "1"}}},
			"Docker's network poplin has to be created again, because its subnets or MTU changed or Docker was upgraded, but it has containers"},
		"conflict": {poplin, map[string]any{"/networks/poplin": nil, "/networks/create": "Pool overlaps with other one on this address space"},
			"Docker cannot create network poplin: Pool overlaps with other one on this address space"},
		"docker0": {docker0, nil, "Docker's network bridge does not have subnet 10.244.60.0/24"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFake(t, "testdata/docker-26.1.json")
			for path, answer := range test.answers {
				d.set(path, answer)
			}
			d.start()
			d.run(&test.network)
			eventually(t, "there is a problem", func() bool { return d.client.Problem().What != "" })
			if got := d.client.Problem(); got.What != test.want || got.Remedy == "" {
				t.Errorf("problem %q, remedy %q\nwant    %q", got.What, got.Remedy, test.want)
			}
			if deleted := d.sent("DELETE"); len(deleted) > 0 {
				t.Error(deleted)
			}
		})
	}
}

// TestNewMTU checks that the network is created again as soon as its last
// container is removed.
func TestNewMTU(t *testing.T) {
	d := newFake(t, "testdata/docker-28.5.json")
	d.set("/containers/json?all", []any{map[string]string{"Id": "1"}})
	d.timing.list, d.timing.network = quick.list, time.Hour
	d.start()
	n := poplin
	n.MTU = 1400
	d.run(&n)
	eventually(t, "there is a problem", func() bool { return d.client.Problem().What != "" })
	d.set("/containers/json?all", []any{})
	d.emit("container", "destroy", "1", "", "")
	eventually(t, "the problem is gone", func() bool { return d.client.Problem().What == "" })
	if len(d.sent("DELETE /networks/poplin")) != 1 || len(d.sent("POST")) != 1 {
		t.Error(d.requests)
	}
}

// TestFollow changes containers while their list stays the same, as it is updated
// late.
func TestFollow(t *testing.T) {
	d := newFake(t, "testdata/docker-26.1.json")
	d.start()
	d.run(&poplin)
	eventually(t, "web-1 is known", func() bool { return d.names() == "web-1" })
	web, other := d.id("web-1"), d.id("other")

	inspected := "/containers/" + other + "/json"
	connected := newFake(t, "testdata/docker-26.1.json").answers[inspected].(map[string]any)
	networks := connected["NetworkSettings"].(map[string]any)["Networks"].(map[string]any)
	networks["poplin"] = map[string]string{"IPAddress": "10.244.59.3", "MacAddress": "02:42:0a:f4:3b:03"}
	d.set(inspected, connected)
	d.emit("network", "connect", "1", "poplin", other)
	eventually(t, "the other container is connected", func() bool { return d.names() == "other web-1" })

	d.kill(web, 15)
	eventually(t, "web-1 is stopping", func() bool { return d.client.Containers()[1].Health == "stopping" })
	d.emit("network", "disconnect", "1", "bridge", other) // another network
	d.emit("container", "die", web, "web-1", "")
	eventually(t, "web-1 is gone", func() bool { return d.names() == "other" })

	d.emit("container", "start", web, "web-1", "")
	eventually(t, "web-1 is back", func() bool { return d.names() == "other web-1" })
	d.client.SetNetwork(nil)
	eventually(t, "there are no containers", func() bool { return d.names() == "" })
}

// TestStoppedDocker checks that Docker is not started again. Systemd listens on
// its socket, also while it stops its containers.
func TestStoppedDocker(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	d := newFake(t, "testdata/docker-26.1.json")
	d.createFile("systemd/system/docker.socket")
	d.start()
	d.run(&poplin)
	eventually(t, "web-1 is known", func() bool { return d.names() == "web-1" })
	eventually(t, "all is read", func() bool { return len(d.sent("GET /networks")) == 1 && len(d.sent("GET /containers")) == 4 })
	requests := len(d.sent(""))
	d.emit("container", "health_status: unhealthy", d.id("web-1"), "web-1", "")
	eventually(t, "web-1 is unhealthy", func() bool { return d.client.Containers()[0].Health == "unhealthy" })
	d.emit("network", "disconnect", "1", "poplin", d.id("web-1"))
	d.emit("container", "die", d.id("web-1"), "web-1", "")
	d.emit("container", "destroy", d.id("web-1"), "web-1", "") // docker run --rm
	eventually(t, "web-1 is gone", func() bool { return d.names() == "" })
	eventually(t, "no event is left for the next connection", func() bool { return len(d.events) == 0 })
	d.stop()
	systemd, err := net.Listen("unix", d.socket)
	if err != nil {
		t.Fatal(err)
	}
	started := make(chan struct{})
	go func() {
		if _, err := systemd.Accept(); err == nil {
			close(started)
		}
	}()
	select {
	case <-started:
		t.Error("Docker is started")
	case <-time.After(2 * time.Second): // the client checks every second
	}
	systemd.Close()
	eventually(t, "Docker is stopped", d.client.Stopped)
	if got := d.sent("")[requests:]; len(got) > 0 {
		t.Errorf("requests while Docker stops: %v", got)
	}
	d.start()
	eventually(t, "web-1 is back", func() bool { return d.names() == "web-1" })
}

// TestLiveRestore checks that containers stay while Docker restarts.
func TestLiveRestore(t *testing.T) {
	t.Parallel()
	d := newFake(t, "testdata/docker-26.1.json")
	d.start()
	d.run(&poplin)
	eventually(t, "web-1 is known", func() bool { return d.names() == "web-1" })
	d.stop()
	requests := len(d.sent(""))
	d.start()
	eventually(t, "the client is connected again", func() bool { return len(d.sent("")) > requests })
	if d.names() != "web-1" {
		t.Errorf("containers %q", d.names())
	}
}

// TestBurst starts 250 containers at once.
func TestBurst(t *testing.T) {
	d := newFake(t, "testdata/docker-28.5.json")
	d.start()
	d.run(&poplin)
	eventually(t, "web-1 is known", func() bool { return d.names() == "web-1" })
	requests := len(d.sent(""))
	running := d.answers["/containers/json"].([]any)
	for i := range 250 {
		id := fmt.Sprintf("%064d", i)
		running = append(running, map[string]string{"Id": id})
		d.set("/containers/"+id+"/json", d.answers["/containers/"+d.id("web-1")+"/json"])
	}
	d.set("/containers/json", running)
	for i := range 250 {
		d.emit("container", "start", fmt.Sprintf("%064d", i), "", "")
	}
	eventually(t, "all are known", func() bool { return len(d.client.Containers()) == 251 })
	if got := len(d.sent("")) - requests; got > 300 {
		t.Errorf("%d requests for 250 containers", got)
	}
}

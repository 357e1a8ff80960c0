package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// fakeDaemon returns fixed answers and records requests.
type fakeDaemon struct {
	Backend // nil: the methods that no test calls

	status Status
	plan   Plan
	state  fakeState
	err    error

	asked []string
	tree  *Tree
}

func (f *fakeDaemon) Status() Status          { return f.status }
func (f *fakeDaemon) Discovery() http.Handler { return http.NotFoundHandler() }
func (f *fakeDaemon) Metrics() http.Handler   { return http.NotFoundHandler() }

func (f *fakeDaemon) AddCounters(_ context.Context, s *Status) error {
	s.ServiceList = []Service{{Name: "web", Frontends: []Frontend{
		{Kind: "nodePort", Family: "IPv4", Protocol: "TCP", Port: 30080, Counters: &Counters{Connections: 1, Packets: 2, Bytes: 3}},
		{Kind: "clusterIP", Family: "IPv4", Address: netip.MustParseAddr("10.96.0.1"), Protocol: "TCP", Port: 80},
	}}}
	return f.err
}
func (f *fakeDaemon) Plan(_ context.Context, tree *Tree) (Plan, error) {
	f.tree = tree
	return f.plan, f.err
}
func (f *fakeDaemon) State(context.Context) (any, error) { return f.state, f.err }
func (f *fakeDaemon) ExplainService(_ context.Context, namespace, name string) (ServiceExplanation, error) {
	return ServiceExplanation{Namespace: namespace, Name: name, Selector: map[string]string{"app": "web"}}, f.err
}
func (f *fakeDaemon) ExplainPacket(_ context.Context, q PacketQuery) (PacketExplanation, error) {
	return PacketExplanation{To: q.To.String(), From: PacketEnd{Pod: q.From}}, f.note("explain packet")
}
func (f *fakeDaemon) Rekey() error { return f.note("rekey") }
func (f *fakeDaemon) Environment(namespace string) (Environment, error) {
	return Environment{Kind: "Environment", Namespace: namespace, Variables: []Variable{{"A", "b=c"}}}, f.err
}
func (f *fakeDaemon) Reload(context.Context) error { return f.note("reload") }
func (f *fakeDaemon) Ack(revision string) error    { return f.note("ack " + revision) }
func (f *fakeDaemon) Release(what string) error    { return f.note("release " + what) }

func (f *fakeDaemon) AttachContainer(_ context.Context, c Attachment) (ContainerNetwork, error) {
	return ContainerNetwork{MTU: 1450}, f.note("attach " + c.ID)
}
func (f *fakeDaemon) DetachContainer(id string) error { return f.note("detach " + id) }
func (f *fakeDaemon) LabelContainer(id string, labels map[string]string) error {
	return f.note(fmt.Sprint("label ", id, " ", labels))
}
func (f *fakeDaemon) Containers(engine string) ([]Attachment, error) {
	return []Attachment{{ID: "1f", Engine: engine}}, f.err
}
func (f *fakeDaemon) ContainerNetwork(id string) (ContainerNetwork, error) {
	return ContainerNetwork{}, f.note("network " + id)
}

func (f *fakeDaemon) note(what string) error {
	f.asked = append(f.asked, what)
	return f.err
}

// serve runs a server on a socket until the test ends.
func serve(t *testing.T, b Backend) *Client {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	l, err := Listen(dir, os.Getgid())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- Serve(ctx, l, b) }()
	client := NewClient(dir)
	t.Cleanup(func() {
		client.Close()
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
	return client
}

var sameAddresses = cmp.Comparer(func(a, b netip.Addr) bool { return a == b })

// fakeState has the parts of a state whose encoding is not plain.
type fakeState struct {
	Inputs   compile.Host
	Observed object.Saved
}

func TestStatusAndState(t *testing.T) {
	at := time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)
	link := object.Link{Name: "poplin-br0", Type: object.LinkBridge, MTU: 1472}
	daemon := &fakeDaemon{
		status: Status{
			APIVersion: APIVersion, Kind: "Status", Node: "node-1", Ready: true, Accepted: &at,
			Rejected: &Rejected{Revision: "main@bad",
				Diagnostics: []schema.Diagnostic{{Severity: schema.Error, File: "a.yaml", Line: 3, Message: "no"}}},
			Pods:    []Pod{{Namespace: "default", Name: "web", Addresses: []netip.Addr{netip.MustParseAddr("10.244.1.2")}}},
			Dropped: map[string]int{"short": 2},
		},
		state: fakeState{
			Inputs: compile.Host{
				Node:         "node-1",
				Underlay:     compile.Underlay{Link: "eth0", MTU: 1500, Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}},
				PodAddresses: map[schema.Name][]netip.Addr{{Namespace: "default", Name: "web"}: {netip.MustParseAddr("10.244.1.2")}},
			},
			Observed: object.Saved{State: reconciler.NewState(&reconciler.Group{Name: "observed", Objects: []reconciler.Object{link}})},
		},
	}
	client := serve(t, daemon)
	status, err := client.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(daemon.status, status, sameAddresses); diff != "" {
		t.Errorf("status:\n%s", diff)
	}
	var state fakeState
	if err := client.State(t.Context(), &state); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(daemon.state.Inputs.PodAddresses, state.Inputs.PodAddresses, sameAddresses); diff != "" || state.Inputs.Underlay.Link != "eth0" {
		t.Errorf("state %+v:\n%s", state.Inputs.Underlay, diff)
	}
	if plan := reconciler.Diff(daemon.state.Observed.State, state.Observed.State); len(plan) != 0 {
		t.Errorf("observed differs: %v", plan)
	}
}

func TestCountersOnRequest(t *testing.T) {
	daemon := &fakeDaemon{}
	client := serve(t, daemon)
	plain, err := client.Status(t.Context())
	if err != nil || plain.ServiceList != nil {
		t.Errorf("%+v, %v", plain, err)
	}
	var want Status
	if err := daemon.AddCounters(t.Context(), &want); err != nil {
		t.Fatal(err)
	}
	got, err := client.StatusCounted(t.Context())
	if diff := cmp.Diff(want, got, sameAddresses); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
	daemon.err = errors.New("no table")
	if _, err := client.StatusCounted(t.Context()); err == nil || err.Error() != "no table" {
		t.Error(err)
	}
}

func TestExplainService(t *testing.T) {
	daemon := &fakeDaemon{}
	client := serve(t, daemon)
	for _, name := range []string{"web", "we b/../x", "?"} {
		if got, err := client.ExplainService(t.Context(), "default", name); err != nil || got.Name != name || got.Selector["app"] != "web" {
			t.Errorf("%q: %+v, %v", name, got, err)
		}
	}
	daemon.err = &UnknownError{"there is no service default/web"}
	var unknown *UnknownError
	if _, err := client.ExplainService(t.Context(), "default", "web"); !errors.As(err, &unknown) || err.Error() != daemon.err.Error() {
		t.Error(err)
	}
}

func TestPlanWithTree(t *testing.T) {
	daemon := &fakeDaemon{plan: Plan{APIVersion: APIVersion, Kind: "Plan", Node: "node-1", Operations: []Operation{{Verb: "add", After: "route x"}}}}
	client := serve(t, daemon)
	for _, tree := range []*Tree{nil, {Revision: "main@1", Files: []schema.File{{Path: "a.yaml", Content: []byte("kind: X\n\x00")}}}} {
		plan, err := client.Plan(t.Context(), tree)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(daemon.plan, plan); diff != "" {
			t.Errorf("plan:\n%s", diff)
		}
		if diff := cmp.Diff(tree, daemon.tree); diff != "" {
			t.Errorf("tree:\n%s", diff)
		}
	}
}

func TestCommandArguments(t *testing.T) {
	daemon := &fakeDaemon{}
	client := serve(t, daemon)
	for _, err := range []error{client.Reload(t.Context()), client.Ack(t.Context(), "feature/a&b@1 2"), client.Release(t.Context(), "10.244.1.0/24"), client.Rekey(t.Context())} {
		if err != nil {
			t.Error(err)
		}
	}
	if diff := cmp.Diff([]string{"reload", "ack feature/a&b@1 2", "release 10.244.1.0/24", "rekey"}, daemon.asked); diff != "" {
		t.Error(diff)
	}
}

// TestContainers checks that only root can connect containers.
func TestContainers(t *testing.T) {
	daemon := &fakeDaemon{}
	client := serve(t, daemon)
	_, err := client.AttachContainer(t.Context(), Attachment{ID: "1f"})
	err = errors.Join(err, client.LabelContainer(t.Context(), "1f", map[string]string{"a": "b"}), client.DetachContainer(t.Context(), "1f"))
	want := []string{"attach 1f", "label 1f map[a:b]", "detach 1f"}
	if os.Geteuid() != 0 {
		want = nil
	}
	if diff := cmp.Diff(want, daemon.asked); diff != "" || (err == nil) != (want != nil) {
		t.Errorf("%v\n%s", err, diff)
	}
}

func TestExplainPacket(t *testing.T) {
	client := serve(t, &fakeDaemon{})
	for _, to := range []string{"10.96.0.10:80/tcp", "[fd96::10]:53/udp", "fd96::10", "192.0.2.1:30080/sctp"} {
		target, err := ParsePacketTarget(to)
		if err != nil {
			t.Error(err)
		}
		trace, err := client.ExplainPacket(t.Context(), PacketQuery{From: "default/web 1&2", To: target})
		if err != nil || trace.To != to || trace.From.Pod != "default/web 1&2" {
			t.Errorf("%s: %+v, %v", to, trace, err)
		}
	}
	for _, to := range []string{"", "10.96.0.10:0", "10.96.0.10:80/icmp", "10.96.0.10/udp", "web:80", "fd96::10:80/tcp"} {
		if target, err := ParsePacketTarget(to); err == nil {
			t.Errorf("%q became %s", to, target)
		}
	}
}

func TestErrors(t *testing.T) {
	daemon := &fakeDaemon{err: errors.New("no revision is held back")}
	client := serve(t, daemon)
	if err := client.Ack(t.Context(), "x"); err == nil || err.Error() != "no revision is held back" || errors.Is(err, ErrUnreachable) {
		t.Errorf("ack: %v", err)
	}
	daemon.err = &InvalidError{[]schema.Diagnostic{{Severity: schema.Error, File: "web.yaml", Line: 3, Message: "no"}}}
	var invalid *InvalidError
	if _, err := client.Plan(t.Context(), nil); !errors.As(err, &invalid) || len(invalid.Diagnostics) != 1 || invalid.Diagnostics[0].File != "web.yaml" {
		t.Errorf("plan: %v", err)
	}
}

func TestUnreachableDaemon(t *testing.T) {
	client := NewClient(t.TempDir())
	if _, err := client.Status(t.Context()); !errors.Is(err, ErrUnreachable) {
		t.Errorf("without a socket: %v", err)
	}
	refused := errors.New("refused")
	client = NewClientOver(func(context.Context) (net.Conn, error) { return nil, refused })
	if _, err := client.Status(t.Context()); !errors.Is(err, ErrUnreachable) {
		t.Errorf("after a failed dial: %v", err)
	}
}

func TestListen(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, SocketName)
	first, err := Listen(dir, -1)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o660 || info.Mode().Type() != fs.ModeSocket {
		t.Errorf("the socket: %v %v", info.Mode(), err)
	}
	if _, err := Listen(dir, -1); err == nil || !strings.Contains(err.Error(), "another daemon") {
		t.Errorf("a second daemon: %v", err)
	}
	// A stale socket of a killed daemon does not prevent the start.
	first.(*net.UnixListener).SetUnlinkOnClose(false)
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	second, err := Listen(dir, -1)
	if err != nil {
		t.Fatal(err)
	}
	if err := second.Close(); err != nil {
		t.Error(err)
	}
}

func TestEnvironment(t *testing.T) {
	got, err := serve(t, &fakeDaemon{}).Environment(t.Context(), "a/b")
	want := Environment{Kind: "Environment", Namespace: "a/b", Variables: []Variable{{"A", "b=c"}}}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v:\n%s", err, diff)
	}
}

// FuzzRequest sends any request. The response must be JSON, apart from errors of
// net/http, and the text form of a packet's target must mean the same target.
func FuzzRequest(f *testing.F) {
	for _, line := range []string{
		"GET /v1/status?counters", "GET /v1/state", "GET /v1/explain/service/default/web", "GET /v1/environment/default", "POST /v1/reload",
		"GET /v1/explain/packet?from=default/web&to=[2001:db8::1%25eth0]:80/udp", "GET /v1/explain/packet?to=192.0.2.1", "POST /v1/ack?revision=main@1",
	} {
		f.Add([]byte(line + " HTTP/1.1\r\nHost: poplin\r\n\r\n"))
	}
	f.Add([]byte("POST /v1/plan HTTP/1.1\r\nHost: poplin\r\nContent-Length: 59\r\n\r\n" + `{"revision": "1", "files": [{"Path": "a", "Content": "YQ=="}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		request, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(data)))
		if err != nil {
			return
		}
		response := httptest.NewRecorder()
		handler(&fakeDaemon{}).ServeHTTP(response, request)
		if response.Header().Get("Content-Type") == "application/json" && !json.Valid(response.Body.Bytes()) {
			t.Fatalf("%s", response.Body)
		}
		if to, err := ParsePacketTarget(request.URL.Query().Get("to")); err == nil {
			if again, err := ParsePacketTarget(to.String()); err != nil || again != to {
				t.Fatalf("%+v became %+v: %v", to, again, err)
			}
		}
	})
}

func TestPanicIsAnError(t *testing.T) {
	var broken *fakeDaemon
	_, err := serve(t, broken).Status(t.Context())
	if err == nil || !strings.Contains(err.Error(), "internal error") || !strings.Contains(err.Error(), "(*fakeDaemon).Status:") {
		t.Errorf("got %v, want an internal error with its place", err)
	}
}

package containers

import (
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
)

// pluginHost is a Plugins source with the network namespaces of its host.
type pluginHost struct {
	*Plugins

	stateDir string

	mu     sync.Mutex
	inodes map[string]uint64
	err    error
}

func newPluginHost(t *testing.T, containers ...api.Attachment) *pluginHost {
	dir := t.TempDir()
	attached, err := OpenAttached(durable.OpenSpool(dir, ""))
	if err != nil {
		t.Fatal(err)
	}

	h := &pluginHost{stateDir: dir, inodes: map[string]uint64{}}
	h.Plugins = NewPlugins(attached, h.readInodes, t.TempDir(), slog.New(slog.DiscardHandler))
	for i, c := range containers {
		c.Name, c.Netns, c.Inode = c.ID, "/run/netns/"+c.ID, uint64(i+1)
		h.inodes[c.Netns] = c.Inode
		if err := h.Add(c); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

func (h *pluginHost) readInodes(...string) (map[string]uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.inodes), h.err
}

func (h *pluginHost) setInode(id string, inode uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inodes["/run/netns/"+id] = inode
}

func (h *pluginHost) wantProblem(t *testing.T, code, text string) {
	t.Helper()
	if all := h.Problems(); len(all) != 1 || string(all[0].Code) != code || !strings.Contains(all[0].What, text) || all[0].Remedy == "" {
		t.Errorf("problems are %+v, want %s with %q", all, code, text)
	}
}

func wantIDs(t *testing.T, all []round.Container, want ...string) {
	t.Helper()
	var ids []string
	for _, c := range all {
		ids = append(ids, c.ID)
	}
	if !slices.Equal(ids, want) {
		t.Errorf("containers are %v, want %v", ids, want)
	}
}

func TestPluginsNoticeEndedContainers(t *testing.T) {
	for name, end := range map[string]func(*pluginHost) error{
		"namespace is gone":     func(h *pluginHost) error { h.setInode("b", 0); return nil },
		"namespace is replaced": func(h *pluginHost) error { h.setInode("b", 9); return nil },
		"plugin left a mark":    func(h *pluginHost) error { return h.detached.Mark("b") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newPluginHost(t, api.Attachment{ID: "a"}, api.Attachment{ID: "b"})
				go h.Run(t.Context())

				select {
				case <-h.Ended():
					t.Fatal("an end is signalled while all containers run")
				case <-time.After(time.Minute):
				}

				if err := end(h); err != nil {
					t.Fatal(err)
				}
				select {
				case <-h.Ended():
				case <-time.After(30 * time.Second):
					t.Fatal("the end is not signalled")
				}

				wantIDs(t, h.Containers(), "a")
				wantIDs(t, h.ForgetEnded(), "b")
				if marks, _ := h.detached.names(); len(marks) > 0 || len(h.attached.List()) != 1 {
					t.Errorf("left over: %v, %v", marks, h.attached.List())
				}
			})
		})
	}
}

func TestMarkOfAnEarlierRunIsIgnored(t *testing.T) {
	h := newPluginHost(t, api.Attachment{ID: "../a"})
	c, _ := h.attached.Get("../a")
	if err := errors.Join(h.detached.Mark(c.ID), h.Add(c)); err != nil {
		t.Fatal(err)
	}
	wantIDs(t, h.Containers(), c.ID)
}

func TestUnreadableNamespaceIsAProblem(t *testing.T) {
	h := newPluginHost(t, api.Attachment{ID: "a"}, api.Attachment{ID: "b"})
	h.inodes, h.err = map[string]uint64{"/run/netns/b": 0}, errors.New("statfs /run/netns/a: permission denied")
	wantIDs(t, h.Containers(), "a")
	h.wantProblem(t, "containers-unreadable", "permission denied")

	h.err = nil
	if h.Containers(); len(h.Problems()) > 0 {
		t.Errorf("the problem stays: %v", h.Problems())
	}
}

func TestMissingLabelsAreAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newPluginHost(t, api.Attachment{ID: "a", LabelsFollow: true}, api.Attachment{ID: "b"})
		if h.Containers(); len(h.Problems()) > 0 {
			t.Errorf("a new container has problems: %v", h.Problems())
		}

		<-time.After(labelsDelay)
		h.Containers()
		h.wantProblem(t, "container-labels-missing", "has not answered")

		h.LabelsFailed("a", "database is locked")
		h.LabelsFailed("b", "a late report")
		h.Containers()
		h.wantProblem(t, "container-labels-missing", "database is locked")

		err := h.attached.Update(func(all map[string]api.Attachment) { all["a"] = api.Attachment{ID: "a"} })
		if err != nil || len(h.Problems()) > 0 {
			t.Errorf("with labels: %v, %v", h.Problems(), err)
		}
	})
}

func TestLateNamespaceIsAProblem(t *testing.T) {
	labels := map[string]string{"poplin/namespace": "shop"}
	h := newPluginHost(t, api.Attachment{ID: "a", Namespace: "shop", Labels: labels},
		api.Attachment{ID: "b", Namespace: "default", Labels: labels})
	h.wantProblem(t, "container-label", "poplin/namespace=shop of container b is ignored")
}

func TestPortsAreSavedInTheirOwnFile(t *testing.T) {
	ports := []api.PortMapping{{HostIP: netip.MustParseAddr("192.0.2.1"), HostPort: 53, ContainerPort: 5353, Protocol: "udp"}}
	dir := newPluginHost(t, api.Attachment{ID: "a", Ports: ports}).stateDir
	reopen := func() []api.PortMapping {
		a, err := OpenAttached(durable.OpenSpool(dir, ""))
		if err != nil {
			t.Fatal(err)
		}
		return a.List()[0].Ports
	}

	if got := reopen(); !slices.Equal(got, ports) {
		t.Errorf("ports are %v, want %v", got, ports)
	}
	if text, err := os.ReadFile(durable.Containers.In(dir)); err != nil || strings.Contains(string(text), "5353") {
		t.Errorf("the file of release 0.1.0 is %s, %v", text, err)
	}

	// That release starts the container again.
	restarted := map[string]savedAttachment{"a": {ID: "a", Netns: "/run/netns/a", Inode: 9}}
	if err := durable.Save(dir, durable.Containers, restarted); err != nil {
		t.Fatal(err)
	}
	if got := reopen(); len(got) > 0 {
		t.Errorf("a new namespace has the ports %v", got)
	}
}

func TestHostPorts(t *testing.T) {
	got, err := HostPorts([]api.PortMapping{
		{HostPort: 80, ContainerPort: 8080}, {HostPort: 80, ContainerPort: 8080, Protocol: "tcp"},
		{HostIP: netip.MustParseAddr("::ffff:192.0.2.1"), HostPort: 53, ContainerPort: 53, Protocol: "UDP"},
	})
	want := []schema.HostPort{
		{Port: 80, ContainerPort: 8080, Protocol: schema.TCP},
		{Address: netip.MustParseAddr("192.0.2.1"), Port: 53, ContainerPort: 53, Protocol: schema.UDP},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}

	for _, invalid := range []api.PortMapping{{HostPort: 80}, {ContainerPort: 80}, {HostPort: 80, ContainerPort: 80, Protocol: "icmp"}} {
		if _, err := HostPorts([]api.PortMapping{invalid}); err == nil {
			t.Errorf("%+v is accepted", invalid)
		}
	}
}

package containers

import (
	"net"
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

func TestHealthyContainerWithoutListener(t *testing.T) {
	listen := func(address string) uint16 {
		listener, err := net.Listen("tcp", address+":0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { listener.Close() })
		return netip.MustParseAddrPort(listener.Addr().String()).Port()
	}
	own := listen("127.66.0.2")
	loopback := listen("127.0.0.1")

	web := round.Container{ContainerName: "web", Endpoint: "1", Pod: record.Pod{
		Namespace: "default", Name: "web", Engine: schema.Docker,
		Labels: map[string]string{"app": "web"}, Addresses: []netip.Addr{netip.MustParseAddr("127.66.0.2")},
	}}
	l := Listeners{
		Containers: func() []round.Container { return []round.Container{web} },
		Enter:      func(_ string, fn func() error) error { return fn() },
	}

	for i, step := range []struct {
		health string
		target uint16
		want   int
	}{{"starting", loopback, 0}, {"healthy", loopback, 1}, {"healthy", loopback, 1}, {"healthy", own, 0}, {"healthy", 1, 1}} {
		web.Health = step.health
		port := schema.ServicePort{Protocol: schema.TCP, Target: schema.PortRef{Number: step.target}}
		service := &schema.Service{Meta: schema.Meta{Name: web.PodName()}, Selector: web.Labels, Ports: []schema.ServicePort{port}}

		var snap round.Snapshot
		snap.Inputs.Revision = &revision.Revision{Config: &schema.Config{Services: []*schema.Service{service}}}
		if got := l.Problems(snap); len(got) != step.want {
			t.Errorf("step %d: got %v", i, got)
		}
	}
}

package projects

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

const podAddress = "127.66.0.2"

func listenAt(t *testing.T, address string) uint16 {
	t.Helper()
	listener, err := net.Listen("tcp", address+":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })

	return netip.MustParseAddrPort(listener.Addr().String()).Port()
}

// withHealthyPod returns a node whose container "web" has the sockets of the test, and a Service with some target ports.
func withHealthyPod(targets ...uint16) *testNode {
	a, _, config := newPair()
	selector := map[string]string{projectLabel: config.Projects[0].NameOnHost()}
	config.Services = []*schema.Service{{Meta: schema.Meta{Name: shop}, Selector: selector}}
	for _, number := range targets {
		port := schema.ServicePort{Protocol: schema.TCP}
		port.Target.Number = number
		config.Services[0].Ports = append(config.Services[0].Ports, port)
	}

	a.o.Enter = func(_ string, fn func() error) error { return fn() }
	a.applied.Result.View.Self.Pods = []record.Pod{{Namespace: shop.Namespace, Name: shop.Name, Ready: true}}
	a.applied.containers = []round.Container{{ID: "web", Health: "healthy", Pod: record.Pod{
		Namespace: shop.Namespace, Name: shop.Name, Engine: schema.Docker, Addresses: []netip.Addr{netip.MustParseAddr(podAddress)},
		Labels: map[string]string{projectLabel: selector[projectLabel], deploy.DigestLabel: "v1"},
	}}}
	return a
}

func TestTurnNeedsAListenerOnThePodAddress(t *testing.T) {
	const closed = 1
	all, own, other := listenAt(t, "0.0.0.0"), listenAt(t, podAddress), listenAt(t, "127.0.0.1")

	for name, test := range map[string]struct {
		targets []uint16
		lacks   uint16
	}{
		"no Service":             {},
		"all addresses":          {targets: []uint16{all}},
		"pod address":            {targets: []uint16{own}},
		"an unused second port":  {targets: []uint16{all, closed}},
		"another address":        {[]uint16{other}, other},
		"a misbound second port": {[]uint16{all, other}, other},
		"another port":           {[]uint16{closed}, closed},
	} {
		a := withHealthyPod(test.targets...)
		a.say(deploy.Deploying, "v1", "")

		got := a.feed().Pods["web"].NotReady
		if (got != "" || test.lacks != 0) && !strings.HasSuffix(got, fmt.Sprint("listen on 0.0.0.0:", test.lacks)) {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestOnlyATurnChecksListeners(t *testing.T) {
	a := withHealthyPod(listenAt(t, "127.0.0.1"))
	reason := func(phase deploy.Phase, broken string) string {
		a.say(phase, "v2", broken)
		return a.feed().Pods["web"].NotReady
	}

	for _, phase := range []deploy.Phase{deploy.OK, deploy.Preparing, deploy.Waiting, deploy.Refused, deploy.Failed} {
		if got := reason(phase, "v1"); got != "" {
			t.Errorf("%s: the former version is not ready: %s", phase, got)
		}
	}
	if reason(deploy.Failed, "v2") == "" {
		t.Error("the pod seems to recover when its turn has failed")
	}

	delete(a.applied.containers[0].Labels, deploy.DigestLabel)
	if got := reason(deploy.Deploying, ""); got != "" {
		t.Errorf("a container that the deployer did not start is not ready: %s", got)
	}
}

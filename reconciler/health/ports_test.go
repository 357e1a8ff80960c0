package health

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

func addressedPod(probe schema.Probe) Pod {
	pod := podWith(probe)
	pod.Addresses = []netip.Addr{v4}
	return pod
}

// TestProbedPortCloses follows a server through a restart, with the default probe.
func TestProbedPortCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pod := addressedPod(plain)
		pod.TCPPorts = []uint16{80, 81}
		f := &fake{closedPorts: []uint16{81}} // declared, but not probed
		p := prober(t, f, pod)
		after(t, p, 2*time.Second, true)

		f.set(func(f *fake) { f.closedPorts, f.outcome = []uint16{80}, failing })
		after(t, p, time.Second, false)
		after(t, p, time.Minute, false)

		// The new server listens before it can serve.
		f.set(func(f *fake) { f.closedPorts = nil })
		after(t, p, time.Second, false)
		f.set(func(f *fake) { f.outcome = nil })
		after(t, p, 2200*time.Millisecond, true)

		f.set(func(f *fake) { f.closedPorts, f.outcome = []uint16{80}, failing })
		after(t, p, time.Second, false)
		f.set(func(f *fake) { f.closedPorts, f.outcome = nil, nil })
		after(t, p, 150*time.Millisecond, true)

		// With a listener, the threshold counts.
		f.set(func(f *fake) { f.outcome = failing })
		after(t, p, 25*time.Second, true)
		after(t, p, 10*time.Second, false)
	})
}

// TestProbeWithoutListener tests probes that pass although their port has no listener in the pod.
func TestProbeWithoutListener(t *testing.T) {
	remote := plain
	remote.TCP = &schema.TCPProbe{Host: netip.MustParseAddr("192.0.2.1"), Port: 80}

	for _, probe := range []schema.Probe{plain, remote} {
		synctest.Test(t, func(t *testing.T) {
			f := &fake{closedPorts: []uint16{80}}
			p := prober(t, f, addressedPod(probe))
			after(t, p, time.Second, true)

			f.set(func(f *fake) { f.outcome = failing })
			after(t, p, 25*time.Second, true)
			after(t, p, 10*time.Second, false)
		})
	}
}

func TestWrongAddress(t *testing.T) {
	if !hosttest.Root(t) {
		return
	}
	n := newNamespace(t)
	n.run("ip", "addr", "add", "192.0.2.9/24", "dev", "peer0")

	var pods []Pod
	want := map[schema.Name]string{}
	for i, test := range []struct{ network, at, where string }{
		{"tcp4", "127.0.0.1", "loopback (127.0.0.1)"},
		{"tcp4", "127.0.1.1", "loopback (127.0.1.1)"},
		{"tcp6", "[::1]", "loopback (::1)"},
		{"tcp6", "[::]", "IPv6"},
		{"tcp4", "192.0.2.9", "192.0.2.9"},
	} {
		port := uint16(8000 + i)
		n.listen(test.network, fmt.Sprintf("%s:%d", test.at, port), nil)
		advice := fmt.Sprintf("TCP port %d is open only on %s; make the server listen on 0.0.0.0:%[1]d", port, test.where)

		probe := plain
		probe.TCP = &schema.TCPProbe{Port: port}
		probed := addressedPod(probe)
		probed.Name.Name = fmt.Sprint("probed-", i)
		want[probed.Name] = fmt.Sprintf("tcpSocket :%d: %s", port, advice)

		bare := Pod{Name: schema.Name{Name: fmt.Sprint(i)}, Netns: "n", Addresses: probed.Addresses, TCPPorts: []uint16{port, 9}}
		want[bare.Name] = advice + "; nothing listens on TCP port 9"
		pods = append(pods, probed, bare)
	}

	p := New(Options{Enter: n.enter})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- p.Run(ctx) }()
	defer func() { cancel(); <-done }()
	p.Configure(pods)

	deadline := time.Now().Add(30 * time.Second)
	for name, reason := range want {
		for p.Results()[name].Reason == notProbedYet && time.Now().Before(deadline) {
			time.Sleep(10 * time.Millisecond)
		}
		if got := p.Results()[name].Reason; got != reason {
			t.Errorf("%s: %q, want %q", name, got, reason)
		}
	}
}

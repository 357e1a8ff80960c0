package daemon

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

// TestPublishedPortMovesFlows sends from one UDP socket while a published port leads to Docker's proxy, then to
// a container, and then to another.
func TestPublishedPortMovesFlows(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newPolicyHost(t, false)

	published := &net.UDPAddr{IP: net.IP{10, 244, 1, 1}, Port: publishedPort}
	wantAt := func(name string) {
		t.Helper()
		socket := h.stations[name].socket
		for end := time.Now().Add(trafficTimeout); time.Now().Before(end); {
			if _, err := h.stations["pod app"].socket.WriteToUDP([]byte("x"), published); err != nil {
				t.Fatal(err)
			}

			if err := socket.SetReadDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
				t.Fatal(err)
			}
			if _, err := socket.Read(make([]byte, 1)); err == nil {
				return
			}
		}
		t.Fatalf("the flow does not reach %s", name)
	}

	wantAt("proxy")
	h.apply(t, schema.PolicyEnforce, false)
	wantAt("db")

	db, other := &h.containers[1], &h.containers[2]
	db.Published, other.Published = nil, db.Published
	h.apply(t, schema.PolicyEnforce, false)
	wantAt("other")
}

// TestIntroduceContainer gives the host and db the MAC address of a former container for the address of app.
func TestIntroduceContainer(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newPolicyHost(t, false)
	h.apply(t, schema.PolicyEnforce, false)

	app := h.stations["app"]
	const former = " lladdr 02:00:00:00:00:99 nud reachable"
	runScript(t, "ip neighbour replace "+app.ipv4+" dev poplin-docker"+former+"; ip -n db neighbour replace "+app.ipv4+" dev eth0"+former)

	if err := containers.Introduce("poplin-docker", h.inputs.DockerPorts[0], true); err != nil {
		t.Fatal(err)
	}

	for command, want := range map[string]net.HardwareAddr{
		"ip neighbour show " + app.ipv4:       app.mac,
		"ip -n db neighbour show " + app.ipv4: app.mac,
		"ip -n app neighbour show 10.244.2.1": app.gateway,
	} {
		for end := time.Now().Add(6 * trafficTimeout); !strings.Contains(runScript(t, command), want.String()); {
			if time.Now().After(end) {
				t.Fatalf("%s does not show %s", command, want)
			}
		}
	}
}

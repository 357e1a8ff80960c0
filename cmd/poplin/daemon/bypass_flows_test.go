package daemon

import (
	"net"
	"testing"
	"time"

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

	wantAt := func(name string) {
		t.Helper()
		socket := h.stations[name].socket
		for end := time.Now().Add(trafficTimeout); time.Now().Before(end); {
			if _, err := h.stations["pod app"].socket.WriteToUDP([]byte("x"), &net.UDPAddr{IP: net.IP{10, 244, 1, 1}, Port: publishedPort}); err != nil {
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

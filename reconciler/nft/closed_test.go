package nft

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// addAnswered creates a conntrack entry from pod a to the service.
func (w *network) addAnswered(port, state, endpoint string) {
	w.t.Helper()
	w.node.run("conntrack -I -p tcp --state " + state + " -t 100 -s " + podsA[0] + " -d " + vips[0] + " --sport " + port + " --dport 1" +
		" --dst-nat " + endpoint + ":8080 -u SEEN_REPLY,ASSURED")
}

// TestClosedConnectionsOfDocker checks that Docker finds no closed connections when a container ends.
func TestClosedConnectionsOfDocker(t *testing.T) {
	hosttest.Need(t, "conntrack")
	w := newNetwork(t)
	w.target.SetDockerSubnets([]netip.Prefix{netip.MustParsePrefix(podsB[0] + "/32"), netip.MustParsePrefix(podsA[0] + "/32")})
	w.serve(map[uint16][2][]string{1: {{podsA[0], podsB[0], podsC[0]}}})

	w.addAnswered("4001", "TIME_WAIT", podsB[0])
	w.addAnswered("4002", "CLOSE", podsB[0])
	w.addAnswered("4003", "ESTABLISHED", podsB[0])
	w.addAnswered("4004", "CLOSE_WAIT", podsB[0])
	w.addAnswered("4005", "TIME_WAIT", podsA[0]) // stays an endpoint
	w.addAnswered("4006", "TIME_WAIT", podsC[0]) // no container of this host
	w.serve(map[uint16][2][]string{1: {{podsA[0]}}})

	eventually(t, "the closed connections are deleted", func() bool {
		return !w.hasConntrackEntry("4001") && !w.hasConntrackEntry("4002")
	})
	for _, port := range []string{"4003", "4004", "4005", "4006"} {
		if !w.hasConntrackEntry(port) {
			t.Errorf("the connection from port %s is deleted", port)
		}
	}
}

// TestReusedPort deletes a connection after its client has reused the port for another endpoint.
func TestReusedPort(t *testing.T) {
	hosttest.Need(t, "conntrack")
	w := newNetwork(t)
	w.serve(map[uint16][2][]string{1: {{podsB[0], podsC[0]}}})
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{NetNS: w.target.netns})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	read := func() (found connection) {
		for m, err := range request(conn, conntrackGet, netlink.Dump, unix.NFPROTO_IPV4) {
			if err != nil {
				t.Fatal(err)
			}
			if c, ok := parseConnection(bytes.Clone(m)); ok && c.translated {
				found = c
			}
		}
		return found
	}

	w.addAnswered("4001", "TIME_WAIT", podsB[0])
	old := read()
	w.node.run("conntrack -D -p tcp --sport 4001")
	w.addAnswered("4001", "ESTABLISHED", podsC[0])
	old.id = read().id // as when the kernel reuses the memory of the entry

	if err := deleteConnection(conn, old); err != nil || !w.hasConntrackEntry("4001") {
		t.Errorf("the new connection is deleted; %v", err)
	}
}

func TestDeleteConnectionsWithoutPorts(t *testing.T) {
	hosttest.Need(t, "conntrack")
	w := newNetwork(t)
	w.serve(nil)
	for _, pod := range []*netns{w.podB, w.podC} {
		pod.run("ping -c1 -W30 " + bridge[0])
	}

	if err := w.target.DeleteConnections(t.Context(), map[netip.Addr]bool{address(podsC[0]): true}); err != nil {
		t.Fatal(err)
	}
	if left := w.node.run("conntrack -L -p icmp"); strings.Contains(left, podsC[0]) || !strings.Contains(left, podsB[0]) {
		t.Error(left)
	}
}

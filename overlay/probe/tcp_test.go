package probe

import (
	"context"
	"net"
	"net/netip"
	"os/exec"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestRejectingFirewallIsNoAnswer(t *testing.T) {
	hosttest.Need(t, "nft")
	if !hosttest.FreshNetwork(t) {
		return
	}

	const setUp = "ip link set lo up; nft 'table inet host { chain input { type filter hook input priority 0; tcp dport 82 reject; }; }'"
	if out, err := exec.Command("sh", "-ec", setUp).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	server, err := net.Listen("tcp", ":80")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	for _, a := range []string{"127.0.0.1", "::1"} {
		for port, want := range map[uint16]bool{80: true, 81: true, 82: false} {
			if got := answersSYN(ctx, netip.AddrPortFrom(netip.MustParseAddr(a), port)); got != want {
				t.Errorf("%s, port %d: got %t", a, port, got)
			}
		}
	}
}

package gossip

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// TestReceiveBuffer checks that the buffer has its size whatever net.core.rmem_max is.
func TestReceiveBuffer(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 1); err != nil {
		hosttest.Skip(t, fmt.Errorf("SO_RCVBUFFORCE needs root: %w", err))
	}

	startNode(t, "a", netip.MustParseAddrPort("127.0.0.1:8286"), netip.AddrPort{})
	out, err := exec.Command("ss", "-Hlnum").CombinedOutput()
	if err == nil && !strings.Contains(string(out), "skmem") {
		hosttest.Skip(t, fmt.Errorf("the kernel has no udp_diag: %s", out))
	}
	if !strings.Contains(string(out), "rb4194304,") { // the kernel doubles the size
		t.Errorf("%v: %s", err, out)
	}
}

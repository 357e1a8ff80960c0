package daemon

import (
	"os"
	"runtime"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/udp"
	"github.com/poplin-net/poplin/reconciler/compile"
)

// addProcessors lets the Go runtime use more threads than the host has processors. The operator's setting takes precedence.
var addProcessors = sync.OnceFunc(func() {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(runtime.NumCPU() + udp.Threads + 1)
	}
})

// prepareForTunnels implements contract.Component.Prepare. A daemon that forwards packets needs the additional threads, or its
// rounds would wait for the packets. Other daemons are better off without, because each collection of garbage uses them all.
func prepareForTunnels(_ round.Inputs, result round.Result) {
	embedsWireGuard := !result.Host.KernelWireGuard && result.State.Group("tunnel "+compile.WireGuardDevice) != nil
	if embedsWireGuard || result.State.Group("tunnel") != nil {
		addProcessors()
	}
}

package daemon

import (
	"os"
	"runtime"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/overlay/udp"
	"github.com/poplin-net/poplin/reconciler/compile"
)

// addProcessors lets the Go runtime use more threads than the host has processors. The operator's setting takes precedence.
var addProcessors = sync.OnceFunc(func() {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(runtime.NumCPU() + udp.Threads + 1)
	}
})

// prepareForTunnels implements rounds.Component.Prepare. A daemon that forwards packets needs the additional threads, or its
// rounds would wait for the packets. Other daemons are better off without, because each collection of garbage uses them all.
func prepareForTunnels(_ planner.Inputs, result planner.Result) {
	embedsWireGuard := !result.Host.KernelWireGuard && result.State.Group("tunnel "+compile.WireGuardDevice) != nil
	if embedsWireGuard || result.State.Group("tunnel") != nil {
		addProcessors()
	}
}

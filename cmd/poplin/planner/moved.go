package planner

import (
	"net/netip"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// The names in this file are released, and other packages implement them.

// DockerPort is the connection of a container to Docker's bridge.
type DockerPort = compile.DockerPort

// ComputeRound is Compute. It ignores its last argument, because compiler has the cache of policies.
func ComputeRound(in Inputs, compiler *compile.Compiler, _ *policy.Compiler) Result {
	return Compute(in, compiler)
}

// Isolates is [compile.Isolates].
func Isolates(c *schema.Config) bool { return compile.Isolates(c) }

// ObservedDockerPorts is [compile.ObservedDockerPorts].
func ObservedDockerPorts(observed reconciler.State) []DockerPort {
	return compile.ObservedDockerPorts(observed)
}

// Nameservers is [compile.Nameservers] for the node of a result.
func (r Result) Nameservers(c *schema.Cluster) []netip.Addr {
	return compile.Nameservers(c, r.View.Self, r.Subnets)
}

// FindNode returns the Node document with a name, or nil.
func FindNode(c *schema.Config, name string) *schema.Node { return c.Node(name) }

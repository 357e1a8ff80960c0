package ruleset

import (
	"github.com/google/nftables/expr"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// guardMeshRules keep pods and other hosts away from the addresses of a mesh. Packets between two such addresses
// pass if they come from a tunnel, where WireGuard has checked the source. All others with one of them are dropped.
func guardMeshRules(c object.Chain) []Rule {
	from, to := inMesh(Source(schema.IPv4)), inMesh(Destination(schema.IPv4))

	var rules []Rule
	for _, link := range []string{c.Link, object.RelayDevice, "lo"} {
		rules = append(rules, Join(Compare(expr.CmpOpEq, Link(), LinkBytes(link)), from, to, accept()))
	}
	return append(rules, Join(from, drop()), Join(to, drop()))
}

func inMesh(address Value) Rule {
	mesh := schema.MeshRange()
	mask := []byte{^byte(0) << (8 - mesh.Bits()), 0, 0, 0}

	return Join(Load(address), Rule{
		&expr.Bitwise{SourceRegister: register(0), DestRegister: register(0), Len: 4, Mask: mask, Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register(0), Data: mesh.Addr().AsSlice()},
	})
}

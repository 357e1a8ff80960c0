package ruleset

import (
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
)

// guardClientsRules let WireGuard clients open connections only to pods and to the DNS server. They see the
// destination after translation, so a Service does not lead a client to a host or to another network either.
//
// Clients share their device with other nodes. WireGuard accepts a source in this node's subnets only from a client.
// In the subnets of peers, the set hairpin has the addresses of their hosts; see object.SetHairpin.
func guardClientsRules(c object.Chain) []Rule {
	f, to := c.Family, Destination(c.Family)

	rules := []Rule{
		Join(Compare(expr.CmpOpNeq, Link(), LinkBytes(c.Link)), accept()),
		Join(notIn(object.SetLocalSubnets, Source(f)), accept()),
		Join(in(object.SetPeerSubnets, to), notIn(object.SetHairpin, to, to), accept()),
		Join(in(object.SetLocalSubnets, to), addressType(expr.CmpOpEq, toDestination, unix.RTN_UNICAST), accept()),
		Join(inDirection(expr.CtDirReply), accept()),
		Join(echoRequest(f), in(object.SetClusterAddresses, originalDestination(f)), accept()),
	}

	if c.Address.IsValid() {
		toServer, toPort := Compare(expr.CmpOpEq, to, c.Address.AsSlice()), Compare(expr.CmpOpEq, port(), []byte{0, 53})
		rules = append(rules,
			Join(toServer, ProtocolIs(unix.IPPROTO_UDP), toPort, accept()),
			Join(toServer, ProtocolIs(unix.IPPROTO_TCP), toPort, accept()),
			Join(toServer, echoRequest(f), accept()))
	}
	return append(rules, goTo(object.ChainRefuse))
}

package ruleset

import (
	"github.com/google/nftables/expr"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// guardBridgeRules select the connections that this host routes from an uplink that is a bridge. With br_netfilter, the
// hook also sees the packets between the bridge's ports, such as those of guests. They leave through the same link.
func guardBridgeRules(c object.Chain) []Rule {
	return []Rule{
		Join(Compare(expr.CmpOpNeq, Link(), LinkBytes(c.Link)), accept()),
		Join(Compare(expr.CmpOpEq, outgoingLink(), LinkBytes(c.Link)), accept()),
		Join(connection(expr.CtKeySTATE, expr.CmpOpNeq, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED), accept()),
		Join(Translated(), accept()),
		goTo(string(object.MethodBridgeRouted)),
	}
}

// bridgeRoutedRules drop connections of outside hosts to the networks of container engines, and count their others.
func bridgeRoutedRules(f schema.Family) []Rule {
	return append(trusted(f),
		Join(in(object.SetEngineBridges, outgoingLink()), drop()),
		in(object.SetRoutedBridges, Link()))
}

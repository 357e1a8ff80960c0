package parser

import (
	"net/netip"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

var nodeKind = documentKind{apiVersion: "poplin/v1alpha1", name: "Node", converter: nodeConverter{}}

type nodeConverter struct{}

func (nodeConverter) convert(c *conversion, doc *document) {
	doc.node = c.node(c.root.Get("spec"))
}

// node converts a Node. The port of Advertise is 0 if the document has none;
// complete sets the Cluster's gossip port.
func (c *conversion) node(spec *syntax.Node) *schema.Node {
	out := &schema.Node{
		Meta:      c.meta,
		Addresses: addresses(spec.Texts("addresses")),
		MTU:       spec.Int("mtu", 0),
		Drain:     spec.Bool("drain", false),
		External:  spec.Bool("external", false),
		PublicKey: spec.String("publicKey"),
		Relay:     spec.Bool("relay", false),
		Firewall:  c.firewall(spec),
	}
	if mac := spec.String("vtepMAC"); mac != "" {
		out.VTEPMAC = formats.ParseMAC(mac)
		if !out.External {
			c.Refuse("/spec/vtepMAC", "vtepMAC requires external: true; other nodes announce their own")
		}
	}
	at := syntax.Pointer("/spec/addresses")
	c.onePerFamily(at, out.Addresses)
	for i, a := range out.Addresses {
		c.unicast(at.Item(i), a)
	}
	if len(out.Addresses) > 0 {
		out.Advertise = netip.AddrPortFrom(out.Addresses[0], 0)
	}

	text := spec.String("advertise")
	if at, isAddress := formats.ParseIPPort(text); isAddress {
		out.Advertise = at
		out.AdvertisePort = at.Port()
		c.unicast("/spec/advertise", at.Addr())
	} else {
		out.AdvertiseName, out.AdvertisePort = formats.SplitNamePort(text)
	}
	return out
}

package linux

import (
	"strings"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// createHostPair creates a veth pair with both ends on the host, NAME and NAME-peer, given
// either name. Each end is an object without a Peer. Both start in newLinkGroup, which the
// library can set for only one end.
func (c *conn) createHostPair(end string) error {
	name := strings.TrimSuffix(end, "-peer")
	peerName := name + "-peer"
	group := nl.NewRtAttr(unix.IFLA_GROUP, nl.Uint32Attr(newLinkGroup))

	info := nl.NewRtAttr(unix.IFLA_LINKINFO, nil)
	info.AddRtAttr(nl.IFLA_INFO_KIND, nl.NonZeroTerminated("veth"))
	peer := info.AddRtAttr(nl.IFLA_INFO_DATA, nil).AddRtAttr(nl.VETH_INFO_PEER, nil)
	nl.NewIfInfomsgChild(peer, unix.AF_UNSPEC)
	peer.AddRtAttr(unix.IFLA_IFNAME, nl.ZeroTerminated(peerName))
	peer.AddChild(group)

	_, err := c.request(unix.RTM_NEWLINK, unix.NLM_F_CREATE|unix.NLM_F_EXCL|unix.NLM_F_ACK,
		nl.NewIfInfomsg(unix.AF_UNSPEC), nl.NewRtAttr(unix.IFLA_IFNAME, nl.ZeroTerminated(name)), group, info)
	if err != nil {
		return err
	}

	// With link-local addresses, multicast programs of the host would discover themselves.
	for _, link := range []string{name, peerName} {
		_ = writeSysctl("net/ipv6/conf/"+link+"/addr_gen_mode", "1") // missing without IPv6
	}

	return nil
}

package hostfacts

import (
	"encoding/json"
	"net"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestRead(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	link := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0", Flags: net.FlagUp}, PeerName: "other"}
	must(netlink.LinkAdd(link))
	address, _ := netlink.ParseAddr("192.0.2.1/24")
	must(netlink.AddrAdd(link, address))
	must(netlink.RouteAdd(&netlink.Route{Table: 51820, Gw: net.IPv4(192, 0, 2, 254)}))

	must(netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}))
	must(netlink.RouteAdd(&netlink.Route{LinkIndex: 1, Dst: &net.IPNet{IP: net.IPv4(10, 96, 0, 0), Mask: net.CIDRMask(16, 32)}}))

	for priority, invert := range map[int]bool{100: true, 101: false} {
		rule := netlink.NewRule()
		rule.Priority, rule.Invert, rule.Mark, rule.Table = priority, invert, 1, 51820
		must(netlink.RuleAdd(rule))
	}

	ssh, err := net.Listen("tcp", "192.0.2.1:22")
	must(err)
	defer ssh.Close()

	dns, err := net.ListenPacket("udp", "192.0.2.1:53")
	must(err)
	defer dns.Close()

	facts, err := Read()
	must(err)
	text, _ := json.Marshal(facts)
	for _, want := range []string{
		`"links":[{"name":"eth0","addresses":["192.0.2.1/24"],"noCarrier":true}]`,
		`{"table":51820,"destination":"0.0.0.0/0","gateway":"192.0.2.254","link":"eth0"}`,
		`{"table":254,"destination":"10.96.0.0/16"}`, // it reaches no other host
		`{"priority":100,"from":"0.0.0.0/0","to":"0.0.0.0/0","table":51820},{"priority":32766,`,
		`"listeners":[{"protocol":6,"address":"192.0.2.1:22","ssh":true},{"protocol":17,"address":"192.0.2.1:53"}]`,
		`{"First":32768,"Last":60999}`,
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%s is missing in %s", want, text)
		}
	}
	if len(facts.NeighbourTables) == 0 || facts.NeighbourTables[0].Max == 0 {
		t.Errorf("no limit of the neighbour table in %s", text)
	}
}

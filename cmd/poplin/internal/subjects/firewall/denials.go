package firewall

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/table"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxAddedRows limits the rows that exist only because of a denied client. A scan of a container would add thousands.
const maxAddedRows = 100

// kernelProtocols are those that the kernel takes without a socket: IPIP, SIT, GRE, ESP, AH and L2TP.
var kernelProtocols = []schema.Protocol{4, 41, 47, 50, 51, 115}

// addDenials adds the recorded clients that the rules still deny to the answer of a node, and returns them.
func (a *answer) addDenials(l locator) ([]hostfit.RoutedClient, error) {
	record, err := table.ReadRecord()
	now := time.Now()

	if err == nil {
		a.Ports.RecordedSince = now.Add(-record.Age).Truncate(time.Second)
	}
	if record.IsFull {
		a.Incomplete = append(a.Incomplete, "the list of denied clients is full, so new ones are not recorded")
	}

	slices.SortFunc(record.Denials, func(a, b table.Denial) int { return cmp.Or(cmp.Compare(a.Age, b.Age), a.Client.Compare(b.Client)) })
	rows := newRowIndex(a.Ports.Ports)

	var clients []hostfit.RoutedClient
	for _, d := range record.Denials {
		c := hostfit.RoutedClient{Bridge: l.bridgeTo(d.To)}
		c.Client = hostfit.Client{Address: d.Client, Link: d.Link, Protocol: d.Port.Protocol, Port: d.Port.First, To: d.To}
		if l.rules.Check(access.RoutedPacketOf(c)).Passes {
			continue
		}

		clients = append(clients, c)
		for _, row := range rows.of(c, l.rules) {
			rows.list(row, view.Denial{Address: d.Client, Link: c.Link, Packets: d.Packets, Last: now.Add(-d.Age).Truncate(time.Second)})
		}
	}

	if rows.added > maxAddedRows {
		a.Incomplete = append(a.Incomplete, "only the latest ports without a listener on the host are listed")
	}

	slices.SortStableFunc(rows.ports, func(a, b view.Port) int { return comparePorts(portsOf(a), portsOf(b)) })
	a.Ports.Ports = rows.ports
	return clients, err
}

// rowIndex finds the rows of a report by their port.
type rowIndex struct {
	ports  []view.Port
	byPort map[schema.Ports][]int
	// added counts the rows that were wanted for denied clients.
	added int
	// listed has the clients of each row. A client may have dialled several addresses of a row.
	listed map[listing]bool
}

type listing struct {
	row    int
	client string
}

func newRowIndex(ports []view.Port) *rowIndex {
	x := &rowIndex{ports: ports, byPort: map[schema.Ports][]int{}, listed: map[listing]bool{}}
	for i, p := range ports {
		x.byPort[portsOf(p)] = append(x.byPort[portsOf(p)], i)
	}
	return x
}

// of returns the rows of the port that a client has dialled. It adds one if something without a listener on the host takes the packets.
func (x *rowIndex) of(c hostfit.RoutedClient, r access.Ruleset) []int {
	port := access.Port(c.Protocol, c.Port)
	if found := lists.Filter(x.byPort[port], func(i int) bool { return isRowOf(x.ports[i], c) }); len(found) > 0 {
		return found
	}

	p := view.Port{Port: c.Port, Protocol: c.Protocol.Name(), Bridge: c.Bridge}
	switch {
	case c.Bridge != "":
		p.Program = destinationName(c.Bridge)
		p.Addresses = []netip.Addr{c.To}
	case slices.Contains(kernelProtocols, c.Protocol):
		p.Program = "the kernel"
	case c.Protocol.HasPorts() && !r.Enforces() && !c.To.IsLoopback():
		p.Program = "no listener" // the host forwards the port, or the program has closed it
	default:
		return nil
	}

	if x.added++; x.added > maxAddedRows {
		return nil
	}

	p.Access, p.Rules = judge(r, p)
	x.byPort[port] = append(x.byPort[port], len(x.ports))
	x.ports = append(x.ports, p)
	return []int{len(x.ports) - 1}
}

func (x *rowIndex) list(row int, d view.Denial) {
	if key := (listing{row, d.Client()}); !x.listed[key] {
		x.listed[key] = true
		x.ports[row].Denied = append(x.ports[row].Denied, d)
	}
}

// isRowOf reports whether a row has the port and the address that a client has dialled.
func isRowOf(p view.Port, c hostfit.RoutedClient) bool {
	return p.Access != view.Local && p.Bridge == c.Bridge && portsOf(p) == access.Port(c.Protocol, c.Port) && isOn(p, c.To)
}

// destinationName says what a routed packet is for.
func destinationName(bridge string) string {
	if bridge == access.ClusterBridge {
		return "in the cluster"
	}
	return "container on " + bridge
}

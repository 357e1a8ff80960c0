package ruleset

import (
	"cmp"
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Field is one part of a set's key or value. Each corresponds to a field of
// object.Element.
type Field uint8

// The fields.
const (
	FieldAddress       Field = iota + 1 // Element.Address
	FieldSameAddress                    // Element.Address, repeated
	FieldPrefix                         // Element.Prefix, as an interval
	FieldProtocol                       // Element.Protocol
	FieldPort                           // Element.Port
	FieldSlot                           // Element.Slot, as a mark in host byte order
	FieldTargetAddress                  // Element.Target's address
	FieldTargetPort                     // Element.Target's port
	FieldChain                          // Element.Chain, as a goto verdict
	fieldClient                         // a client's address, in dynamic sets
	FieldLink                           // Element.Link
	FieldNumber                         // Element.Slot, in network byte order
	FieldNumbered                       // the number of Element.Chain, in network byte order
	FieldMAC                            // Element.MAC
	FieldIPv4                           // Element.Address, in the family bridge
	FieldIPv6                           // Element.Address, in the family bridge
	fieldValue                          // Element.Number, in network byte order
	fieldProtocols                      // Element.Protocol, as an interval; 0 stands for all
	fieldPorts                          // Element.Port to Element.LastPort
)

// Layout describes the key, the value and the flags of a set.
type Layout struct {
	Name  object.SetName
	Key   []Field
	Value []Field // empty: a plain set
	// Dynamic sets are filled while connections are made. Their elements time out.
	Dynamic bool
	// Counts adds a packet counter to each element.
	Counts bool
	// Size limits the elements of a dynamic set; 0: AffinitySize.
	Size uint32
}

// AffinitySize is the maximum number of affinity entries. When the set is full,
// new clients get no affinity. An entry takes about 100 bytes; unused capacity
// takes none.
const AffinitySize = 1 << 18

// Families returns the families of all tables.
func Families() []schema.Family { return append(schema.Families(), schema.Bridge) }

// AllLayouts returns the layouts of all sets of a family's skeleton, in creation order.
func AllLayouts(f schema.Family) []Layout {
	if f == schema.Bridge {
		return bridgeLayouts()
	}
	var (
		frontend = []Field{FieldAddress, FieldProtocol, FieldPort}
		port     = []Field{FieldProtocol, FieldPort}
		target   = []Field{FieldTargetAddress, FieldTargetPort}
		prefix   = []Field{FieldPrefix}
		link     = []Field{FieldLink}
	)
	layouts := []Layout{
		{Name: object.SetServices, Key: frontend, Value: []Field{FieldNumbered}},
		{Name: object.SetPicks, Key: []Field{FieldNumber}, Value: []Field{FieldChain}},
		{Name: object.SetSpecialServices, Key: frontend, Value: []Field{FieldChain}},
		{Name: object.SetEndpoints, Key: append(frontend[:3:3], FieldSlot), Value: target},
		{Name: object.SetStandby, Key: append(frontend[:3:3], FieldSlot), Value: target},
		{Name: object.SetOutsideServices, Key: frontend, Value: []Field{FieldChain}},
		{Name: object.SetInsideServices, Key: frontend, Value: []Field{FieldChain}},
		{Name: object.SetSourceRanges, Key: append(frontend[:3:3], FieldPrefix)},
		{Name: object.SetSticky, Key: append(frontend[:3:3], FieldSlot), Value: []Field{FieldChain}},
		{Name: object.SetAffinityPorts, Key: frontend, Value: []Field{fieldValue}},
		{Name: object.SetAffinity, Key: []Field{fieldValue, fieldClient, FieldSlot}, Dynamic: true},
		{Name: object.SetLimitedClients, Key: []Field{FieldAddress}, Dynamic: true},
		{Name: object.SetNodePortAddresses, Key: prefix},
		{Name: object.SetClusterAddresses, Key: []Field{FieldAddress}},
		{Name: object.SetLoadBalancerAddresses, Key: []Field{FieldAddress}},
		{Name: object.SetServiceRanges, Key: prefix},
		{Name: object.SetHairpin, Key: []Field{FieldAddress, FieldSameAddress}},
		{Name: object.SetHairpinEndpoints, Key: []Field{FieldAddress, FieldSameAddress}},
		{Name: object.SetPodRanges, Key: prefix},
		{Name: object.SetLocalSubnets, Key: prefix},
		{Name: object.SetMasqueradeSubnets, Key: prefix},
		{Name: object.SetMasqueradeExclude, Key: prefix},
		{Name: object.SetMasqueradeServices, Key: frontend, Value: []Field{FieldChain}},
		{Name: object.SetPodSource, Key: []Field{FieldAddress}, Value: []Field{FieldTargetAddress}},
		{Name: object.SetTraffic, Key: frontend, Counts: true},
		{Name: object.SetConnections, Key: frontend, Counts: true},
		{Name: object.SetGuardedPorts, Key: port, Value: []Field{FieldChain}},
		{Name: object.SetPeers, Key: []Field{FieldAddress}},
		{Name: object.SetUnknownPeers, Key: port, Counts: true},
		{Name: object.SetGuardedLinks, Key: link, Value: []Field{FieldChain}},
		{Name: object.SetPeerSubnets, Key: prefix},
		{Name: object.SetForeignSources, Key: link, Counts: true},
		{Name: object.SetNodeOnlyPorts, Key: port},
		{Name: object.SetOutsideLinks, Key: link},
		{Name: object.SetPeerLinks, Key: link},
		{Name: object.SetClientRanges, Key: prefix},
		{Name: object.SetClosedLinks, Key: link},
		{Name: object.SetMetadataAddresses, Key: prefix},
		{Name: object.SetResolvers, Key: append(link, frontend...), Value: target},
	}
	return append(append(layouts, publishedLayouts()...), policyLayouts()...)
}

// Layouts returns the layouts of a family by name.
func Layouts(f schema.Family) map[object.SetName]Layout {
	m := make(map[object.SetName]Layout)
	for _, l := range AllLayouts(f) {
		m[l.Name] = l
	}
	return m
}

// ChainLayouts returns the layouts of the sets that are created and deleted with a chain.
func ChainLayouts(c object.Chain) []Layout {
	switch {
	case c.Method == object.MethodSources && !c.NodePort:
		return []Layout{{Name: c.SourcesSet(), Key: []Field{FieldPrefix}}}
	case c.Method == object.MethodBridgeRouted:
		link := []Field{FieldLink}
		return []Layout{{Name: object.SetEngineBridges, Key: link}, {Name: object.SetRoutedBridges, Key: link, Counts: true}}
	}
	return nil
}

// ChainLayout returns the layout of a set that belongs to a chain.
func ChainLayout(f schema.Family, set object.SetName) (_ Layout, ok bool) {
	c, _ := set.Chain(f)
	for _, l := range ChainLayouts(c) {
		if l.Name == set {
			return l, true
		}
	}
	return Layout{}, false
}

// Interval reports whether the set's key is a single range.
func (l Layout) Interval() bool { return l.Key[0] == FieldPrefix }

// EndsWithRange reports whether the set's key is a concatenation that ends with
// a range. Such a range is one element with two keys, not two elements.
func (l Layout) EndsWithRange() bool {
	last := l.Key[len(l.Key)-1]
	return !l.Interval() && (last == FieldPrefix || last == fieldPorts)
}

// IsRange reports whether e belongs to a set whose key is a single range.
func IsRange(e object.Element) bool { return e.Prefix.IsValid() && e.Protocol == 0 && e.Slot == 0 }

// Verdict reports whether the set is a verdict map.
func (l Layout) Verdict() bool { return len(l.Value) == 1 && l.Value[0] == FieldChain }

// Set returns the set's definition for the kernel and nft.
func (l Layout) Set(table *nftables.Table, f schema.Family) (*nftables.Set, error) {
	key, err := datatype(f, l.Key)
	if err != nil {
		return nil, fmt.Errorf("set %s: %w", l.Name, err)
	}
	s := &nftables.Set{
		Table: table, Name: string(l.Name), KeyType: key,
		Interval: l.Interval() || l.EndsWithRange(), Concatenation: len(l.Key) > 1, IsMap: len(l.Value) > 0,
		Counter: l.Counts,
	}
	if l.Key[0] == FieldLink {
		s.KeyByteOrder = binaryutil.NativeEndian // otherwise nft does not list names
	}
	if l.Dynamic {
		s.Dynamic, s.HasTimeout, s.Size = true, true, cmp.Or(l.Size, AffinitySize)
	}
	if s.IsMap {
		if s.DataType, err = datatype(f, l.Value); err != nil {
			return nil, fmt.Errorf("map %s: %w", l.Name, err)
		}
	}
	return s, nil
}

func datatype(f schema.Family, fields []Field) (nftables.SetDatatype, error) {
	types := make([]nftables.SetDatatype, len(fields))
	for i, part := range fields {
		types[i] = part.datatype(f)
	}
	if len(types) == 1 {
		return types[0], nil
	}
	return nftables.ConcatSetType(types...)
}

func (p Field) datatype(f schema.Family) nftables.SetDatatype {
	switch p {
	case FieldProtocol, fieldProtocols:
		return nftables.TypeInetProto
	case FieldPort, FieldTargetPort, fieldPorts:
		return nftables.TypeInetService
	case FieldSlot:
		return nftables.TypeMark
	case FieldNumber, FieldNumbered, fieldValue:
		return nftables.TypeClassID // the type of meta priority, which is in host byte order
	case FieldChain:
		return nftables.TypeVerdict
	case FieldLink:
		return nftables.TypeIFName
	case FieldMAC:
		return nftables.TypeEtherAddr
	}
	if f == schema.IPv4 || p == FieldIPv4 {
		return nftables.TypeIPAddr
	}
	return nftables.TypeIP6Addr
}

// width returns the number of bytes that the field takes in registers: a
// multiple of four, or 0 for a verdict.
func (p Field) width(f schema.Family) int {
	switch p {
	case FieldAddress, FieldSameAddress, FieldPrefix, FieldTargetAddress, fieldClient:
		return addressLength(f)
	case FieldChain:
		return 0
	case FieldLink:
		return unix.IFNAMSIZ
	case FieldIPv6:
		return 16
	case FieldMAC:
		return 8
	}
	return 4
}

// addressLength returns the length of a family's addresses in bytes.
func addressLength(f schema.Family) int {
	if f == schema.IPv4 {
		return 4
	}
	return 16
}

// KernelFamily returns the nftables family for f.
func KernelFamily(f schema.Family) nftables.TableFamily {
	switch f {
	case schema.IPv4:
		return nftables.TableFamilyIPv4
	case schema.IPv6:
		return nftables.TableFamilyIPv6
	}
	return nftables.TableFamilyBridge
}

// KernelTable returns Poplin's table of a family.
func KernelTable(f schema.Family) *nftables.Table {
	return &nftables.Table{Name: object.TableName, Family: KernelFamily(f)}
}

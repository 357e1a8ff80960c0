//gate:norace The package has no goroutines.

package ruleset

import (
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

func drawFamily(t *rapid.T) schema.Family {
	return rapid.SampledFrom(schema.Families()).Draw(t, "family")
}

func drawAddress(t *rapid.T, f schema.Family) netip.Addr {
	n := addressLength(f)
	for {
		a, _ := netip.AddrFromSlice(rapid.SliceOfN(rapid.Byte(), n, n).Draw(t, "address"))
		if !a.Is4In6() {
			return a
		}
	}
}

func drawPrefix(t *rapid.T, f schema.Family) netip.Prefix {
	a := drawAddress(t, f)
	if rapid.Bool().Draw(t, "high") { // the highest address is an edge case
		b := a.AsSlice()
		for i := range b {
			b[i] = 255
		}
		a, _ = netip.AddrFromSlice(b)
	}
	return netip.PrefixFrom(a, rapid.IntRange(0, 8*addressLength(f)).Draw(t, "bits")).Masked()
}

// drawElement draws an element that the layout can hold.
func drawElement(t *rapid.T, f schema.Family, l Layout) object.Element {
	e := object.Element{Family: f, Set: l.Name}
	for _, p := range append(slices.Clone(l.Key), l.Value...) {
		switch p {
		case FieldAddress:
			e.Address = drawAddress(t, f)
		case FieldIPv4:
			e.Address = drawAddress(t, schema.IPv4)
		case FieldIPv6:
			e.Address = drawAddress(t, schema.IPv6)
		case FieldMAC:
			e.MAC = object.MAC(rapid.SliceOfN(rapid.Byte(), 6, 6).Draw(t, "mac"))
		case FieldPrefix:
			e.Prefix = drawPrefix(t, f)
		case FieldProtocol:
			e.Protocol = rapid.SampledFrom([]schema.Protocol{schema.TCP, schema.UDP, schema.SCTP}).Draw(t, "protocol")
		case fieldProtocols:
			e.Protocol = rapid.SampledFrom([]schema.Protocol{0, schema.TCP, schema.UDP, schema.SCTP}).Draw(t, "protocols")
		case fieldPorts:
			e.Port = rapid.Uint16().Draw(t, "port")
			e.LastPort = rapid.Uint16Min(e.Port).Draw(t, "last port")
		case fieldValue:
			e.Number = rapid.Uint32().Draw(t, "number")
		case FieldPort:
			e.Port = rapid.Uint16().Draw(t, "port")
		case FieldLink:
			e.Link = rapid.StringMatching(`[a-z0-9.-]{1,15}`).Draw(t, "link")
		case FieldSlot, FieldNumber:
			e.Slot = rapid.Uint32().Draw(t, "slot")
		case FieldTargetAddress:
			e.Target = netip.AddrPortFrom(drawAddress(t, f), 0)
		case FieldTargetPort:
			e.Target = netip.AddrPortFrom(e.Target.Addr(), rapid.Uint16().Draw(t, "port"))
		case FieldNumbered:
			e.Chain = rapid.SampledFrom([]string{"pick-1", "pick-1021", object.ChainRefuse}).Draw(t, "chain")
		case FieldChain:
			e.Chain = rapid.SampledFrom([]string{"pick-1", "pick-1021", "node-port-pick-7", object.ChainRefuse}).Draw(t, "chain")
		}
	}
	return e
}

func TestCodecRoundTrip(t *testing.T) {
	for _, l := range append(AllLayouts(schema.IPv4), bridgeLayouts()...) {
		if l.Dynamic {
			continue // see TestSessionAffinity
		}
		t.Run(string(l.Name), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				f := drawFamily(t)
				if slices.ContainsFunc(bridgeLayouts(), func(b Layout) bool { return b.Name == l.Name }) {
					f = schema.Bridge
				}
				e := drawElement(t, f, l)
				if err := l.check(e); err != nil {
					t.Fatalf("%s: %v", e, err)
				}
				if l.Interval() {
					return // see TestPrefixRoundTrip
				}
				key, value := encode(l.Key, e), encode(l.Value, e)
				set, err := l.Set(KernelTable(f), f)
				if err != nil {
					t.Fatal(err)
				}
				if len(key) != int(set.KeyType.Bytes) || len(value) != int(set.DataType.Bytes) {
					t.Fatalf("%s: %d and %d bytes do not fit the set", e, len(key), len(value))
				}
				got := object.Element{Family: f, Set: l.Name, Chain: e.Chain}
				if err := decode(l.Key, key, &got); err != nil {
					t.Fatal(err)
				}
				if err := decode(l.Value, value, &got); err != nil {
					t.Fatal(err)
				}
				if l.EndsWithRange() {
					if err := decodeEnd(encodeEnd(l.Key, e), &got); err != nil {
						t.Fatal(err)
					}
				}
				if got != e {
					t.Fatalf("%s became %s", e, got)
				}
			})
		})
	}
}

func TestCheckRejectsLossyElements(t *testing.T) {
	v4, v6 := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")
	service := object.Element{Family: schema.IPv4, Set: object.SetServices, Address: v4, Protocol: schema.TCP, Port: 80, Chain: "pick-1"}
	change := func(f func(*object.Element)) object.Element {
		e := service
		f(&e)
		return e
	}
	for name, e := range map[string]object.Element{
		"no family":      change(func(e *object.Element) { e.Family = 0 }),
		"unknown set":    change(func(e *object.Element) { e.Set = "servces" }),
		"other family":   change(func(e *object.Element) { e.Address = v6 }),
		"mapped address": change(func(e *object.Element) { e.Address = netip.AddrFrom16(v4.As16()) }),
		"no address":     change(func(e *object.Element) { e.Address = netip.Addr{} }),
		"no protocol":    change(func(e *object.Element) { e.Protocol = 0 }),
		"extra field":    change(func(e *object.Element) { e.Slot = 1 }),
		"no chain":       change(func(e *object.Element) { e.Chain = "" }),
		"unknown chain":  change(func(e *object.Element) { e.Chain = "postrouting" }),
		"other spelling": change(func(e *object.Element) { e.Chain = "pick-01" }),
		"no number":      change(func(e *object.Element) { e.Chain = object.ChainDiscard }),
		"zone":           {Family: schema.IPv6, Set: object.SetHairpin, Address: v6.WithZone("eth0")},
		"host bits set":  {Family: schema.IPv4, Set: object.SetPodRanges, Prefix: netip.MustParsePrefix("10.0.0.1/8")},
	} {
		if err := Check(reconciler.Plan{{Verb: reconciler.Add, After: e}}); err == nil {
			t.Errorf("%s: %s was accepted", name, e)
		}
	}
	if err := Check(reconciler.Plan{{Verb: reconciler.Add, After: service}}); err != nil {
		t.Error(err)
	}
}

func TestPrefixRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := drawFamily(t)
		var want []netip.Prefix
		var raw []Bound
		for range rapid.IntRange(0, 8).Draw(t, "n") {
			p := drawPrefix(t, f)
			if slices.ContainsFunc(want, p.Overlaps) {
				continue
			}
			want = append(want, p)
			for _, b := range Bounds(p) {
				raw = append(raw, Bound{b.Key, b.IntervalEnd})
			}
		}
		slices.SortFunc(want, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
		got, err := Prefixes(rapid.Permutation(raw).Draw(t, "order"))
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("%v became %v, %v", want, got, err)
		}
	})
}

func TestRangesWithoutPrefix(t *testing.T) {
	at := func(s string) []byte { return netip.MustParseAddr(s).AsSlice() }
	for name, raw := range map[string][]Bound{
		"not aligned": {{at("10.0.0.1"), false}, {at("10.0.0.3"), true}},
		"odd length":  {{at("10.0.0.0"), false}, {at("10.0.0.3"), true}},
		"no end":      {{at("10.0.0.0"), false}, {at("10.0.1.0"), false}, {at("10.0.2.0"), true}},
	} {
		if got, err := Prefixes(raw); err == nil {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestPickChainNames(t *testing.T) {
	for _, c := range []object.Chain{{Family: schema.IPv4, Slots: 1}, {Family: schema.IPv6, Slots: 1021, NodePort: true}} {
		if got, ok := ParseChain(c.Family, c.Name()); !ok || got != c {
			t.Errorf("%s is read as %v, %v", c.Name(), got, ok)
		}
	}
	for _, name := range []string{"pick-", "pick-0", "pick-+1", "pick--1", "pick-01", "node-port-", "refuse", "pick-1x"} {
		if _, ok := ParseChain(schema.IPv4, name); ok {
			t.Errorf("%s is accepted as a pick chain", name)
		}
	}
}

// FuzzDecode checks that a decoded key is the same after another round trip.
func FuzzDecode(f *testing.F) {
	f.Add([]byte(nil))
	f.Add(make([]byte, 16))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, family := range Families() {
			for _, l := range AllLayouts(family) {
				if l.Dynamic || l.Interval() {
					continue // packets fill dynamic sets; interval sets contain bounds
				}
				e, again := object.Element{Family: family, Set: l.Name}, object.Element{Family: family, Set: l.Name}
				if decode(l.Key, b, &e) != nil || !e.Address.IsValid() || e.Address.Is4In6() {
					continue
				}
				if err := decode(l.Key, encode(l.Key, e), &again); err != nil || again != e {
					t.Errorf("%s: %s became %s", l.Name, e, again)
				}
			}
		}
	})
}

package discovery

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// TTL is the time to live of every record, in seconds. Clients notice a change
// after at most that time.
const TTL = 5

// maxNameLength is the maximum length of a name with its final dot. In messages,
// names are one byte longer (RFC 1035 2.3.4).
const maxNameLength = 254

// Table is an immutable version of the zone. Any number of goroutines may read it.
type Table struct {
	domain     string
	nameserver string // in the NS and SOA records
	serial     uint32
	// names are all names that exist, in lower case and with a final dot. A name
	// without records exists because of names below it (RFC 8020).
	names map[string][]entry
	// children counts the names directly below a name in a zone. A name that always exists has one more.
	children map[string]int
	apex     map[string]bool // the names of the zones
	count    int             // number of names with records
	// incomplete has the names at and below which records may be missing; see Input.Partial.
	incomplete map[string]bool
	// nodes has the names below "pod", which names and count omit. This node has the key "".
	nodes map[string]nodeTable
}

// entry is a record without its owner. It has an address, or a target that is a
// name or a text.
type entry struct {
	rrType       uint16
	address      netip.Addr
	target       string
	port, weight uint16
}

// newTable returns the table for an input, without the names of pods.
func newTable(in Input) *Table {
	c := in.Cluster
	t := &Table{domain: dns.CanonicalName(c.DNS.Domain), names: map[string][]entry{}, children: map[string]int{}, apex: map[string]bool{}}
	t.nameserver = "ns.dns." + t.domain
	t.apex[t.domain] = true
	for _, p := range slices.Concat(c.ServiceCIDRs, in.View.PodRanges(c.PodCIDRs)) {
		for _, name := range reverseZones(p) {
			t.apex[name] = true
		}
	}
	for _, name := range append(slices.Collect(maps.Keys(t.apex)), "svc."+t.domain, "pod."+t.domain) {
		t.names[name], t.children[name] = nil, 1
	}
	t.add("dns-version."+t.domain, entry{rrType: dns.TypeTXT, target: Version})
	t.addAddresses(t.nameserver, c.DNS.Addresses...)
	for _, s := range in.Services {
		t.addService(s)
	}
	t.sortRecords()
	return t
}

// sortRecords applies sortEntries to each name.
func (t *Table) sortRecords() {
	for name, list := range t.names {
		if len(list) > 1 {
			t.names[name] = sortEntries(list)
		}
	}
}

// sortEntries sorts the records of a name in place, and removes the duplicates.
func sortEntries(list []entry) []entry {
	slices.SortStableFunc(list, entry.compare)
	return slices.CompactFunc(list, func(a, b entry) bool { return a.compare(b) == 0 })
}

// markIncomplete marks the names whose records come from pods.
func (t *Table) markIncomplete(in Input) {
	t.incomplete = map[string]bool{"pod." + t.domain: true}
	for _, s := range in.Services {
		if s.Document.Headless {
			t.incomplete[t.serviceName(s.Document)] = true
		}
	}
	for _, p := range in.View.PodRanges(in.Cluster.PodCIDRs) {
		for _, name := range reverseZones(p) {
			t.incomplete[name] = true
		}
	}
}

// compare orders the records of a name. Short targets are first, because these are
// hostnames rather than names made of addresses. Records that differ only in their
// weight are equal.
func (e entry) compare(o entry) int {
	return cmp.Or(cmp.Compare(e.rrType, o.rrType), e.address.Compare(o.address),
		cmp.Compare(len(e.target), len(o.target)), cmp.Compare(e.target, o.target), cmp.Compare(e.port, o.port))
}

// add adds a record to a name, and the names above it. It ignores names that are
// too long for a query.
func (t *Table) add(name string, e entry) {
	if len(name) > maxNameLength {
		return
	}
	list, exists := t.names[name]
	t.names[name] = append(list, e)
	if len(list) == 0 {
		t.count++
	}
	if exists || t.zoneOf(name) == "" {
		return
	}

	for !exists {
		_, name, _ = strings.Cut(name, ".")
		t.children[name]++
		if _, exists = t.names[name]; !exists {
			t.names[name] = nil
		}
	}
}

// addAddresses adds A and AAAA records to a name.
func (t *Table) addAddresses(name string, list ...netip.Addr) {
	for _, a := range list {
		rrType := dns.TypeAAAA
		if a.Is4() {
			rrType = dns.TypeA
		}
		t.add(name, entry{rrType: rrType, address: a})
	}
}

// Names returns the number of names with records.
func (t *Table) Names() int {
	count := t.count
	for _, n := range t.nodes {
		count += n.count
	}
	return count
}

// zoneOf returns the zone that contains a name in lower case, or "" if no zone of
// the cluster does.
func (t *Table) zoneOf(name string) string { return closestIn(t.apex, name) }

// closestIn returns a name or the closest name above it that is in a set, or "".
func closestIn(set map[string]bool, name string) string {
	for at, end := 0, false; !end; at, end = dns.NextLabel(name, at) {
		if set[name[at:]] {
			return name[at:]
		}
	}
	return ""
}

// Search returns the name in the cluster's domain that a pod of a namespace means by a
// short name, or "". It does what the search list of a pod's resolv.conf does.
func (t *Table) Search(name, namespace string) string {
	for _, domain := range []string{namespace + ".svc." + t.domain, "svc." + t.domain, t.domain} {
		full := dns.CanonicalName(name) + domain
		if list, _ := t.find(full); len(list) > 0 || t.incomplete[full] {
			return full
		}
	}
	return ""
}

// Addresses returns those of a name that Search has returned.
func (t *Table) Addresses(name string) []netip.Addr {
	var out []netip.Addr
	list, _ := t.find(name)
	for _, e := range list {
		if e.address.IsValid() {
			out = append(out, e.address)
		}
	}
	return out
}

// Lookup returns the answer to a question of class IN, or nil if the name is
// outside of the cluster's zones. If the name is an alias, the answer has only its
// CNAME record.
func (t *Table) Lookup(name string, rrType uint16) *dns.Msg {
	lower := dns.CanonicalName(name)
	zone := t.zoneOf(lower)
	list, exists := t.find(lower)
	m := &dns.Msg{MsgHdr: dns.MsgHdr{Authoritative: true}}
	target := ""
	for _, e := range list {
		if e.rrType != rrType && (e.rrType != dns.TypeCNAME || rrType == dns.TypeANY) {
			continue
		}
		m.Answer = append(m.Answer, t.record(name, e))
		if e.rrType == dns.TypeSRV && e.target != target {
			target = e.target
			for _, address := range t.names[target] {
				m.Extra = append(m.Extra, t.record(target, address))
			}
		}
	}
	soa := t.record(name[len(name)-len(zone):], entry{rrType: dns.TypeSOA})
	switch {
	case len(m.Answer) > 0:
	case zone == "":
		return nil
	case !exists && closestIn(t.incomplete, lower) != "":
		m.Rcode, m.Authoritative = dns.RcodeServerFailure, false
	case !exists:
		m.Rcode, m.Ns = dns.RcodeNameError, []dns.RR{soa}
	case rrType == dns.TypeANY:
		m.Answer = []dns.RR{AnyRecord(name)}
	case lower == zone && rrType == dns.TypeNS:
		m.Answer = []dns.RR{t.record(name, entry{rrType: dns.TypeNS})}
	case lower == zone && rrType == dns.TypeSOA:
		m.Answer = []dns.RR{soa}
	default:
		m.Ns = []dns.RR{soa}
	}
	return m
}

// AnyRecord returns the answer to a query for type ANY (RFC 8482).
func AnyRecord(name string) dns.RR {
	return &dns.HINFO{Hdr: header(name, dns.TypeHINFO), Cpu: "RFC8482"}
}

// Alias returns a CNAME record.
func Alias(name, target string) dns.RR {
	return &dns.CNAME{Hdr: header(name, dns.TypeCNAME), Target: target}
}

func header(name string, rrType uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: rrType, Class: dns.ClassINET, Ttl: TTL}
}

// record returns a record for a message. All zones share the data of their NS and
// SOA records. The SOA record lets clients cache negative answers for as long as
// others (RFC 2308).
func (t *Table) record(owner string, e entry) dns.RR {
	h := header(owner, e.rrType)
	switch e.rrType {
	case dns.TypeA:
		return &dns.A{Hdr: h, A: e.address.AsSlice()}
	case dns.TypeAAAA:
		return &dns.AAAA{Hdr: h, AAAA: e.address.AsSlice()}
	case dns.TypeCNAME:
		return Alias(owner, e.target)
	case dns.TypePTR:
		return &dns.PTR{Hdr: h, Ptr: e.target}
	case dns.TypeSRV:
		return &dns.SRV{Hdr: h, Weight: e.weight, Port: e.port, Target: e.target}
	case dns.TypeNS:
		return &dns.NS{Hdr: h, Ns: t.nameserver}
	case dns.TypeSOA:
		return &dns.SOA{
			Hdr: h, Ns: t.nameserver, Mbox: "hostmaster." + t.domain,
			Serial: t.serial, Refresh: 7200, Retry: 1800, Expire: 86400, Minttl: TTL,
		}
	}
	return &dns.TXT{Hdr: h, Txt: []string{e.target}}
}

package nft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// From linux/netfilter/nf_tables.h; missing in golang.org/x/sys/unix.
const (
	nftaTableHandle = 4
	nftSetConcat    = 0x80
	nftaSetExpr     = 17
)

// tableContent is the observed content of a family's table.
type tableContent struct {
	exists bool
	handle uint64 // the kernel never reuses it
	flags  nftables.TableFlags
	// version is the marker's version, or 0 without a marker.
	version  int
	damage   string // the first difference from the skeleton
	chains   []object.Chain
	elements []reconciler.Object
}

// objects returns the observed objects. A damaged table has no chains and
// elements, because it will be recreated.
func (t tableContent) objects(f schema.Family) []reconciler.Object {
	if !t.exists || t.version == 0 {
		return nil
	}
	out := []reconciler.Object{object.Table{Family: f, Version: t.version, Damage: t.damage}}
	if t.damage != "" || t.version != object.SkeletonVersion {
		return out
	}
	for _, c := range t.chains {
		out = append(out, c)
	}
	return append(out, t.elements...)
}

// reader reads one family's table.
type reader struct {
	conn   *netlink.Conn
	family schema.Family
	// wanted contains the desired chains. If their rules differ, they are
	// repaired in place.
	wanted  map[object.Chain]bool
	content tableContent
	// layouts are the sets of the skeleton, and of the chains that the table has.
	layouts []ruleset.Layout
}

// reportDamage records damage to the table. Only the first is kept.
func (r *reader) reportDamage(format string, args ...any) {
	if r.content.damage == "" {
		r.content.damage = fmt.Sprintf(format, args...)
	}
}

func (r *reader) dump(message int, attrs ...netlink.Attribute) func(func([]byte, error) bool) {
	return request(r.conn, nftablesType(message), netlink.Dump, byte(ruleset.KernelFamily(r.family)), attrs...)
}

// read reads the whole table. A table with the handle ownHandle is Poplin's
// even without its marker.
func (r *reader) read(ownHandle uint64) (tableContent, error) {
	if err := r.readTable(); err != nil || !r.content.exists {
		return r.content, err
	}
	for range maxReadAttempts {
		before, err := r.generation()
		if err != nil {
			return tableContent{}, err
		}
		table := r.content
		if err := r.readSkeleton(ownHandle); err != nil {
			return tableContent{}, err
		}
		after, err := r.generation()
		if err != nil {
			return tableContent{}, err
		}
		if before == after {
			return r.content, r.readAllElements()
		}
		r.content = table
	}
	return tableContent{}, fmt.Errorf("table %s %s: other tables change faster than it can be read", r.family.NFT(), object.TableName)
}

// maxReadAttempts is how often the skeleton or a set is read at most. The
// kernel resumes a dump of chains at a count over all tables, and may skip some
// if others are deleted. So any table's change makes another attempt necessary.
const maxReadAttempts = 20

// generation returns the nf_tables generation, which every commit changes.
func (r *reader) generation() (n uint32, err error) {
	for m, err := range request(r.conn, nftablesType(unix.NFT_MSG_GETGEN), 0, unix.AF_UNSPEC) {
		if err != nil {
			return 0, fmt.Errorf("nftables generation: %w", err)
		}
		id, _ := find(m, unix.NFTA_GEN_ID)
		n = id.uint32()
	}
	return n, nil
}

// readSkeleton reads everything except elements and compares it.
func (r *reader) readSkeleton(ownHandle uint64) error {
	rules, err := r.readChains()
	if err != nil {
		return err
	}
	switch {
	case r.content.version == 0 && r.content.handle == ownHandle:
		r.content.version = object.SkeletonVersion
		r.reportDamage("chain %s is missing", ruleset.MarkerName())
		return nil
	case r.content.version != object.SkeletonVersion:
		r.content.damage = "" // this skeleton does not apply to other versions
		return nil
	}

	r.layouts = ruleset.AllLayouts(r.family)
	for _, c := range r.content.chains {
		r.layouts = append(r.layouts, ruleset.ChainLayouts(c)...)
	}

	if err := r.readRules(rules); err != nil {
		return err
	}
	return r.readSets()
}

func (r *reader) readTable() error {
	for m, err := range request(r.conn, nftablesType(unix.NFT_MSG_GETTABLE), 0, byte(ruleset.KernelFamily(r.family)),
		stringAttribute(unix.NFTA_TABLE_NAME, object.TableName)) {
		if errors.Is(err, unix.ENOENT) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("table %s %s: %w", r.family.NFT(), object.TableName, err)
		}
		r.content.exists = true
		for a := range attributes(m) {
			switch a.kind {
			case nftaTableHandle:
				for _, b := range a.data {
					r.content.handle = r.content.handle<<8 | uint64(b)
				}
			case unix.NFTA_TABLE_FLAGS:
				if r.content.flags = nftables.TableFlags(a.uint32()); r.content.flags&^protectedFlags != 0 {
					r.reportDamage("the table has flags %#x", a.uint32())
				}
			}
		}
	}
	return nil
}

// readSets checks that the sets are those of the skeleton and of the chains.
func (r *reader) readSets() error {
	seen := map[object.SetName]bool{}
	known := map[object.SetName]ruleset.Layout{}
	for _, l := range r.layouts {
		known[l.Name] = l
	}

	for m, err := range r.dump(unix.NFT_MSG_GETSET, stringAttribute(unix.NFTA_SET_TABLE, object.TableName)) {
		if err != nil {
			return fmt.Errorf("sets of table %s %s: %w", r.family.NFT(), object.TableName, err)
		}
		name, _ := find(m, unix.NFTA_SET_NAME)
		l, ok := known[object.SetName(name.text())]
		if !ok {
			r.reportDamage("set %s was not created by poplin", name.text())
			continue
		}
		seen[l.Name] = true
		if !isSet(m, l, r.family) {
			r.reportDamage("set %s is of another type", l.Name)
		}
	}
	for _, l := range r.layouts {
		if !seen[l.Name] {
			r.reportDamage("set %s is missing", l.Name)
		}
	}
	return nil
}

// isSet reports whether the kernel's description of a set matches a layout.
func isSet(m []byte, l ruleset.Layout, f schema.Family) bool {
	want, err := l.Set(ruleset.KernelTable(f), f)
	if err != nil {
		return false
	}
	var flags, keyType, keyLength, dataType, dataLength uint32
	counts := false
	for a := range attributes(m) {
		switch a.kind {
		case unix.NFTA_SET_FLAGS:
			flags = a.uint32()
		case unix.NFTA_SET_KEY_TYPE:
			keyType = a.uint32()
		case unix.NFTA_SET_KEY_LEN:
			keyLength = a.uint32()
		case unix.NFTA_SET_DATA_TYPE:
			dataType = a.uint32()
		case unix.NFTA_SET_DATA_LEN:
			dataLength = a.uint32()
		case nftaSetExpr:
			name, _ := find(a.data, unix.NFTA_EXPR_NAME)
			counts = name.text() == "counter"
		}
	}
	var wantFlags, wantData uint32
	if want.Interval {
		wantFlags |= unix.NFT_SET_INTERVAL
	}
	if want.IsMap {
		wantFlags |= unix.NFT_SET_MAP
		wantData = want.DataType.GetNFTMagic()
	}
	if want.Concatenation {
		wantFlags |= nftSetConcat
	}
	if l.Dynamic {
		wantFlags |= unix.NFT_SET_TIMEOUT | unix.NFT_SET_EVAL
	}
	if l.Verdict() {
		wantData, dataLength = unix.NFT_DATA_VERDICT, 0
	}
	return flags == wantFlags && counts == l.Counts && keyType == want.KeyType.GetNFTMagic() && keyLength == want.KeyType.Bytes &&
		dataType == wantData && dataLength == want.DataType.Bytes
}

// readAllElements reads the elements of an undamaged table.
func (r *reader) readAllElements() error {
	for _, l := range r.layouts {
		if r.content.version != object.SkeletonVersion || r.content.damage != "" {
			return nil
		}
		if l.Dynamic {
			continue
		}
		if err := r.readElements(l); err != nil {
			return err
		}
	}
	return nil
}

// readElements reads the elements of a set.
func (r *reader) readElements(l ruleset.Layout) error {
	list, err := r.readSet(l)
	if err != nil {
		return err
	}
	r.content.elements = slices.Grow(r.content.elements, len(list))
	var bounds []ruleset.Bound
	for _, raw := range list {
		var e object.Element
		err := raw.err
		switch {
		case err != nil:
		case l.Interval():
			bounds = append(bounds, ruleset.Bound{Key: raw.key, End: raw.end})
			continue
		default:
			e, err = l.Decode(r.family, raw.key, raw.keyEnd, raw.value)
		}
		if err != nil {
			r.reportDamage("set %s: %v", l.Name, err)
			continue
		}
		e.Chain = cmp.Or(e.Chain, raw.chain)
		r.content.elements = append(r.content.elements, e)
	}
	prefixes, err := ruleset.Prefixes(bounds)
	if err != nil {
		r.reportDamage("set %s: %v", l.Name, err)
	}
	for _, p := range prefixes {
		r.content.elements = append(r.content.elements, object.Element{Family: r.family, Set: l.Name, Prefix: p})
	}
	return nil
}

// readSet returns the elements of a set, or none if there is no such set.
//
// A dump of several messages resumes at an element count. If the kernel resizes
// the hash table in between, the order changes: some elements are repeated, and
// as many are missing (nft_rhash_walk, Linux 6.18). This can happen some time
// after many elements were added, without a new generation. So readSet reads
// the set again if an element is repeated. That does not apply to bounds of
// ranges, since one range may end where another starts.
func (r *reader) readSet(l ruleset.Layout) ([]rawElement, error) {
	for range maxReadAttempts {
		var out []rawElement
		seen, repeated := map[string]bool{}, false
		for m, err := range r.dump(unix.NFT_MSG_GETSETELEM,
			stringAttribute(unix.NFTA_SET_ELEM_LIST_TABLE, object.TableName),
			stringAttribute(unix.NFTA_SET_ELEM_LIST_SET, string(l.Name))) {
			if errors.Is(err, unix.ENOENT) {
				return nil, nil
			}
			if err != nil {
				return nil, fmt.Errorf("set %s of table %s %s: %w", l.Name, r.family.NFT(), object.TableName, err)
			}
			list, _ := find(m, unix.NFTA_SET_ELEM_LIST_ELEMENTS)
			for a := range attributes(list.data) {
				e := parseElement(a.data, l.Counts)
				out = append(out, e)
				if !l.Interval() {
					key := string(e.key) + string(e.keyEnd)
					repeated = repeated || seen[key]
					seen[key] = true
				}
			}
		}
		if !repeated {
			return out, nil
		}
	}
	return nil, fmt.Errorf("set %s of table %s %s: the kernel rearranges it faster than it can be read", l.Name, r.family.NFT(), object.TableName)
}

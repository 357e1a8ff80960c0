package nft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// deleteBatch is the maximum number of entries deleted by a transaction.
const deleteBatch = 1024

// endpointID is the id of an endpoint in a service port with session affinity.
type endpointID struct {
	entry  object.Element // the endpoint's affinity entries, without a client
	target netip.AddrPort
}

// affinityState collects the elements that say what affinity entries mean.
type affinityState struct {
	numbers map[frontend]uint32 // of service ports
	ids     []object.Element
}

func (s *affinityState) add(o reconciler.Object) {
	switch e, _ := o.(object.Element); {
	case e.Set == object.SetAffinityPorts:
		s.numbers[frontend{e.Family, e.Address, e.Protocol, e.Port}] = e.Number
	case e.Set == object.SetEndpoints && e.Slot >= object.FirstID, isPausedID(e):
		s.ids = append(s.ids, e)
	}
}

// isPausedID reports whether an element only reserves the id of a paused endpoint.
func isPausedID(e object.Element) bool { return e.Set == object.SetStandby && e.Slot >= object.FirstID }

// endpointIDs returns the ids of all service ports.
func (s *affinityState) endpointIDs() map[endpointID]bool {
	out := map[endpointID]bool{}
	for _, e := range s.ids {
		f, _ := frontendOf(e)
		entry := object.Element{Family: e.Family, Set: object.SetAffinity, Number: s.numbers[f], Slot: e.Slot}
		if e.Slot >= object.FirstLocalID {
			entry.Slot -= object.FirstLocalID - object.FirstID
		}
		out[endpointID{entry, e.Target}] = true
	}
	return out
}

// addFreedIDs records the endpoint ids that a plan frees or resumes. An id is in use as long as
// any frontend of its service port has it.
func (t *Target) addFreedIDs(plan reconciler.Plan) {
	removed := affinityState{numbers: map[frontend]uint32{}}
	for _, op := range plan {
		removed.add(op.Before)
	}
	if len(removed.ids) == 0 {
		return
	}

	desired := affinityState{numbers: map[frontend]uint32{}}
	for _, o := range t.desired.Objects() {
		desired.add(o)
	}
	for f, number := range desired.numbers {
		removed.numbers[f] = cmp.Or(removed.numbers[f], number)
	}

	inUse := desired.endpointIDs()
	for id := range removed.endpointIDs() {
		if !inUse[id] {
			t.freedIDs[id.entry] = true
		}
	}

	removed.ids = slices.DeleteFunc(removed.ids, func(e object.Element) bool { return !isPausedID(e) })
	for id := range removed.endpointIDs() {
		if inUse[id] {
			t.resumedIDs[id.entry] = true
		}
	}
}

// obsoleteEntries returns the keys of the affinity entries of removed endpoints. It adds the entries
// of resumed endpoints whose clients have got another endpoint during the pause, and stay with that.
func (t *Target) obsoleteEntries(f schema.Family, entries []rawElement) [][]byte {
	// A key consists of the service port, the client and the id.
	const idLength = 4
	portAndClient := func(key []byte) string { return string(key[:len(key)-idLength]) }

	var obsolete, resumed [][]byte
	hasOther := map[string]bool{}
	for _, raw := range entries {
		switch e, err := affinityLayout.Decode(f, raw.key, nil, nil); {
		case err != nil:
		case t.freedIDs[e]:
			obsolete = append(obsolete, raw.key)
		case t.resumedIDs[e]:
			resumed = append(resumed, raw.key)
		case len(t.resumedIDs) > 0:
			hasOther[portAndClient(raw.key)] = true
		}
	}

	for _, key := range resumed {
		if hasOther[portAndClient(key)] {
			obsolete = append(obsolete, key)
		}
	}
	return obsolete
}

// deleteFreedAffinity deletes the affinity entries of removed endpoints, so
// that their ids can be reused. Until then the entries have no effect, because
// the rules look up the endpoint first.
func (t *Target) deleteFreedAffinity() error {
	if len(t.freedIDs)+len(t.resumedIDs) == 0 {
		return nil
	}
	for _, f := range schema.Families() {
		entries, err := t.affinityEntries(f)
		if err != nil {
			return err
		}
		if err := t.deleteAffinity(f, t.obsoleteEntries(f, entries)); err != nil {
			return fmt.Errorf("set %s of table %s %s: %w", object.SetAffinity, f.NFT(), object.TableName, errors.Join(err, t.reconnect()))
		}
	}
	clear(t.freedIDs)
	clear(t.resumedIDs)
	return nil
}

// ReadAffinityKeys returns a client's affinity entries. It does not wait for
// commits.
func (t *Target) ReadAffinityKeys(ctx context.Context, client netip.Addr) (out ruleset.AffinityKeys, err error) {
	f := schema.FamilyOf(client)
	entries, err := t.affinityEntries(f)
	for _, raw := range entries {
		if ruleset.IsAffinityKeyOf(f, raw.key, client) {
			out = append(out, raw.key)
		}
	}
	return out, errors.Join(err, ctx.Err())
}

var affinityLayout = ruleset.Layouts(schema.IPv4)[object.SetAffinity]

// affinityEntries reads the set affinity.
func (t *Target) affinityEntries(f schema.Family) (entries []rawElement, err error) {
	err = withConn(t.netns, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) (err error) {
		r := &reader{conn: conn, family: f}
		entries, err = r.readSet(affinityLayout)
		return err
	})
	return entries, err
}

// deleteAffinity deletes elements of the set affinity. Some may have timed out
// since they were read, and deleting a missing element is an error. So each is
// added before it is deleted, which has no effect if it exists.
func (t *Target) deleteAffinity(f schema.Family, keys [][]byte) error {
	set := &nftables.Set{Table: ruleset.KernelTable(f), Name: string(object.SetAffinity)}
	for batch := range slices.Chunk(keys, deleteBatch) {
		elements := make([]nftables.SetElement, len(batch))
		for i, key := range batch {
			elements[i].Key = key
		}
		err := t.connect()
		if err == nil {
			err = errors.Join(t.conn.SetAddElements(set, elements), t.conn.SetDeleteElements(set, elements), t.conn.Flush())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

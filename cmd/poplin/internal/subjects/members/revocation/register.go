package revocation

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

const (
	// keepEntries is the length from which the record forgets its oldest revocations, once all nodes have confirmed them.
	keepEntries = 64
	// unverified is what a node publishes in place of a digest while its host may admit former members.
	unverified = "?"
)

// documents are the members that the follower's revisions have at one moment.
type documents struct {
	// confirmed are the members of the confirmed revision without the revoked ones. running differs only on probation.
	confirmed, running members
	// newest are those of the newest valid revision, if all its revocations apply here. Otherwise they equal confirmed.
	// Nodes that have the same commit agree on them, even if only some of them hold it back.
	newest members

	nodes []*schema.Node // of confirmed
}

func readDocuments(f *revision.Follower) documents {
	current := f.Current()
	revisions := f.Accepted()
	accepted := revisions[0]
	confirmed := cmp.Or(current.Fallback, current.Config)
	newest := cmp.Or(f.HeldConfig(), accepted.Config)

	all := membersOf(confirmed)
	d := documents{confirmed: all, running: all, newest: all, nodes: confirmed.Nodes}
	if current.Config != confirmed {
		d.running = membersOf(current.Config)

		// On probation, the clients are those of the confirmed revision.
		maps.DeleteFunc(d.running, func(_ string, m member) bool { return m.isClient() && !all.admits(m) })
	}

	if newest != confirmed {
		next := membersOf(newest)

		// After a restart or an invalid commit, the follower has only revisions from before its revocations.
		revoked := membersOf(revisions[len(revisions)-1].Config).revokedBy(all)
		if len(all) == 0 || len(all.revokedBy(next)) > 0 || slices.ContainsFunc(revoked, next.admits) {
			return d
		}
		d.newest = next
	}
	return d
}

// register has the recent revocations, with the nodes that have yet to confirm them. It is pure.
type register struct {
	self    string
	entries []entry // the oldest first

	// confirmed and newest are those of the last documents, and digest is that of newest.
	confirmed, newest members
	digest            string
	// failure says why this host may admit former members, or is nil.
	failure error
	// alive has the peers that answer. The others have a problem of their own.
	alive map[string]bool
	// differing are the live peers with another list of members, which may have let a revoked one in again.
	differing []peerlist.Peer
}

// follow adds the members that the documents have lost, and forgets those that have returned. It reports whether entries changed.
func (r *register) follow(d documents, now time.Time) (changed bool) {
	if r.digest == "" || !maps.Equal(r.newest, d.newest) {
		// A member that returns on probation, or is removed again during that, needs new confirmations.
		for i, e := range r.entries {
			if d.newest.admits(e.member) || (r.digest != "" && r.newest.admits(e.member)) {
				r.entries[i].Time = now
				r.entries[i].Unconfirmed = admitters(e.member, d.nodes)
				changed = true
			}
		}

		r.newest = d.newest
		r.digest = d.newest.digest()
	}

	known := len(r.entries)
	r.entries = slices.DeleteFunc(r.entries, func(e entry) bool { return d.confirmed.admits(e.member) })
	changed = changed || len(r.entries) < known

	if maps.Equal(r.confirmed, d.confirmed) {
		return changed
	}

	for _, m := range r.confirmed.revokedBy(d.confirmed) {
		// A removed node confirms nothing. Its former clients are out once all others refuse that node.
		for i, e := range r.entries {
			if e.isClient() && slices.Contains(e.Unconfirmed, m.Name) && !d.confirmed.admits(member{Name: m.Name}) {
				r.entries[i].Gateway = m.Name
				r.entries[i].Unconfirmed = admitters(e.member, d.nodes)
			}
		}

		if !slices.ContainsFunc(r.entries, func(e entry) bool { return e.member == m }) {
			r.entries = append(r.entries, entry{member: m, NewKey: d.confirmed[m.Name].Key, Time: now, Unconfirmed: admitters(m, d.nodes)})
			changed = true
		}
	}
	r.confirmed = d.confirmed

	for len(r.entries) > keepEntries {
		i := slices.IndexFunc(r.entries, func(e entry) bool { return len(e.Unconfirmed) == 0 })
		if i < 0 {
			break
		}
		r.entries = slices.Delete(r.entries, i, i+1)
	}
	return changed
}

// admitters returns the nodes that must confirm a revocation.
func admitters(m member, nodes []*schema.Node) []string {
	var out []string
	for _, n := range nodes {
		if name := n.Meta.Name.Name; !n.External && name != m.Name {
			out = append(out, name)
		}
	}
	return out
}

// isUninvolved reports whether a peer cannot admit a revoked client, whichever revision it has. A peer that is behind may
// still be the client's node, and then publishes it as a pod. If that node is revoked too, each peer must refuse the node.
func (r *register) isUninvolved(peer peerlist.Peer, m member) bool {
	if !m.isClient() || peer.Name == m.Gateway || !r.confirmed.admits(member{Name: m.Gateway}) {
		return false
	}

	namespace, name, _ := strings.Cut(m.Name, "/")
	for _, pod := range peer.Pods {
		if pod.Name == name && pod.Namespace == namespace {
			return false
		}
	}
	return true
}

// confirm removes the nodes that are known to refuse a member from its entry. It reports whether an entry is now complete.
// Other progress is not worth a write: the same records confirm it again after a restart.
func (r *register) confirm(d documents, gossip peerlist.Snapshot) (completed bool) {
	confirmed := r.digest
	if !maps.Equal(d.confirmed, d.newest) {
		confirmed = d.confirmed.digest()
	}

	// limits has for each node the members beyond which it admits nobody.
	limits := map[string]members{}
	if r.failure == nil {
		limits[r.self] = d.running
	}

	r.alive = map[string]bool{}
	r.differing = nil
	for _, p := range gossip.Peers {
		r.alive[p.Name] = p.State == record.Alive

		switch {
		case p.State != record.Alive || p.Stopping || p.Unverified: // its record may be older than the member
		case p.Members == confirmed:
			limits[p.Name] = d.confirmed
		case p.Members == r.digest:
			limits[p.Name] = d.newest
		case !p.External && d.confirmed.admits(member{Name: p.Name}):
			r.differing = append(r.differing, p)
		}
	}

	for i := range r.entries {
		e := &r.entries[i]
		if len(e.Unconfirmed) == 0 || d.newest.admits(e.member) {
			continue
		}

		e.Unconfirmed = slices.DeleteFunc(slices.Clone(e.Unconfirmed), func(node string) bool {
			limit, isKnown := limits[node]
			peer := gossip.Peer(node)
			isRemoved := !d.confirmed.admits(member{Name: node})

			return (isKnown && !limit.admits(e.member)) || isRemoved || (peer != nil && r.isUninvolved(*peer, e.member))
		})
		completed = completed || len(e.Unconfirmed) == 0
	}
	return completed
}

package revocation

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
)

// deliveryTime is how long other nodes may lack a revocation before that is a problem.
const deliveryTime = 10 * time.Second

// Published returns the field Members of this node's record in gossip.
func (e *Enforcer) Published() string {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.register.failure != nil || e.register.digest == "" {
		return unverified
	}
	return e.register.digest
}

// Describe adds the recent revocations and their problems. It needs no round.
func (e *Enforcer) Describe(s *api.Status) {
	e.mu.Lock()
	defer e.mu.Unlock()

	s.Revocations = e.register.list()
	s.Problems = append(s.Problems, e.register.problems(time.Now())...)
}

// list counts a peer as unconfirmed again while its members differ. That is no problem: it may only be ahead of this node.
func (r *register) list() []api.Revocation {
	var out []api.Revocation
	for _, e := range r.entries {
		unconfirmed := slices.Clone(e.Unconfirmed)
		if r.failure != nil {
			unconfirmed = append(unconfirmed, r.self)
		}
		for _, p := range r.differing {
			if p.Name != e.Name && !r.isUninvolved(p, e.member) {
				unconfirmed = append(unconfirmed, p.Name)
			}
		}
		slices.Sort(unconfirmed)

		out = append(out, api.Revocation{
			Name: e.Name, PublicKey: e.Key, Replaced: r.isReplaced(e.member), Time: e.Time, Unconfirmed: slices.Compact(unconfirmed),
		})
	}
	return out
}

// isReplaced reports whether the name of a revoked member is in use with another key.
func (r *register) isReplaced(m member) bool {
	_, isListed := r.confirmed[m.Name]
	return isListed
}

func (r *register) label(m member) string {
	name := "node " + m.Name
	if m.isClient() {
		name = "client " + m.Name
	}

	if r.isReplaced(m) {
		return "the former key of " + name
	}
	return name
}

func (r *register) problems(now time.Time) []record.Problem {
	admitted := map[string][]string{} // by node
	for _, e := range r.entries {
		if r.newest.admits(e.member) { // it is about to return
			continue
		}

		isOverdue := now.Sub(e.Time).Abs() >= deliveryTime // the clock may have gone back
		for _, node := range e.Unconfirmed {
			if node == r.self || (r.alive[node] && isOverdue) {
				admitted[node] = append(admitted[node], r.label(e.member))
			}
		}
	}

	// The host may also admit a member that the record lacks, such as one that an earlier process has failed to remove.
	own := admitted[r.self]
	if len(own) == 0 && !errors.Is(r.failure, errUnreadable) && !errors.Is(r.failure, panics.ErrInternal) {
		own = []string{"a key or an address"}
	}

	var out []record.Problem
	if r.failure != nil && len(own) > 0 {
		out = append(out, record.Problem{
			Code: "revocation-failed", Subject: "host",
			What:   fmt.Sprintf("%s may still admit %s, which the documents revoke: %v", r.self, record.JoinNames(own), r.failure),
			Remedy: "remove the cause, or reboot the host; the daemon keeps trying",
		})
	}

	delete(admitted, r.self)
	if !r.confirmed.admits(member{Name: r.self}) { // a removed node hears no confirmations
		return out
	}

	for _, node := range slices.Sorted(maps.Keys(admitted)) {
		out = append(out, record.Problem{
			Code: "revocation-unconfirmed", Subject: "peer " + node,
			What:   fmt.Sprintf("%s may still admit %s: it has not confirmed the revocation", node, record.JoinNames(admitted[node])),
			Remedy: fmt.Sprintf("run `poplin status` on %s: it lacks the commit, or cannot apply it", node),
		})
	}
	return out
}
